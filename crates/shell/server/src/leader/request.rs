//! The messages of requests that only the leader can serve.

use model::{TxnError, TxnOperation, TxnResult, catalog::PeeredName};
use raft::rt;
use serde::{Deserialize, Serialize};
use state::{
    Accepted, Command, RequestId,
    validation::{ValidationError, validate_storable, validate_txn},
};

use crate::{
    RpcError,
    forward::{Attempt, Credentials, Effect},
    leader::preview::{PreviewRequest, PreviewResponse},
    operation::{Operation, Outcome},
    read::engine::{Consistency, LeaderContact},
    status::{ClusterStatus, ServerHealth},
};

/// Method that takes a [`Forwarded`] and returns a [`Served`].
pub(crate) const SUBMIT: &str = "leader.submit";
/// Method that takes a [`ReadTxn`] and returns a [`TxnResponse`]. Any server serves it.
pub(crate) const READ_TXN: &str = "server.read_txn";
/// Method that returns the receiving server's [`ClusterStatus`] and store index.
pub(crate) const STATUS: &str = "server.status";
/// Method that returns the store index once the server has caught up with a leader.
pub(crate) const READY: &str = "server.ready";

/// The result of a successful transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TxnOutcome {
    /// The rows that the caller may see.
    pub results: Vec<TxnResult>,
    /// `true` if ACLs removed rows from the results. Always `false` for anonymous callers.
    pub filtered_by_acls: bool,
    pub contact: LeaderContact,
}

/// The outcome of a transaction, or the operations that failed.
pub(crate) type TxnResponse = Result<TxnOutcome, Vec<TxnError>>;

#[derive(Clone, Debug, Serialize, Deserialize)]
#[expect(
    clippy::large_enum_variant,
    reason = "most requests are commands, and a box costs an allocation"
)]
pub(crate) enum LeaderRequest {
    Command(Command),
    /// A transaction with at least one write.
    Txn(Vec<TxnOperation>),
    Operation(Operation),
    RaftConfiguration,
    ServerHealth,
    Preview(PreviewRequest),
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum LeaderResponse {
    Command(#[serde(with = "AcceptedFields")] Accepted),
    Txn(TxnResponse),
    Operation(Outcome),
    RaftConfiguration(ClusterStatus),
    ServerHealth(Vec<ServerHealth>),
    Preview(Box<PreviewResponse>),
    /// The leader did not run a first attempt, because replies after its `known_index` were
    /// evicted: it may have been delayed, and one of those replies may be that of its own retry.
    Outdated,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Accepted")]
enum AcceptedFields {
    Done,
    Bool(bool),
    Index(u64),
    Results(Vec<TxnResult>),
    Reassigned(Option<Vec<PeeredName>>),
}

/// The identity of a write across its attempts.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Submission {
    pub(crate) id: RequestId,
    /// Store index that the sender had seen before the first attempt. A reply to an earlier
    /// attempt was cached at a higher index.
    pub(crate) known_index: u64,
    /// Set if an earlier attempt may have taken effect.
    pub(crate) is_repeat: bool,
}

/// A request on its way to the leader. `R` is a [`LeaderRequest`] or a reference to one.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Forwarded<R> {
    pub(crate) credentials: Credentials,
    pub(crate) submission: Submission,
    /// Set by client agents, which do not know the leader. A request that a server sent is not
    /// passed on, so servers that disagree about the leader cannot form a loop.
    pub(crate) may_relay: bool,
    pub(crate) request: R,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Served {
    /// The leader's store index, which includes the request's write.
    pub(crate) index: u64,
    pub(crate) response: LeaderResponse,
}

/// A read-only transaction of a client agent.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ReadTxn {
    pub(crate) credentials: Credentials,
    pub(crate) operations: Vec<TxnOperation>,
    pub(crate) consistency: Consistency,
}

impl Submission {
    pub(crate) fn new(known_index: u64) -> Self {
        Self { id: rt::request_id(), known_index, is_repeat: false }
    }

    pub(crate) const fn for_attempt(self, attempt: Attempt) -> Self {
        Self { is_repeat: attempt.is_repeat, ..self }
    }

    /// Calls `send`, and again with the leader's index if the response is
    /// [`LeaderResponse::Outdated`]. Only the original sender may do this, because it alone knows
    /// that no attempt has taken effect.
    pub(crate) async fn send<F: Future<Output = Result<Served, RpcError>>>(
        mut self,
        mut send: impl FnMut(Self) -> F,
    ) -> Result<Served, RpcError> {
        const MAX_ROUNDS: usize = 3;
        for _ in 0..MAX_ROUNDS {
            match send(self).await? {
                Served { index, response: LeaderResponse::Outdated } => self.known_index = index,
                served => return Ok(served),
            }
        }
        Err(RpcError::Unavailable("the leader is overloaded and wrote nothing; try again".into()))
    }

    /// Returns the index after which an earlier attempt may have been applied.
    pub(crate) fn repeated_after(self) -> Option<u64> {
        self.is_repeat.then_some(self.known_index)
    }
}

impl LeaderRequest {
    /// Normalizes and validates a request from the network.
    pub(crate) fn validate(&mut self, max_value_size: usize) -> Result<(), ValidationError> {
        match self {
            Self::Command(command) => command.validate(Some(max_value_size)),
            Self::Txn(operations) => validate_txn(operations, Some(max_value_size)),
            // Operations apply their other rules when they run.
            Self::Operation(operation) => validate_storable(&*operation),
            // A preview validates each write in its turn, to report which one is invalid.
            Self::RaftConfiguration | Self::ServerHealth | Self::Preview(_) => Ok(()),
        }
    }

    pub(crate) const fn effect(&self) -> Effect {
        match self {
            Self::Command(_) | Self::Txn(_) => Effect::Deduplicated,
            Self::Operation(operation) => operation.effect(),
            Self::RaftConfiguration | Self::ServerHealth | Self::Preview(_) => Effect::None,
        }
    }
}

macro_rules! responses {
    ($($method:ident: $variant:ident => $value:ty,)*) => {
        impl LeaderResponse {
            $(pub(crate) fn $method(self) -> Result<$value, RpcError> {
                match self {
                    Self::$variant(value) => Ok(value),
                    _ => Err(RpcError::Internal(
                        "the leader returned the result of another request; please report this bug"
                            .into(),
                    )),
                }
            })*
        }
    };
}

responses! {
    into_accepted: Command => Accepted,
    into_txn: Txn => TxnResponse,
    into_outcome: Operation => Outcome,
    into_status: RaftConfiguration => ClusterStatus,
    into_health: ServerHealth => Vec<ServerHealth>,
    into_preview: Preview => Box<PreviewResponse>,
}
