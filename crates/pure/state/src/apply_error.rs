//! Errors with which the store rejects a command. Where clients match on the text of an error, the
//! text is identical to Consul's.

mod acl;

pub use acl::AclApplyError;
use model::{Str, Timestamp, TxnError, catalog::VirtualAddressError};
use serde::{Deserialize, Serialize};

/// The reason why a command was rejected. A rejected command changes no rows. The HTTP API maps
/// each variant to a status code.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum ApplyError {
    /// A registration has a missing or invalid field.
    #[error("{0}")]
    Registration(String),
    /// A check refers to a service instance that does not exist.
    #[error("Unknown service ID '{service}' for check ID '{check}'")]
    UnknownService { service: Str, check: Str },
    /// The node name is held by a node with a different ID.
    #[error("Node name {node} is reserved by node {id} with name {node} ({address})")]
    NodeNameTaken { node: Str, id: Str, address: Str },
    /// The target partition does not exist.
    #[error("partition \"{0}\" does not exist; create it first: consul partition create -name {0}")]
    UnknownPartition(Str),
    /// The target namespace does not exist.
    #[error(
        "namespace \"{namespace}\" does not exist in partition \"{partition}\"; create it first: consul namespace create -name {namespace} -partition {partition}"
    )]
    UnknownNamespace { partition: Str, namespace: Str },
    /// A write targets a partition or namespace that is being deleted.
    #[error(
        "{kind} \"{name}\" is being deleted; wait for the deletion to finish before creating it \
         again"
    )]
    TenancyDeleting {
        /// Type of tenancy: `partition` or `namespace`.
        #[serde(rename = "noun")]
        kind: Str,
        name: Str,
    },
    /// The partition or namespace to create already exists.
    #[error("{kind} \"{name}\" already exists")]
    TenancyExists {
        /// Type of tenancy: `partition` or `namespace`.
        #[serde(rename = "noun")]
        kind: Str,
        name: Str,
    },
    /// The default partition or namespace cannot be changed or deleted.
    #[error("the {0} \"default\" is built in and cannot be changed or deleted")]
    TenancyBuiltin(Str),
    /// The partition or namespace name is invalid.
    #[error("{0}")]
    TenancyName(String),
    /// An import would exceed the per-peer size limit.
    #[error(
        "import rejected: the peer's services would use {bytes} bytes, which exceeds the per-peer limit of {limit}; export fewer services"
    )]
    PeerTooLarge {
        /// Approximate size including this import, in bytes.
        bytes: u64,
        /// Maximum size, in bytes.
        limit: u64,
    },
    #[error("unknown peering \"{0}\"; it may have been deleted")]
    UnknownPeering(Str),
    #[error("failed to write peering: cannot write to peering that is marked for deletion")]
    MarkedForDeletion,
    /// A token was requested for a peering that the peer has deleted. Such a token could never be
    /// used (peering/T-11 in `tests/inventory/peering.md`).
    #[error(
        "failed to write peering: the peer has terminated peering \"{0}\"; delete it first, then generate a token"
    )]
    Terminated(Str),
    /// A token was requested for a peering in which this cluster is the dialer.
    #[error("cannot create peering with name: \"{0}\"; there is already an established peering")]
    IsDialer(Str),
    /// A request to establish a peering used the name of an existing peering in which this cluster
    /// is the acceptor.
    #[error(
        "cannot create peering with name: \"{0}\"; there is an existing peering expecting to be dialed"
    )]
    IsAcceptor(Str),
    /// The establishment secret is wrong, already used or superseded.
    #[error("invalid peering establishment secret")]
    #[serde(rename = "EstablishmentSecret")]
    InvalidEstablishmentSecret,
    #[error("invalid peering stream secret")]
    #[serde(rename = "StreamSecret")]
    InvalidStreamSecret,
    /// The import comes from a superseded stream or belongs to a deleted peering.
    #[error(
        "import rejected: a newer stream has started for this peering, or the peering was deleted"
    )]
    StaleEpoch,
    #[error(transparent)]
    Acl(#[from] AclApplyError),
    /// A session, instance or check refers to a node that does not exist.
    #[error("Missing node registration")]
    MissingNode,
    /// A session refers to a check that does not exist.
    #[error("Missing check '{0}' registration")]
    MissingCheck(Str),
    /// A session refers to a critical check.
    #[error("Check '{0}' is in critical state")]
    CriticalCheck(Str),
    #[error("missing session")]
    MissingSession,
    /// A lock refers to a session that does not exist.
    #[error("invalid session {0:?}")]
    UnknownSession(Str),
    /// The prepared query to update or delete does not exist.
    #[error("Cannot modify non-existent prepared query: '{0}'")]
    UnknownPreparedQuery(Str),
    /// The prepared query's name is already taken.
    #[error("{0}")]
    PreparedQuery(String),
    /// At least one operation of a transaction failed.
    #[error("{}", join_txn_errors(.0))]
    Txn(Vec<TxnError>),
    /// A retried transaction was already applied, but its result was too large to cache.
    #[error("the transaction was already applied; its result is no longer available")]
    #[serde(rename = "TxnForgotten")]
    TxnResultEvicted,
    /// The archive to restore is incomplete or unreadable.
    #[error("nothing was restored: {0}")]
    Restore(String),
    #[error(transparent)]
    Join(#[from] model::join::JoinError),
    /// The manual virtual IPs given for a service are invalid.
    #[error(transparent)]
    VirtualAddress(#[from] VirtualAddressError),
    /// An `ExportedServices` resource of the v2 API is invalid.
    #[error("{0}")]
    ServiceExport(String),
    /// A config entry change conflicts with another entry.
    #[error("{0}")]
    ConfigEntry(String),
    /// The parts that should precede a staged or published patch are missing.
    #[error("import rejected: earlier parts of the update were discarded; it must be sent again")]
    ImportIncomplete,
    /// One staged update, or those of all peerings, would exceed the size limit.
    #[error(
        "import rejected: unfinished updates would exceed {limit} bytes; if this persists, export smaller services"
    )]
    ImportStagingFull { limit: u64 },
    /// The message starts with "No cluster leader", because that makes Consul's agents retry.
    #[error(
        "No cluster leader: writes are frozen for a rollback to Consul; finish or cancel it with consul migrate rollback"
    )]
    Frozen,
    #[error("the peering token expired at {0}")]
    TokenExpired(Timestamp),
    /// A peer's terms cannot take effect.
    #[error("{0}")]
    PeeringTerms(String),
}

fn join_txn_errors(errors: &[TxnError]) -> String {
    let all = errors.iter().map(|error| format!("op {}: {}", error.op_index, error.what));
    all.collect::<Vec<_>>().join("; ")
}

/// Returns an ACL conflict error with the given message.
pub(crate) fn acl_conflict<T>(text: impl Into<String>) -> Result<T, ApplyError> {
    Err(ApplyError::Acl(AclApplyError::Conflict(text.into())))
}
