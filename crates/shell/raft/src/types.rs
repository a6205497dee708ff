//! The openraft type configuration. These types are not exposed outside the crate.

use std::{
    fmt,
    sync::{Arc, Weak},
};

use openraft::{alias, vote::leader_id_std};
use openraft_rt::deterministic_rng::DeterministicRng;
use serde::{Deserialize, Serialize};
use state::{Annotations, Envelope, EnvelopeError, Reply};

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

/// The content of an [`EncodedCommand`]. It is boxed, because the weak references of cached log
/// entries keep this struct's own memory allocated.
pub(crate) struct DecodedCommand(pub(super) Box<(Envelope, Annotations)>);

impl DecodedCommand {
    pub(crate) fn envelope(&self) -> &Envelope {
        &self.0.0
    }
}

/// An encoded [`Envelope`], shared by the log, the state machine and readers. `Debug` shows
/// only its length, because commands contain secrets.
#[derive(Clone, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct EncodedCommand(pub(super) Arc<[u8]>, #[serde(skip)] Weak<DecodedCommand>);

impl EncodedCommand {
    pub(crate) const fn new(bytes: Arc<[u8]>) -> Self {
        Self(bytes, Weak::new())
    }

    /// Makes [`Self::decode`] return `decoded` for as long as the caller holds it. It must be
    /// identical to the result of decoding the bytes, which is what other servers apply.
    pub(crate) fn attach(&mut self, decoded: &Arc<DecodedCommand>) {
        self.1 = Arc::downgrade(decoded);
    }

    pub(crate) fn decode(&self) -> Result<Arc<DecodedCommand>, EnvelopeError> {
        let from_bytes = || Envelope::decode_annotated(&self.0).map(Box::new);
        let Some(attached) = self.1.upgrade() else {
            return Ok(Arc::new(DecodedCommand(from_bytes()?)));
        };
        // Other commands were attached after decoding, and may hold a NaN, which equals nothing.
        debug_assert!(
            !attached.envelope().command.round_trips()
                || from_bytes().is_ok_and(|it| it == attached.0),
            "the attached command differs from its log entry"
        );
        Ok(attached)
    }
}

impl PartialEq for EncodedCommand {
    fn eq(&self, other: &Self) -> bool {
        self.0 == other.0
    }
}

impl Eq for EncodedCommand {}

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
