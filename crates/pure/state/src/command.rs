//! Commands that modify the store. Each is replicated through the Raft log and applied on every
//! server.

mod acl;

pub use acl::AclCommand;
use model::{
    AutopilotConfig, CheckServiceNode, ConfigEntry, KvEntry, Namespace, NodeCoordinate, Partition,
    PreparedQuery, QualifiedName, Secret, ServiceExport, Session, Str, Tenancy, TxnOperation,
    TxnResult,
    catalog::{Deregistration, PeeredName, Registration},
    connect::CaState,
    peering::{RemoteInfo, StoredPeering, TrustBundle},
    tenancy::default_name,
};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use crate::ApplyError;

/// Default grace period for restored nodes whose agents have not joined, in milliseconds: one day.
pub const DEFAULT_NODE_GRACE_MS: u64 = 24 * 60 * 60 * 1_000;

/// A change to the store. The proposer generates all IDs, secrets and timestamps, so applying is
/// deterministic.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[allow(
    clippy::large_enum_variant,
    reason = "commands are created, encoded and dropped one at a time"
)]
pub enum Command {
    /// Writes a node, an instance and checks to the catalog. Identical rows keep their index.
    Register(Registration),
    /// Removes a check, an instance or a node. An unknown target is not an error.
    Deregister(Deregistration),
    /// Writes a key. With `cas`, only if the stored `ModifyIndex` matches (0: only if the key does
    /// not exist).
    KvPut {
        /// The key with its tenancy; indexes in it are ignored.
        entry: KvEntry,
        /// Check-and-set index.
        #[serde(default)]
        cas: Option<u64>,
    },
    /// Deletes a key, or with `recurse` every key that begins with it.
    KvDelete {
        tenancy: Tenancy,
        key: Str,
        /// Check-and-set index. Ignored if `recurse` is set.
        #[serde(default)]
        cas: Option<u64>,
        /// Deletes all keys with the prefix `key`.
        #[serde(default)]
        recurse: bool,
    },
    /// Writes a key and locks it for the entry's session. Replies `Bool(false)` if another session
    /// holds the lock or a lock delay is in effect.
    KvAcquire {
        /// The key with its tenancy and the session; indexes in it are ignored.
        entry: KvEntry,
    },
    /// Writes a key and unlocks it. Replies `Bool(false)` if the entry's session does not hold the
    /// lock.
    KvRelease {
        /// The key with its tenancy and the session; indexes in it are ignored.
        entry: KvEntry,
    },
    /// Creates a session with a fresh ID.
    SessionCreate(Session),
    /// Destroys a session and releases its locks. An unknown session is not an error.
    SessionDestroy { tenancy: Tenancy, id: Str },
    /// Invalidates sessions whose TTL has expired.
    SessionsExpire {
        /// Tenancy and ID of each session.
        sessions: Vec<(Tenancy, Str)>,
    },
    /// Writes a prepared query that the proposer has validated.
    PreparedQueryPut {
        /// The query; indexes in it are ignored.
        query: PreparedQuery,
        /// If `false`, the query must already exist.
        create: bool,
    },
    /// Deletes a prepared query. Rejected if it does not exist.
    PreparedQueryDelete { partition: Str, id: Str },
    /// Writes network coordinates. Unknown nodes are skipped.
    CoordinatesPut(Vec<NodeCoordinate>),
    /// Applies all operations atomically. Replies [`Reply::Results`], or is rejected with
    /// [`ApplyError::Txn`].
    Txn(Vec<TxnOperation>),
    /// Writes a config entry that the proposer has normalized.
    ConfigPut {
        tenancy: Tenancy,
        /// The entry; indexes in it are ignored.
        entry: ConfigEntry,
        /// Check-and-set index.
        #[serde(default)]
        cas: Option<u64>,
    },
    /// Deletes a config entry. An unknown entry is not an error.
    ConfigDelete {
        tenancy: Tenancy,
        kind: Str,
        name: Str,
        /// Check-and-set index.
        #[serde(default)]
        cas: Option<u64>,
    },
    /// Replaces a service's manual virtual IPs, unassigning them from other services in the
    /// partition. Replies [`Reply::Reassigned`].
    VirtualAddressesPut {
        tenancy: Tenancy,
        service: Str,
        /// IPv4 addresses.
        addresses: Vec<Str>,
    },
    /// Writes a v2 API service export. Replies `Bool(false)` on a `cas` mismatch.
    ServiceExportPut {
        /// The export. An existing export keeps its `uid`.
        export: ServiceExport,
        /// Check-and-set index.
        #[serde(default)]
        cas: Option<u64>,
    },
    /// Deletes a v2 API service export. An unknown export is not an error.
    ServiceExportDelete {
        tenancy: Tenancy,
        name: Str,
        /// Check-and-set index.
        #[serde(default)]
        cas: Option<u64>,
    },
    /// Creates or changes a partition; indexes and `deleted_at` in it are ignored.
    PartitionPut {
        partition: Partition,
        /// Rejects the command if the partition exists.
        #[serde(default)]
        create: bool,
    },
    /// Marks a partition for deletion, which blocks writes to it. [`Self::TenancyCleanup`] removes
    /// its contents.
    PartitionDelete { name: Str },
    /// Creates or changes a namespace; indexes and `deleted_at` in it are ignored.
    NamespacePut {
        namespace: Namespace,
        /// Rejects the command if the namespace exists.
        #[serde(default)]
        create: bool,
    },
    /// Marks a namespace for deletion, which blocks writes to it. [`Self::TenancyCleanup`] removes
    /// its contents.
    NamespaceDelete { tenancy: Tenancy },
    /// Removes a batch of rows from a marked partition or namespace, and finally its own row.
    /// Replies `Bool(true)` if more remain.
    TenancyCleanup {
        partition: Str,
        /// Namespace to clean up; `None` for the whole partition.
        #[serde(default)]
        namespace: Option<Str>,
    },
    /// Installs the CA of a new cluster. Replies `Bool(false)` if one exists.
    CaInitialise(CaState),
    /// Replaces the CA to reconfigure it, rotate the root or prune old roots. Replies `Bool(false)`
    /// if the CA has changed since `index`.
    CaReplace {
        /// Complete CA state. The indexes of its roots are ignored.
        ca: CaState,
        /// See [`crate::Store::ca_index`].
        index: u64,
    },
    /// Records a generated peering token: creates the acceptor's row if needed and stores the
    /// establishment secret.
    PeeringGenerate {
        /// The row to store if the peering is new.
        peering: StoredPeering,
        /// The token's establishment secret, which replaces that of any earlier token.
        establishment: Secret<String>,
    },
    /// Exchanges the single-use establishment secret for a stream secret. The new secret stays
    /// pending until a stream presents it, because the reply may be lost.
    PeeringExchange {
        /// Local peering ID.
        id: Str,
        /// The token's secret as the dialer presented it.
        establishment: Secret<String>,
        /// Newly issued stream secret.
        pending: Secret<String>,
    },
    /// Promotes the pending stream secret to active after a stream presents it. The secret and the
    /// peering row are written in one commit (peering/T-36), so a crash cannot leave a peering
    /// without a valid secret.
    PeeringPromote {
        /// Local peering ID.
        id: Str,
        /// The secret as the stream presented it.
        pending: Secret<String>,
        /// Partition and datacenter reported by the dialer.
        remote: RemoteInfo,
    },
    /// Writes the dialer's peering row and stream secret in one commit, after it has exchanged its
    /// token.
    PeeringEstablish {
        /// The peering row. An existing dialer with that name keeps its ID and create index, and
        /// its metadata unless new metadata is given.
        peering: StoredPeering,
        /// Secret used to open streams.
        active: Secret<String>,
    },
    /// Marks a peering for deletion and removes its secrets. [`Self::PeeringCleanup`] removes the
    /// imported data.
    PeeringDelete {
        partition: Str,
        /// Peering name, case-insensitive.
        name: Str,
    },
    /// Marks a peering as terminated because the peer deleted it.
    PeeringTerminate {
        /// Local peering ID.
        id: Str,
        /// Epoch of the stream that delivered the termination. The command is ignored if the epoch
        /// is stale.
        #[serde(default)]
        epoch: Option<u64>,
    },
    /// Removes a batch of data imported by a deleted or terminated peering, then its trust bundle,
    /// and its row if it was deleted locally. Replies `Bool(true)` if more remains.
    PeeringCleanup {
        /// Local peering ID.
        id: Str,
    },
    /// Stores the peer's CA roots.
    TrustBundlePut {
        /// Local peering ID.
        id: Str,
        /// Epoch of the originating stream.
        epoch: u64,
        /// The bundle. Its peer name and partition are replaced with the local ones.
        bundle: TrustBundle,
    },
    /// Replaces the acceptor's server addresses, which initially come from the token.
    PeeringAddresses {
        /// Local peering ID.
        id: Str,
        /// Epoch of the originating stream.
        epoch: u64,
        /// New server addresses. An empty list is ignored.
        addresses: Vec<Str>,
    },
    /// Starts a new import epoch and replies `Index(epoch)`. Imports from earlier epochs are then
    /// rejected.
    ImportBegin {
        /// Local peering ID.
        id: Str,
        /// On a dialer, the remote peering ID. The command is rejected if the peering now points to
        /// another cluster.
        #[serde(default)]
        peer_id: Option<Str>,
    },
    /// Replaces some of a peer's imported services. The diff is computed on apply.
    ReplaceImported {
        /// Local peering ID.
        id: Str,
        /// Epoch of the originating stream.
        epoch: u64,
        /// Complete services, or parts of one.
        services: Vec<ImportedService>,
    },
    /// Removes imported services, and their proxies, that are not on the peer's export list. Occurs
    /// only in logs of earlier releases; services are now removed by name.
    RetainImported {
        /// Local peering ID.
        id: Str,
        /// Epoch of the originating stream.
        epoch: u64,
        /// Names of the services to keep.
        services: Vec<QualifiedName>,
    },
    /// Removes the tombstones of rows deleted at or before `index`.
    #[serde(rename = "ReapGraves")]
    ReapTombstones {
        /// Highest index to reap, inclusive.
        index: u64,
    },
    /// Changes ACL objects.
    Acl(AclCommand),
    /// Stages one part of an archive for a restore. The first part discards those of any earlier
    /// restore.
    RestorePart {
        /// Restore ID.
        restore: Str,
        /// Zero-based part number.
        number: u32,
        /// A chunk of the output of [`crate::pack_for_log`].
        bytes: Secret<ByteBuf>,
    },
    /// Replaces the store with the staged archive and replies `Index`. With zero parts, aborts the
    /// restore and discards what was staged.
    Restore {
        /// Restore ID.
        restore: Str,
        /// Number of staged parts.
        parts: u32,
        /// Grace period for nodes whose agents have not joined, in milliseconds.
        #[serde(default = "node_grace")]
        node_grace: u64,
    },
    /// Removes a batch of restored nodes whose grace period has ended. Replies `Bool(true)` if more
    /// remain.
    NodesExpire,
    /// Removes a restored node before its grace period ends. Replies `Bool(false)` if the node is
    /// not awaited.
    NodeForceLeave {
        partition: Str,
        /// Node name, case-insensitive.
        node: Str,
    },
    /// Writes the autopilot configuration.
    AutopilotPut {
        /// Complete configuration; its indexes are ignored.
        config: AutopilotConfig,
        /// Check-and-set index.
        #[serde(default)]
        cas: Option<u64>,
    },
    /// Records that every server supports this apply version. Never lowers the version.
    RaiseApplyVersion {
        /// See [`Command::since`].
        version: u32,
    },
}

const fn node_grace() -> u64 {
    DEFAULT_NODE_GRACE_MS
}

impl Command {
    /// Returns `true` if applying takes microseconds regardless of store size. Other commands may
    /// touch many rows even when small.
    #[must_use]
    pub const fn is_cheap(&self) -> bool {
        matches!(
            self,
            Self::KvPut { .. }
                | Self::KvAcquire { .. }
                | Self::KvRelease { .. }
                | Self::SessionCreate(_)
        )
    }
}

/// Instances of one imported service, rewritten to the local peer and partition names. Holds the
/// whole service, or one part if it exceeds a log entry.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ImportedService {
    #[serde(default = "default_name")]
    pub namespace: Str,
    pub name: Str,
    pub instances: Vec<CheckServiceNode>,
    /// Inclusive start of the range of stored instances that this part replaces, as lowercase node
    /// name and service ID. `None` means unbounded. Stored instances in the range that are not in
    /// `instances` are removed.
    #[serde(default)]
    pub from: Option<(Str, Str)>,
    /// Exclusive end of the range that starts at [`Self::from`]. `None` means unbounded.
    #[serde(default)]
    pub until: Option<(Str, Str)>,
}

/// Result of applying a command. Cached to deduplicate retries.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Reply {
    Done,
    /// Boolean outcome; its meaning depends on the command.
    Bool(bool),
    /// Index assigned by the command.
    Index(u64),
    /// Results of a transaction.
    Results(Vec<TxnResult>),
    /// Services from which a manual virtual IP was unassigned. `None` if the target service has no
    /// virtual IP, in which case nothing changed.
    Reassigned(Option<Vec<PeeredName>>),
    /// The command was rejected and changed nothing.
    #[serde(rename = "Refused")]
    Rejected(ApplyError),
}

/// Reply to a command that was not rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Accepted {
    Done,
    /// Boolean outcome; its meaning depends on the command.
    Bool(bool),
    /// Index assigned by the command.
    Index(u64),
    /// Results of a transaction.
    Results(Vec<TxnResult>),
    /// See [`Reply::Reassigned`].
    Reassigned(Option<Vec<PeeredName>>),
}

impl Reply {
    /// Converts the reply into a `Result`, with a rejection as the error.
    pub fn into_result(self) -> Result<Accepted, ApplyError> {
        match self {
            Self::Done => Ok(Accepted::Done),
            Self::Bool(done) => Ok(Accepted::Bool(done)),
            Self::Index(index) => Ok(Accepted::Index(index)),
            Self::Results(results) => Ok(Accepted::Results(results)),
            Self::Reassigned(others) => Ok(Accepted::Reassigned(others)),
            Self::Rejected(error) => Err(error),
        }
    }
}

impl Accepted {
    /// Returns `true` unless the reply is `Bool(false)`.
    pub const fn is_success(&self) -> bool {
        !matches!(self, Self::Bool(false))
    }
}
