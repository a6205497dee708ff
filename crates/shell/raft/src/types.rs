//! The openraft type configuration. These types are not exposed outside the crate.

use std::{fmt, sync::Arc};

use openraft::{alias, vote::leader_id_std};
use openraft_rt::deterministic_rng::DeterministicRng;
use serde::{Deserialize, Serialize};
use state::Reply;

use crate::identity::ServerInfo;

/// Tokio, with election timeouts drawn from a seed so that a simulation can replay them.
pub(crate) type Runtime = DeterministicRng<openraft::TokioRuntime>;

openraft::declare_raft_types!(
    /// Type configuration for openraft: one leader per term, numeric node IDs with an address, and
    /// commands as encoded bytes.
    pub(crate) TypeConfig:
        D = EncodedCommand,
        R = Outcome,
        NodeId = u64,
        Node = ServerInfo,
        LeaderId = leader_id_std::LeaderId<u64, u64>,
        AsyncRuntime = Runtime,
);

pub(crate) type Entry = alias::EntryOf<TypeConfig>;
pub(crate) type LogId = alias::LogIdOf<TypeConfig>;
pub(crate) type Vote = alias::VoteOf<TypeConfig>;
pub(crate) type StoredMembership = alias::StoredMembershipOf<TypeConfig>;
pub(crate) type SnapshotMeta = alias::SnapshotMetaOf<TypeConfig>;

/// Returns the ID of the entry at `index` written in `term`.
pub(crate) fn log_id(term: u64, index: u64) -> LogId {
    LogId::new(alias::CommittedLeaderIdOf::<TypeConfig>::new(term), index)
}

/// An encoded [`state::Envelope`], shared by the log, the state machine and readers. `Debug` shows
/// only its length, because commands contain secrets.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct EncodedCommand(pub(super) Arc<[u8]>);

impl fmt::Debug for EncodedCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "command of {} bytes", self.0.len())
    }
}

impl fmt::Display for EncodedCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// The result of applying an entry.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Outcome {
    /// The reply to a command.
    Reply(Reply),
    /// No reply, for blank and membership entries.
    #[serde(rename = "Nothing")]
    NoReply,
    /// A retry that was skipped, because the reply to an earlier attempt may have been evicted.
    ReplyEvicted,
}
