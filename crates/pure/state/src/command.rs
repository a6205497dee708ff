//! Commands that modify the store. Each command is replicated through the Raft log and applied on
//! every server.

mod acl;

use std::collections::BTreeSet;

pub use acl::AclCommand;
use model::{
    AutopilotConfig, CheckServiceNode, ConfigEntry, KvEntry, Namespace, NodeCoordinate, NodeName,
    Partition, PeerName, PreparedQuery, QualifiedName, Secret, ServiceExport, ServiceName, Session,
    Str, Tenancy, Timestamp, TxnOperation, TxnResult,
    catalog::{Deregistration, PeeredName, Registration},
    connect::CaState,
    import_quota::ImportQuotaConfig,
    join::{DeniedHost, JoinClaim, ProposedToken, RemovalChange, RotationStep, StoredJoinToken},
    mesh::config_graph::RouteVerdict,
    peering::{DialerCluster, PeerRoute, PeeringTerms, RemoteInfo, StoredPeering, TrustBundle},
    tenancy::default_name,
};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use crate::{ApplyError, service_patch::ServicePatch};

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
    /// Writes a node, and optionally a service instance and checks, to the catalog. Unchanged rows
    /// keep their `ModifyIndex`.
    Register(Registration),
    /// Removes a check, an instance or a node. An unknown target is not an error.
    Deregister(Deregistration),
    /// Writes a key. If `cas` is set, writes only if it matches the stored `ModifyIndex`; 0
    /// requires that the key does not exist.
    KvPut {
        /// The KV entry to write. Its `CreateIndex` and `ModifyIndex` are ignored.
        entry: KvEntry,
        /// Check-and-set index.
        #[serde(default)]
        cas: Option<u64>,
    },
    /// Deletes a key or, if `recurse` is set, every key with that prefix.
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
        /// The KV entry to write, with the session that acquires the lock. Its `CreateIndex` and
        /// `ModifyIndex` are ignored.
        entry: KvEntry,
    },
    /// Writes a key and unlocks it. Replies `Bool(false)` if the entry's session does not hold the
    /// lock.
    KvRelease {
        /// The KV entry to write, including the session that releases the lock. Its `CreateIndex`
        /// and `ModifyIndex` are ignored.
        entry: KvEntry,
    },
    /// Creates a session. The proposer must have generated a unique session ID.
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
        /// The query to write. Its `CreateIndex` and `ModifyIndex` are ignored.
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
        /// The config entry to write. Its `CreateIndex` and `ModifyIndex` are ignored.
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
    /// Erases the saved versions of a config entry. Replies `Bool(false)` if there are none.
    ConfigHistoryPurge { tenancy: Tenancy, kind: Str, name: Str },
    /// Completes the pending check of a route. Replies `Bool(false)` if the route has changed.
    RouteVerdictPut {
        tenancy: Tenancy,
        kind: Str,
        name: Str,
        /// The route's `ModifyIndex` when the check began.
        cas: u64,
        verdict: RouteVerdict,
    },
    /// Applies a write whose token lacks `mesh:write`. The mesh gateways that it adds are not used
    /// until they are verified.
    GatewayRegister(CatalogWrite),
    /// Marks a mesh gateway as verified, so that it is used. Does nothing if the ID is not that of
    /// an unverified gateway.
    GatewayVerify(GatewayId),
    /// Replaces a mesh gateway's tunnels. Replies `Bool(false)` if the gateway is not registered.
    GatewayTunnelsPut {
        gateway: GatewayId,
        /// IDs of the peerings with a tunnel. `None` if the gateway no longer supports tunnels.
        peerings: Option<BTreeSet<Str>>,
    },
    /// Replaces a service's manual virtual IPs, unassigning them from other services in the
    /// partition. Replies [`Reply::Reassigned`].
    VirtualAddressesPut {
        tenancy: Tenancy,
        service: ServiceName,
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
    /// Creates or updates a partition. The Raft indexes and `deleted_at` of the given partition are
    /// ignored.
    PartitionPut {
        partition: Partition,
        /// Rejects the command if the partition exists.
        #[serde(default)]
        create: bool,
    },
    /// Marks a partition for deletion, which blocks writes to it. [`Self::TenancyCleanup`] removes
    /// its contents.
    PartitionDelete { name: Str },
    /// Creates or updates a namespace. The Raft indexes and `deleted_at` of the given namespace are
    /// ignored.
    NamespacePut {
        namespace: Namespace,
        /// Rejects the command if the namespace exists.
        #[serde(default)]
        create: bool,
    },
    /// Marks a namespace for deletion, which blocks writes to it. [`Self::TenancyCleanup`] removes
    /// its contents.
    NamespaceDelete { tenancy: Tenancy },
    /// Removes a batch of rows from a partition or namespace that is marked for deletion. Once it
    /// is empty, the partition or namespace itself is removed. Replies `Bool(true)` if more rows
    /// remain.
    TenancyCleanup {
        partition: Str,
        /// Namespace to clean up; `None` for the whole partition.
        #[serde(default)]
        namespace: Option<Str>,
    },
    /// Installs the CA of a new cluster. Replies `Bool(false)` if the cluster already has a CA.
    CaInitialise(CaState),
    /// Replaces the CA to reconfigure it, rotate the root or prune old roots. Replies `Bool(false)`
    /// if the CA has changed since `index`.
    CaReplace {
        /// Complete CA state. The indexes of its roots are ignored.
        ca: CaState,
        /// Expected value of [`crate::Store::ca_index`], for check-and-set.
        index: u64,
    },
    /// Records a generated peering token: creates the acceptor's row if needed and stores the
    /// establishment secret.
    PeeringGenerate {
        /// The row to store if the peering is new.
        peering: StoredPeering,
        /// The token's establishment secret, which replaces that of any earlier token.
        establishment: Secret<String>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        expires_at: Option<Timestamp>,
        /// The peer group to join. `None` leaves the membership unchanged.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        group: Option<Str>,
    },
    /// Exchanges the single-use establishment secret for a stream secret. The stream secret stays
    /// pending until the dialer opens a stream with it, because the response that carries it may be
    /// lost.
    PeeringExchange {
        /// Local peering ID.
        id: Str,
        /// The establishment secret presented by the dialer.
        establishment: Secret<String>,
        /// Newly issued stream secret.
        pending: Secret<String>,
    },
    /// Promotes the pending stream secret to active after a stream presents it. The secret and the
    /// peering row are written in one commit (peering/T-36 in `tests/inventory/peering.md`),
    /// so a crash cannot leave a peering without a valid secret.
    PeeringPromote {
        /// Local peering ID.
        id: Str,
        /// The secret presented by the dialer when it opened the stream.
        pending: Secret<String>,
        /// Partition and datacenter reported by the dialer.
        remote: RemoteInfo,
    },
    /// Lets the mesh gateways forward the dialer's secret exchange, which precedes the peering row.
    PeeringRoute {
        /// ID of the exchange.
        id: Str,
        /// `None` removes the route.
        route: Option<PeerRoute>,
    },
    /// Writes the dialer's peering row and stream secret in one commit, after the dialer has
    /// exchanged its token for that secret.
    PeeringEstablish {
        /// The peering to write. If a dialer peering with this name exists, its ID and
        /// `CreateIndex` are kept. Its metadata is also kept unless new metadata is given.
        peering: StoredPeering,
        /// Secret used to open streams.
        active: Secret<String>,
        /// The peer group to join. `None` leaves the membership unchanged.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        group: Option<Str>,
    },
    /// Marks a peering for deletion and removes its secrets. [`Self::PeeringCleanup`] removes the
    /// imported data.
    PeeringDelete {
        partition: Str,
        /// Peering name, case-insensitive.
        name: PeerName,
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
    /// Removes a batch of the data imported through a deleted or terminated peering. The last step
    /// removes the trust bundle and, if the peering was deleted locally, the peering itself.
    /// Replies `Bool(true)` if more data remains.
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
    /// Replaces the hosts that the peer has removed. `id` and `epoch` are as in `TrustBundlePut`.
    PeerRemovalsPut { id: Str, epoch: u64, hosts: Vec<DeniedHost> },
    /// Replaces the addresses at which a dialer reaches the acceptor's servers. The initial
    /// addresses come from the peering token.
    PeeringAddresses {
        /// Local peering ID.
        id: Str,
        /// Epoch of the originating stream.
        epoch: u64,
        /// New server addresses. An empty list is ignored.
        addresses: Vec<Str>,
    },
    /// Records the cluster that dials a peering. Replies `Bool(false)` if the peering has ended.
    PeeringDialer {
        /// Local peering ID.
        id: Str,
        /// `None` for a dialer that sends no identity, such as Consul.
        dialer: Option<DialerCluster>,
    },
    /// Records whether the cluster that dials the peering with this local ID is outbound-only.
    PeeringTunnel { id: Str, is_site: bool },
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
    /// Replaces some of a peer's imported services. Once the apply version has
    /// [`Self::PatchImported`], it is proposed only to remove whole services.
    ReplaceImported {
        /// Local peering ID.
        id: Str,
        /// Epoch of the originating stream.
        epoch: u64,
        /// The services to replace. Each element is a complete service, or one part of a service
        /// that is too large for a log entry.
        services: Vec<ImportedService>,
    },
    /// Removes imported services that are not on the peer's export list, along with their proxies.
    /// Found only in logs written by earlier releases; services are now removed by name.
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
    /// Stages one part of an archive for a restore. Part 0 discards the staged parts of any earlier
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
    /// Starts a grace period for nodes whose agents are unknown to gossip, as after a restart of
    /// the whole cluster. Skips nodes that have no `serfHealth` check or are already awaited.
    NodesAwait {
        /// Partition and name of each node.
        nodes: Vec<(Str, NodeName)>,
        /// Length of the grace period, in milliseconds.
        grace: u64,
    },
    /// Removes a batch of awaited nodes whose grace period has ended. Replies `Bool(true)` if more
    /// remain.
    NodesExpire,
    /// Removes a restored node whose agent has not joined, without waiting for its grace period to
    /// end. Replies `Bool(false)` if the node is not in a grace period.
    NodeForceLeave {
        partition: Str,
        /// Node name, case-insensitive.
        node: NodeName,
    },
    /// Writes the autopilot configuration.
    AutopilotPut {
        /// The complete configuration. Its `CreateIndex` and `ModifyIndex` are ignored.
        config: AutopilotConfig,
        /// Check-and-set index.
        #[serde(default)]
        cas: Option<u64>,
    },
    /// Records that every server supports this apply version. Never lowers the version.
    RaiseApplyVersion {
        /// The apply version that all servers support. See [`Command::since`].
        version: u32,
    },
    /// Stages one part of a patch that is too large for a log entry. Queries see no change until
    /// [`Self::PatchImported`] publishes it.
    StageImported {
        /// Local peering ID.
        id: Str,
        /// Epoch of the originating stream.
        epoch: u64,
        /// Sequence number, from the same counter as that of [`Self::PatchImported`].
        sequence: u64,
        /// Zero-based part number. Part 0 discards the peering's earlier parts.
        part: u32,
        patch: ServicePatch,
    },
    /// Patches imported services atomically, in order. Replies `Bool(false)` if a quota withheld an
    /// upsert or the command is a duplicate; the proposer must then compare the services again.
    PatchImported {
        /// Local peering ID.
        id: Str,
        /// Epoch of the originating stream.
        epoch: u64,
        /// Number that rises with each command of the epoch. A command whose number does not rise
        /// is a duplicate and changes nothing.
        sequence: u64,
        /// Number of staged parts that precede the first patch. If 0, staged parts are kept.
        staged_parts: u32,
        services: Vec<ServicePatch>,
    },
    /// Writes the import quotas. Replies `Bool(false)` on a `cas` mismatch.
    ImportQuotaPut {
        /// The complete configuration. Its `CreateIndex` and `ModifyIndex` are ignored.
        config: ImportQuotaConfig,
        /// Check-and-set index.
        #[serde(default)]
        cas: Option<u64>,
    },
    /// Writes a peer's terms, or deletes them if empty. Replies `Bool(false)` on a `cas` mismatch.
    PeeringTermsPut { terms: PeeringTerms, cas: Option<u64> },
    /// Sets or clears a peer's group. Replies `Bool(false)` unless it has a live peering.
    PeerGroupPut { partition: Str, name: PeerName, group: Option<Str> },
    /// Writes the agent CA. Replies `Bool(false)` if nothing changes.
    AgentCa(model::agent_ca::AgentCaChange),
    /// Writes the gossip keyring. Replies `Bool(false)` unless it is the next revision.
    GossipKeyring(Box<model::keyring::StoredKeyring>),
    /// Stores a new join token, and deletes those that expired long ago.
    JoinTokenPut(StoredJoinToken),
    /// Revokes a join token. Replies `Bool(false)` if the partition has no such token.
    JoinTokenRevoke { partition: Str, id: Str },
    /// Creates the ACL tokens that a host lacks. With a `claim`, it first checks the join token and
    /// the node name, and counts a use of the join token unless the request is a retry.
    HostJoin {
        partition: Str,
        node: NodeName,
        claim: Option<JoinClaim>,
        tokens: Vec<ProposedToken>,
    },
    /// Gives a host's ACL tokens successors, or deletes their predecessors.
    HostTokensRotate(RotationStep),
    /// Deletes a host's ACL tokens, and its node unless its agent is running. Proposed only until
    /// the apply version has [`Self::Removal`].
    HostRemove { partition: Str, node: NodeName, is_running: bool },
    /// Adds a service to a joined host, or drops one.
    HostService { partition: Str, node: NodeName, change: HostServiceChange },
    /// Removes a host, or maintains the records of hosts.
    Removal(RemovalChange),
    /// Replaces the set of peerings, by ID, whose stream is down. Lookups try those peers last.
    PeeringOutages { ids: BTreeSet<Str> },
    /// Begins, seals or cancels the freeze of a rollback to Consul.
    Freeze(crate::migration_state::FreezeStep),
    /// Marks the index at which the servers compare their state.
    CompareState {
        /// Raises the index of every query, because clients may hold results of a differing state.
        raises_indexes: bool,
    },
}

/// A change to the services of a host.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum HostServiceChange {
    /// Stores a service's ACL token, and counts the host's use of the join token that permits it.
    Add { join_token: Str, secret_hash: Str, token: Box<ProposedToken> },
    /// Deletes the ACL tokens of a service, which is named as `NAME` or `NAMESPACE/NAME`.
    Drop(Str),
}

/// A command that can register service instances.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum CatalogWrite {
    Register(Box<Registration>),
    Txn(Vec<TxnOperation>),
}

/// An instance of a local mesh gateway.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GatewayId {
    pub tenancy: Tenancy,
    pub service: ServiceName,
    pub node: NodeName,
    pub id: Str,
}

const fn node_grace() -> u64 {
    DEFAULT_NODE_GRACE_MS
}

impl Command {
    /// Returns `true` if the command takes only microseconds to apply, regardless of the store's
    /// size. Other commands may touch many rows even if the command itself is small.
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

/// Instances of one imported service, with their peer and partition names rewritten to the local
/// ones. Holds the whole service, or one part of a service that is too large for a log entry.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ImportedService {
    #[serde(default = "default_name")]
    pub namespace: Str,
    pub name: ServiceName,
    pub instances: Vec<CheckServiceNode>,
    /// Inclusive start of the range of stored instances that this part replaces, as a lowercase
    /// node name and service ID. `None` means unbounded. Stored instances in the range are removed
    /// unless they are in `instances`.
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
    /// Returns `false` only for `Bool(false)`, the reply to a failed check-and-set or lock
    /// operation.
    pub const fn is_success(&self) -> bool {
        !matches!(self, Self::Bool(false))
    }
}
