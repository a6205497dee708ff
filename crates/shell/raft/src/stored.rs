//! Encodes Raft's own records in the log and in snapshots, as a format byte followed by msgpack
//! with named fields.
//!
//! Fields may only be added, and each new field needs a default. The format byte must be raised for
//! any change that older releases could not read.

pub(crate) mod summary;

use std::collections::{BTreeMap, BTreeSet};

use model::Str;
use openraft::{EntryPayload, Membership};
use serde::{Deserialize, Serialize};
use serde_bytes::Bytes;

use crate::{
    history::History,
    identity::ServerInfo,
    types::{EncodedCommand, Entry, LogId, SnapshotMeta, StoredMembership, Vote, log_id},
};

/// Format version, the first byte that [`encode`] writes.
const FORMAT_VERSION: u8 = 1;

/// Maximum nesting depth, so that corrupt data cannot overflow the stack. Valid records are nested
/// five levels deep.
const MAX_DEPTH: usize = 100;

/// Capacity that fits a vote, a log ID, or an entry without its command, in bytes.
const RECORD_CAPACITY: usize = 64;

/// Error decoding a stored record. The message never quotes the input, because the input may
/// contain secrets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum RecordDecodeError {
    /// The bytes are corrupt or were written by another program.
    #[error("it is corrupt or was not written by this program")]
    Corrupt,
    /// The record was written by a newer release. Holds the record's format version.
    #[error(
        "it uses format {0}, but this release supports up to {FORMAT_VERSION}; run the newer release"
    )]
    UnsupportedFormat(u8),
}

pub(crate) fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    encode_with_capacity(value, RECORD_CAPACITY)
}

fn encode_with_capacity<T: Serialize>(value: &T, capacity: usize) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(capacity);
    bytes.push(FORMAT_VERSION);
    // Serializing plain structs to memory cannot fail.
    let written = rmp_serde::encode::write_named(&mut bytes, value);
    debug_assert!(written.is_ok(), "plain structs serialize");
    bytes
}

/// Decodes a value written by [`encode`].
pub(crate) fn decode<'de, T: Deserialize<'de>>(bytes: &'de [u8]) -> Result<T, RecordDecodeError> {
    match bytes.split_first() {
        Some((&FORMAT_VERSION, rest)) => {
            let mut reader = rmp_serde::Deserializer::from_read_ref(rest);
            reader.set_max_depth(MAX_DEPTH);
            T::deserialize(&mut reader).map_err(|_| RecordDecodeError::Corrupt)
        }
        Some((&newer, _)) if newer > FORMAT_VERSION => {
            Err(RecordDecodeError::UnsupportedFormat(newer))
        }
        _ => Err(RecordDecodeError::Corrupt),
    }
}

/// The term and index of an entry.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct StoredLogId {
    term: u64,
    index: u64,
}

impl From<&LogId> for StoredLogId {
    fn from(id: &LogId) -> Self {
        Self { term: id.leader_id.term, index: id.index }
    }
}

impl From<StoredLogId> for LogId {
    fn from(stored: StoredLogId) -> Self {
        log_id(stored.term, stored.index)
    }
}

/// This server's latest vote.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct StoredVote {
    term: u64,
    server: u64,
    granted: bool,
}

impl From<&Vote> for StoredVote {
    fn from(vote: &Vote) -> Self {
        let leader = &vote.leader_id;
        Self { term: leader.term, server: leader.voted_for, granted: vote.committed }
    }
}

impl From<StoredVote> for Vote {
    fn from(stored: StoredVote) -> Self {
        if stored.granted {
            Self::new_committed(stored.term, stored.server)
        } else {
            Self::new(stored.term, stored.server)
        }
    }
}

/// The cluster membership.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct StoredServers {
    /// Voter sets: one, or several during joint consensus.
    voters: Vec<BTreeSet<u64>>,
    /// Addresses of all servers, including non-voters.
    servers: BTreeMap<u64, String>,
    /// Node IDs and names. Earlier releases did not store them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    nodes: BTreeMap<u64, (Str, Str)>,
}

impl From<&Membership<u64, ServerInfo>> for StoredServers {
    fn from(membership: &Membership<u64, ServerInfo>) -> Self {
        let named = membership
            .nodes()
            .filter(|(_, node)| !node.node_id.is_empty() || !node.name.is_empty());
        Self {
            voters: membership.get_joint_config().clone(),
            servers: membership.nodes().map(|(id, node)| (*id, node.address.clone())).collect(),
            nodes: named
                .map(|(id, node)| (*id, (node.node_id.clone(), node.name.clone())))
                .collect(),
        }
    }
}

impl StoredServers {
    pub(crate) fn into_membership(
        mut self,
    ) -> Result<Membership<u64, ServerInfo>, RecordDecodeError> {
        let servers = self.servers.into_iter().map(|(raft_id, address)| {
            let (node_id, name) = self.nodes.remove(&raft_id).unwrap_or_default();
            (raft_id, ServerInfo { raft_id, node_id, name, address })
        });
        let servers: BTreeMap<u64, ServerInfo> = servers.collect();
        if self.voters.is_empty() && servers.is_empty() {
            return Ok(Membership::default());
        }
        Membership::new(self.voters, servers).map_err(|_| RecordDecodeError::Corrupt)
    }
}

#[derive(Serialize, Deserialize)]
struct StoredEntry<'a> {
    id: StoredLogId,
    #[serde(borrow)]
    payload: StoredPayload<'a>,
}

#[derive(Serialize, Deserialize)]
enum StoredPayload<'a> {
    /// The empty entry that a new leader appends at the start of its term.
    Blank,
    /// An encoded [`state::Envelope`].
    Command(#[serde(borrow)] &'a Bytes),
    Servers(StoredServers),
}

/// Encodes a log entry.
pub(crate) fn encode_entry(entry: &Entry) -> Vec<u8> {
    let payload = match &entry.payload {
        EntryPayload::Blank => StoredPayload::Blank,
        EntryPayload::Normal(write) => StoredPayload::Command(Bytes::new(&write.0)),
        EntryPayload::Membership(membership) => StoredPayload::Servers(membership.into()),
    };
    let command_bytes = if let StoredPayload::Command(bytes) = &payload { bytes.len() } else { 0 };
    let stored = StoredEntry { id: (&entry.log_id).into(), payload };
    encode_with_capacity(&stored, RECORD_CAPACITY + command_bytes)
}

/// Decodes an entry written by [`encode_entry`].
pub(crate) fn decode_entry(bytes: &[u8]) -> Result<Entry, RecordDecodeError> {
    let StoredEntry { id, payload } = decode(bytes)?;
    let payload = match payload {
        StoredPayload::Blank => EntryPayload::Blank,
        StoredPayload::Command(envelope) => {
            EntryPayload::Normal(EncodedCommand::new(envelope[..].into()))
        }
        StoredPayload::Servers(servers) => EntryPayload::Membership(servers.into_membership()?),
    };
    Ok(Entry { log_id: id.into(), payload })
}

/// A snapshot's Raft metadata.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct StoredMeta {
    last: Option<StoredLogId>,
    servers_since: Option<StoredLogId>,
    servers: StoredServers,
    /// Absent up to release 0.5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) history: Option<History>,
}

impl From<&SnapshotMeta> for StoredMeta {
    fn from(meta: &SnapshotMeta) -> Self {
        let servers = &meta.last_membership;
        Self {
            last: meta.last_log_id.as_ref().map(Into::into),
            servers_since: servers.log_id().as_ref().map(Into::into),
            servers: servers.membership().into(),
            history: None,
        }
    }
}

impl TryFrom<StoredMeta> for SnapshotMeta {
    type Error = RecordDecodeError;

    fn try_from(stored: StoredMeta) -> Result<Self, RecordDecodeError> {
        let servers = stored.servers.into_membership()?;
        let since = stored.servers_since.map(Into::into);
        Ok(Self {
            last_log_id: stored.last.map(Into::into),
            last_membership: StoredMembership::new(since, servers),
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn entries() -> impl Strategy<Value = Entry> {
        let servers = prop::collection::btree_map(0..9_u64, "[a-z:0-9]{0,12}", 1..4);
        let payload = prop_oneof![
            Just(EntryPayload::Blank),
            prop::collection::vec(any::<u8>(), 0..300)
                .prop_map(|bytes| EntryPayload::Normal(EncodedCommand::new(bytes.into()))),
            servers.prop_map(|servers| {
                let nodes: BTreeMap<u64, ServerInfo> = servers
                    .into_iter()
                    .map(|(id, address)| {
                        (
                            id,
                            ServerInfo {
                                raft_id: id,
                                node_id: address.as_str().into(),
                                name: "s".into(),
                                address,
                            },
                        )
                    })
                    .collect();
                EntryPayload::Membership(nodes.into())
            }),
        ];
        (any::<u64>(), any::<u64>(), payload)
            .prop_map(|(term, index, payload)| Entry { log_id: log_id(term, index), payload })
    }

    proptest! {
        #[test]
        fn entries_round_trip(entry in entries()) {
            prop_assert_eq!(decode_entry(&encode_entry(&entry)), Ok(entry));
        }

        #[test]
        fn corrupt_entries_do_not_panic(entry in entries(), at in any::<prop::sample::Index>(), bits in 1..=255_u8) {
            let mut bytes = encode_entry(&entry);
            let at = at.index(bytes.len());
            bytes[at] ^= bits;
            let _ = decode_entry(&bytes);
            let _ = decode_entry(&bytes[..at]);
        }

        #[test]
        fn arbitrary_bytes_do_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let _ = decode_entry(&bytes);
            let _ = decode::<StoredMeta>(&bytes);
            let _ = decode::<StoredVote>(&bytes);
        }
    }

    #[test]
    fn votes_and_metadata_round_trip() {
        for vote in [Vote::new(3, 7), Vote::new_committed(4, u64::MAX)] {
            assert_eq!(
                Vote::from(decode::<StoredVote>(&encode(&StoredVote::from(&vote))).unwrap()),
                vote
            );
        }
        let server =
            ServerInfo { raft_id: 7, address: "10.0.0.1:8300".into(), ..ServerInfo::default() };
        let servers = BTreeMap::from([(7, server)]);
        for meta in [
            SnapshotMeta::default(),
            SnapshotMeta {
                last_log_id: Some(log_id(2, 90)),
                last_membership: StoredMembership::new(Some(log_id(0, 0)), servers.into()),
            },
        ] {
            let stored: StoredMeta = decode(&encode(&StoredMeta::from(&meta))).unwrap();
            assert_eq!(SnapshotMeta::try_from(stored), Ok(meta));
        }
    }

    /// These bytes were written by the first release and must remain readable.
    #[test]
    fn decodes_first_release_encoding() {
        let recorded =
            b"\x01\x82\xa2id\x82\xa4term\x03\xa5index\x2a\xa7payload\x81\xa7Command\xc4\x02hi";
        let entry = Entry {
            log_id: log_id(3, 42),
            payload: EntryPayload::Normal(EncodedCommand::new(b"hi"[..].into())),
        };
        assert_eq!(encode_entry(&entry), recorded);
        assert_eq!(decode_entry(recorded), Ok(entry));
    }

    #[test]
    fn distinguishes_newer_format_from_corruption() {
        assert_eq!(
            decode_entry(&[FORMAT_VERSION + 1, 0]),
            Err(RecordDecodeError::UnsupportedFormat(FORMAT_VERSION + 1))
        );
        assert_eq!(decode_entry(&[]), Err(RecordDecodeError::Corrupt));
        assert_eq!(decode_entry(&[0, 0]), Err(RecordDecodeError::Corrupt));
    }
}
