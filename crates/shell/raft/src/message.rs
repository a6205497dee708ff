//! Wire format of Raft messages. A message is encoded like a stored record, so fields can be added
//! with defaults. Entries are positional tuples, and their indexes follow from `previous`.

use std::time::Duration;

use model::comparison::{Comparison, Divergence, StateDigest};
use openraft::{EntryPayload, LogIdOptionExt, raft::AppendEntriesRequest};
use serde::{Deserialize, Serialize};
use serde_bytes::{ByteBuf, Bytes};

use crate::{
    history::History,
    identity::ClusterId,
    stored::{StoredLogId, StoredServers, StoredVote},
    types::{EncodedCommand, Entry, LogId, TypeConfig, Vote, log_id},
};

/// Upper bound of terms and indexes in a message, which keeps Raft's arithmetic from overflowing.
const MAX_POSITION: u64 = 1 << 62;

#[derive(Serialize, Deserialize)]
pub(crate) struct Request<'a> {
    pub(crate) cluster: ClusterId,
    /// Raft ID of the intended receiver.
    pub(crate) to: u64,
    /// The cluster's apply version, which the receiver must support.
    pub(crate) version: u32,
    /// The sender's wall clock as the majority corrects it, in milliseconds since the Unix epoch.
    pub(crate) time: u64,
    /// The recoveries that led to `cluster`, in a probe to a server that may have missed them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) recoveries: Vec<Recovery>,
    /// ID of the sender's run. Release 0.5 sends none, and cannot be asked for its history.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) session: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) history: Option<Box<LeaderHistory>>,
    #[serde(borrow)]
    pub(crate) body: RequestBody<'a>,
}

/// The entries that a leader has applied, and its configuration.
#[derive(Serialize, Deserialize)]
pub(crate) struct LeaderHistory {
    pub(crate) history: History,
    pub(crate) applied: Option<StoredLogId>,
    pub(crate) servers: StoredServers,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum RequestBody<'a> {
    /// Checks that the receiver could join the cluster, without changing it.
    Probe,
    /// An append without entries whose response does not claim that anything is durable.
    Heartbeat(#[serde(borrow)] Append<'a>),
    Append(#[serde(borrow)] Append<'a>),
    PreVote(Candidacy),
    Vote(Candidacy),
    Transfer {
        vote: StoredVote,
        to: u64,
        last: Option<StoredLogId>,
    },
    Snapshot(#[serde(borrow)] SnapshotChunk<'a>),
    /// Sent only from apply version 9 on.
    Compare(Box<CompareRequest>),
    /// Asks if the receiver is, or follows, the leader with this vote.
    ConfirmLeader(StoredVote),
}

impl RequestBody<'_> {
    /// Returns the sender's vote.
    pub(crate) fn vote(&self) -> Option<Vote> {
        match self {
            Self::Probe | Self::Compare(_) | Self::ConfirmLeader(_) => None,
            Self::Heartbeat(Append { vote, .. })
            | Self::Append(Append { vote, .. })
            | Self::PreVote(Candidacy { vote, .. })
            | Self::Vote(Candidacy { vote, .. })
            | Self::Transfer { vote, .. }
            | Self::Snapshot(SnapshotChunk { vote, .. }) => Some((*vote).into()),
        }
    }

    /// Returns `true` if the vote is one that a server other than `receiver` can send in this
    /// message. Raft panics on some others.
    pub(crate) fn has_valid_vote(&self, receiver: u64) -> bool {
        let is_from_leader = !matches!(self, Self::PreVote(_) | Self::Vote(_));
        self.vote().is_none_or(|vote| {
            vote.committed == is_from_leader
                && vote.leader_id.voted_for != receiver
                && vote.leader_id.term < MAX_POSITION
        })
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Append<'a> {
    vote: StoredVote,
    previous: Option<StoredLogId>,
    commit: Option<StoredLogId>,
    #[serde(borrow)]
    entries: Vec<WireEntry<'a>>,
}

/// An entry's term with its command or its configuration. A blank entry has neither.
#[derive(Serialize, Deserialize)]
struct WireEntry<'a>(u64, #[serde(borrow)] Option<&'a Bytes>, Option<Box<StoredServers>>);

impl<'a> Append<'a> {
    pub(crate) fn new(request: &'a AppendEntriesRequest<TypeConfig>) -> Self {
        let entries = request.entries.iter().map(|entry| {
            let term = entry.log_id.leader_id.term;
            match &entry.payload {
                EntryPayload::Blank => WireEntry(term, None, None),
                EntryPayload::Normal(write) => WireEntry(term, Some(Bytes::new(&write.0)), None),
                EntryPayload::Membership(servers) => {
                    WireEntry(term, None, Some(Box::new(servers.into())))
                }
            }
        });
        Self {
            vote: (&request.vote).into(),
            previous: request.prev_log_id.as_ref().map(Into::into),
            commit: request.leader_commit.as_ref().map(Into::into),
            entries: entries.collect(),
        }
    }

    /// Returns `None` unless the terms ascend up to the sender's term.
    pub(crate) fn into_request(self) -> Option<AppendEntriesRequest<TypeConfig>> {
        let vote = Vote::from(self.vote);
        let prev_log_id = self.previous.map(LogId::from);
        let leader_commit = self.commit.map(LogId::from);
        let is_valid =
            |id: &LogId| id.leader_id.term <= vote.leader_id.term && id.index < MAX_POSITION;
        if !prev_log_id.iter().chain(&leader_commit).all(is_valid) {
            return None;
        }
        let mut last = prev_log_id;
        let entries = self.entries.into_iter().map(|WireEntry(term, command, servers)| {
            let log_id = log_id(term, last.next_index());
            if !is_valid(&log_id) || last.replace(log_id) > Some(log_id) {
                return None;
            }
            let payload = match (command, servers) {
                (None, None) => EntryPayload::Blank,
                (Some(bytes), None) => EntryPayload::Normal(EncodedCommand::new(bytes[..].into())),
                (None, Some(servers)) => EntryPayload::Membership(servers.into_membership().ok()?),
                (Some(_), Some(_)) => return None,
            };
            Some(Entry { log_id, payload })
        });
        let entries = entries.collect::<Option<_>>()?;
        Some(AppendEntriesRequest { vote, prev_log_id, entries, leader_commit })
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Candidacy {
    pub(crate) vote: StoredVote,
    pub(crate) last: Option<StoredLogId>,
    /// `true` if the leader asked for this election, so that its lease does not apply.
    pub(crate) is_transfer: bool,
}

/// One application of `peers.json`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Recovery {
    /// The last entry that was taken over from the former cluster.
    pub(crate) fork: StoredLogId,
    pub(crate) servers: StoredServers,
    /// `true` while the recovery's entry is the last in the log, so no leader has written since.
    pub(crate) is_pending: bool,
}

/// Part of a snapshot file. Chunks are sent one at a time, in order.
#[derive(Serialize, Deserialize)]
pub(crate) struct SnapshotChunk<'a> {
    pub(crate) vote: StoredVote,
    /// Random ID shared by the chunks of one attempt.
    pub(crate) transfer: u64,
    pub(crate) offset: u64,
    pub(crate) is_last: bool,
    #[serde(borrow)]
    pub(crate) data: &'a Bytes,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum CompareRequest {
    /// Asks for the digest of the store at a Raft index.
    Digest {
        index: u64,
    },
    Result {
        comparison: Comparison,
        majority: Option<Majority>,
    },
    /// Asks for a chunk of a snapshot that covers `min_index`.
    Snapshot {
        min_index: u64,
        /// Index of the snapshot and offset in it; `None` for the first chunk.
        position: Option<(u64, u64)>,
    },
    /// Asks a quarantined server for its record.
    Divergence,
}

/// The state that more than half of the voters have.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Majority {
    pub(crate) digest: StateDigest,
    /// Raft IDs of the servers with that state.
    pub(crate) servers: Vec<u64>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum CompareResponse {
    Accepted,
    /// The digest or snapshot is not ready; the request should be repeated.
    Pending,
    Digest(StateDigest),
    Chunk {
        index: u64,
        is_last: bool,
        data: ByteBuf,
    },
    Divergence(Option<Divergence>),
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Response {
    pub(crate) report: Report,
    pub(crate) body: ResponseBody,
}

/// The responder's description of itself.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Report {
    /// Time for which the responder rejects votes after a message from the leader. It differs from
    /// the leader's own lease while `raft_multiplier` is being changed.
    pub(crate) lease: Duration,
    pub(crate) max_version: u32,
    /// Set if `raft_max_apply_version` has lowered `max_version`. Release 0.6.0 omits it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_version_held: bool,
    /// Age of the responder's applied state.
    pub(crate) age: Duration,
    /// Set while the responder's disk is stalled, which does not keep it from accepting heartbeats.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_stalled: bool,
    /// Set while the responder's state differs from the majority's.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_quarantined: bool,
    /// Set while the responder's state is a leader's snapshot that no comparison has confirmed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_copy: bool,
    /// ID of the responder's request for a comparison, after it has loaded a snapshot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) comparison_request: Option<u64>,
    /// The responder's own wall clock, in milliseconds since the Unix epoch. Release 0.5.0 omits
    /// it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) time: Option<u64>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum ResponseBody {
    Accepted,
    /// The responder's log lacks the entry before the appended ones.
    Conflict,
    HigherVote(StoredVote),
    Vote {
        vote: StoredVote,
        is_granted: bool,
        last: Option<StoredLogId>,
    },
    Compare(CompareResponse),
    /// The message did not reach Raft. Holds the cause and the fix.
    Rejected(String),
    /// The message must be repeated with the leader's history.
    NeedsHistory,
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::stored;

    fn append(terms: &[u64], command: &[u8]) -> AppendEntriesRequest<TypeConfig> {
        let entries = terms.iter().zip(10..).map(|(term, index)| Entry {
            log_id: log_id(*term, index),
            payload: EntryPayload::Normal(EncodedCommand::new(command.into())),
        });
        AppendEntriesRequest {
            vote: Vote::new_committed(5, 1),
            prev_log_id: Some(log_id(2, 9)),
            entries: entries.collect(),
            leader_commit: Some(log_id(2, 8)),
        }
    }

    #[test]
    fn messages_keep_their_released_format() {
        use recordings::{Format::MessagePack, check};

        /// The recordings omit this first byte of each message.
        const FORMAT: &[u8] = &[1];
        fn write<T: Serialize>(message: T) -> Vec<u8> {
            stored::encode(&message).strip_prefix(FORMAT).unwrap().to_vec()
        }
        check("raft.request", MessagePack, write::<Request<'_>>, |bytes| {
            let bytes = [FORMAT, bytes].concat();
            stored::decode(&bytes).map(write::<Request<'_>>).map_err(|error| error.to_string())
        });
        check("raft.response", MessagePack, write::<Response>, |bytes| {
            let bytes = [FORMAT, bytes].concat();
            stored::decode(&bytes).map(write::<Response>).map_err(|error| error.to_string())
        });
    }

    fn encode(request: &AppendEntriesRequest<TypeConfig>) -> Vec<u8> {
        let body = RequestBody::Append(Append::new(request));
        stored::encode(&Request {
            cluster: ClusterId::of_single(1),
            to: 2,
            version: 6,
            time: 0,
            recoveries: Vec::new(),
            session: None,
            history: None,
            body,
        })
    }

    fn decode(bytes: &[u8]) -> Option<AppendEntriesRequest<TypeConfig>> {
        match stored::decode::<Request<'_>>(bytes).ok()?.body {
            RequestBody::Append(append) => append.into_request(),
            _ => None,
        }
    }

    #[test]
    fn small_entry_has_five_bytes_of_overhead() {
        let size = |terms: &[u64]| encode(&append(terms, &[7; 100])).len();
        assert_eq!(size(&[5, 5]) - size(&[5]), 105);
    }

    proptest! {
        #[test]
        fn accepts_exactly_the_ascending_terms(terms in prop::collection::vec(0..8_u64, 0..4)) {
            let request = append(&terms, b"command");
            let is_valid = terms.is_sorted() && terms.iter().all(|term| (2..=5).contains(term));
            let decoded = decode(&encode(&request)).map(|decoded| decoded.entries);
            prop_assert_eq!(decoded, is_valid.then_some(request.entries));
        }

        #[test]
        fn corrupt_messages_do_not_panic(at in any::<prop::sample::Index>(), byte in any::<u8>()) {
            let mut bytes = encode(&append(&[2, 5], b"command"));
            let at = at.index(bytes.len());
            bytes[at] = byte;
            let _ = (decode(&bytes), decode(&bytes[..at]), stored::decode::<Response>(&bytes));
        }
    }
}
