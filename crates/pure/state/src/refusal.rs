//! Why the store refused a command. The texts are the official ones where clients see them.

mod acl;

pub use acl::AclRefusal;
use model::{Str, TxnError, catalog::VirtualAddressError};
use serde::{Deserialize, Serialize};

/// A command that changed nothing. HTTP maps these to statuses in one table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Refusal {
    /// A registration with a field that is missing or impossible.
    #[error("{0}")]
    Registration(String),
    /// A check of an instance that is not there.
    #[error("Unknown service ID '{service}' for check ID '{check}'")]
    UnknownService {
        /// The instance.
        service: Str,
        /// The check.
        check: Str,
    },
    /// Another node has this name and another id.
    #[error("Node name {node} is reserved by node {id} with name {node} ({address})")]
    NodeNameTaken {
        /// The name.
        node: Str,
        /// The holder's id.
        id: Str,
        /// The holder's address.
        address: Str,
    },
    /// A write into a partition that is not there.
    #[error("partition \"{0}\" does not exist; create it first: consul partition create -name {0}")]
    UnknownPartition(Str),
    /// A write into a namespace that is not there.
    #[error(
        "namespace \"{namespace}\" does not exist in partition \"{partition}\"; create it first: consul namespace create -name {namespace}"
    )]
    UnknownNamespace {
        /// Where it was looked for.
        partition: Str,
        /// Its name.
        namespace: Str,
    },
    /// A write into a partition or a namespace that is being deleted, or to its row.
    #[error("{noun} \"{name}\" is being deleted; wait until it is gone to create it again")]
    TenancyDeleting {
        /// `partition` or `namespace`.
        noun: Str,
        /// Its name.
        name: Str,
    },
    /// Creating a partition or a namespace that is there.
    #[error("{noun} \"{name}\" already exists")]
    TenancyExists {
        /// `partition` or `namespace`.
        noun: Str,
        /// Its name.
        name: Str,
    },
    /// Changing or deleting the default partition or namespace.
    #[error("the {0} \"default\" is built in: it can be neither changed nor deleted")]
    TenancyBuiltin(Str),
    /// A partition or a namespace with a name that none can have.
    #[error("{0}")]
    TenancyName(String),
    /// A peer sends more than one peer may hold here.
    #[error(
        "import refused: the peer's services would take {bytes} bytes here, one peer may take {limit}; export fewer of them"
    )]
    PeerTooLarge {
        /// About so many with this import.
        bytes: u64,
        /// At most so many.
        limit: u64,
    },
    /// No peering with this id.
    #[error("unknown peering \"{0}\"; it may have been deleted meanwhile")]
    UnknownPeering(Str),
    /// The peering is being deleted.
    #[error("failed to write peering: cannot write to peering that is marked for deletion")]
    MarkedForDeletion,
    /// The peer deleted the peering; a token for it could never be used (peering/T-11).
    #[error(
        "failed to write peering: the peer has terminated peering \"{0}\"; delete it first, then generate a token"
    )]
    Terminated(Str),
    /// Generate under the name of a peering that dials.
    #[error("cannot create peering with name: \"{0}\"; there is already an established peering")]
    IsDialer(Str),
    /// Establish under the name of a peering that is dialed.
    #[error(
        "cannot create peering with name: \"{0}\"; there is an existing peering expecting to be dialed"
    )]
    IsAcceptor(Str),
    /// A wrong, used or superseded establishment secret.
    #[error("invalid peering establishment secret")]
    EstablishmentSecret,
    /// A wrong stream secret.
    #[error("invalid peering stream secret")]
    StreamSecret,
    /// An import of a stream that a newer one replaced, or of a deleted peering.
    #[error("import refused: a newer stream of this peering has begun, or the peering was deleted")]
    StaleEpoch,
    /// A change of access control.
    #[error(transparent)]
    Acl(#[from] AclRefusal),
    /// A session on a node that is not there, or an instance or a check of such a node.
    #[error("Missing node registration")]
    MissingNode,
    /// A session that is to depend on a check that is not there.
    #[error("Missing check '{0}' registration")]
    MissingCheck(Str),
    /// A session that is to depend on a check that fails.
    #[error("Check '{0}' is in critical state")]
    CriticalCheck(Str),
    /// Locking or unlocking a key without a session.
    #[error("missing session")]
    MissingSession,
    /// Locking a key with a session that is not there.
    #[error("invalid session {0:?}")]
    UnknownSession(Str),
    /// Changing or deleting a prepared query that is not there.
    #[error("Cannot modify non-existent prepared query: '{0}'")]
    UnknownPreparedQuery(Str),
    /// A prepared query whose name is taken.
    #[error("{0}")]
    PreparedQuery(String),
    /// A transaction of which some operation cannot be carried out.
    #[error("{}", listed(.0))]
    Txn(Vec<TxnError>),
    /// A transaction that is sent again after it was carried out.
    #[error("the transaction was carried out before; what it yielded is no longer known")]
    TxnForgotten,
    /// An archive whose parts are not all here, or not readable.
    #[error("nothing was restored: {0}")]
    Restore(String),
    /// Virtual addresses that a service cannot have.
    #[error(transparent)]
    VirtualAddress(#[from] VirtualAddressError),
    /// Exports of the v2 API that say nothing, or too much.
    #[error("{0}")]
    ServiceExport(String),
    /// A change of config entries that another entry does not allow.
    #[error("{0}")]
    ConfigEntry(String),
}

/// The errors of a transaction in one line.
fn listed(errors: &[TxnError]) -> String {
    let all = errors.iter().map(|error| format!("op {}: {}", error.op_index, error.what));
    all.collect::<Vec<_>>().join("; ")
}

/// Rejects an ACL command with this message.
pub(crate) fn conflict<T>(text: impl Into<String>) -> Result<T, Refusal> {
    Err(Refusal::Acl(AclRefusal::Conflict(text.into())))
}
