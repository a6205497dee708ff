//! The Raft library's types with our own filled in. Outside of `consensus` nothing names the
//! library.

use std::{fmt, sync::Arc};

use openraft::{BasicNode, alias, vote::leader_id_std};
use serde::{Deserialize, Serialize};
use state::Reply;

openraft::declare_raft_types!(
    /// Each term has one leader. Servers are numbers with an address, and commands are bytes.
    pub(crate) TypeConfig:
        D = Write,
        R = Outcome,
        NodeId = u64,
        Node = BasicNode,
        LeaderId = leader_id_std::LeaderId<u64, u64>,
        AsyncRuntime = openraft::TokioRuntime,
);

pub(crate) type Entry = alias::EntryOf<TypeConfig>;
pub(crate) type LogId = alias::LogIdOf<TypeConfig>;
pub(crate) type Vote = alias::VoteOf<TypeConfig>;
pub(crate) type StoredMembership = alias::StoredMembershipOf<TypeConfig>;
pub(crate) type SnapshotMeta = alias::SnapshotMetaOf<TypeConfig>;

/// The id of the entry at `index`, written by the leader of `term`.
pub(crate) fn log_id(term: u64, index: u64) -> LogId {
    LogId::new(alias::CommittedLeaderIdOf::<TypeConfig>::new(term), index)
}

/// An encoded [`state::Envelope`], shared between the log, the state machine and readers. Its Debug
/// text is only its length, because commands hold secrets.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Write(pub(super) Arc<[u8]>);

impl fmt::Debug for Write {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "command of {} bytes", self.0.len())
    }
}

impl fmt::Display for Write {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// The result of applying an entry.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Outcome {
    /// The reply to a command.
    Reply(Reply),
    /// Nothing, for an entry of Raft itself.
    Nothing,
}
