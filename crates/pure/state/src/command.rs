//! Everything that can happen to the store. A command goes through the log and is applied on every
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

use crate::Refusal;

/// How long restored nodes are kept whose agents do not join, if nobody says otherwise, in
/// milliseconds: a day.
pub const NODE_GRACE: u64 = 24 * 60 * 60 * 1_000;

/// One change. Ids, secrets and times in it were drawn by its proposer: applying draws nothing.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[allow(
    clippy::large_enum_variant,
    reason = "commands are made, encoded and dropped one at a time"
)]
pub enum Command {
    /// Writes a node, an instance and checks to the catalog. Identical rows keep their index.
    Register(Registration),
    /// Removes a check, an instance or a node; unknown targets are no error.
    Deregister(Deregistration),
    /// Writes a key. `cas`: only if the stored `ModifyIndex` equals it (0: only if there is none).
    KvPut {
        /// The key with its tenancy; indexes in it are ignored.
        entry: KvEntry,
        /// Check-and-set index.
        #[serde(default)]
        cas: Option<u64>,
    },
    /// Deletes a key, or with `recurse` every key that begins with it.
    KvDelete {
        /// Where.
        tenancy: Tenancy,
        /// Which.
        key: Str,
        /// Check-and-set index; not with `recurse`.
        #[serde(default)]
        cas: Option<u64>,
        /// All keys that begin with `key`.
        #[serde(default)]
        recurse: bool,
    },
    /// Writes a key and locks it for the session in it. Replies `Bool(false)` if another session
    /// holds it, or did until a moment ago.
    KvAcquire {
        /// The key with its tenancy and the session; indexes in it are ignored.
        entry: KvEntry,
    },
    /// Writes a key and unlocks it. Replies `Bool(false)` if the session in it does not hold it.
    KvRelease {
        /// As for [`Self::KvAcquire`].
        entry: KvEntry,
    },
    /// Begins a session, whose id nobody had before.
    SessionCreate(Session),
    /// Ends a session and gives up its locks; an unknown one is no error.
    SessionDestroy {
        /// Where.
        tenancy: Tenancy,
        /// Its id.
        id: Str,
    },
    /// Ends sessions that nobody has renewed.
    SessionsExpire {
        /// Where each is, and its id.
        sessions: Vec<(Tenancy, Str)>,
    },
    /// Writes a prepared query whose content was checked before.
    PreparedQueryPut {
        /// The query; indexes in it are ignored.
        query: PreparedQuery,
        /// Whether it is new: only a new one may be absent.
        create: bool,
    },
    /// Deletes a prepared query. An unknown one is refused.
    PreparedQueryDelete {
        /// Its partition.
        partition: Str,
        /// Its id.
        id: Str,
    },
    /// Writes where nodes are in the network. Unknown nodes are passed over.
    CoordinatesPut(Vec<NodeCoordinate>),
    /// Carries out all operations or none. Replies [`Reply::Results`], or refuses with
    /// [`Refusal::Txn`].
    Txn(Vec<TxnOperation>),
    /// Writes a config entry that was normalised before.
    ConfigPut {
        /// Where.
        tenancy: Tenancy,
        /// The entry; indexes in it are ignored.
        entry: ConfigEntry,
        /// Check-and-set index.
        #[serde(default)]
        cas: Option<u64>,
    },
    /// Deletes a config entry; an unknown one is no error.
    ConfigDelete {
        /// Where.
        tenancy: Tenancy,
        /// Its kind.
        kind: Str,
        /// Its name.
        name: Str,
        /// Check-and-set index.
        #[serde(default)]
        cas: Option<u64>,
    },
    /// Gives virtual addresses to a service in place of those that it was given before; other
    /// services of the partition lose them. Replies [`Reply::Reassigned`].
    VirtualAddressesPut {
        /// Where.
        tenancy: Tenancy,
        /// The service's name.
        service: Str,
        /// IPv4 addresses.
        addresses: Vec<Str>,
    },
    /// Writes exports of the v2 API. Replies `Bool(false)` if another version than `cas` is stored.
    ServiceExportPut {
        /// The row; a stored one keeps its `uid`.
        export: ServiceExport,
        /// Check-and-set index.
        #[serde(default)]
        cas: Option<u64>,
    },
    /// Deletes exports of the v2 API; unknown ones are no error.
    ServiceExportDelete {
        /// Where.
        tenancy: Tenancy,
        /// Their name.
        name: Str,
        /// Check-and-set index.
        #[serde(default)]
        cas: Option<u64>,
    },
    /// Creates or changes a partition; indexes and `deleted_at` in it are ignored.
    PartitionPut {
        /// The row.
        partition: Partition,
        /// Refuse one that exists.
        #[serde(default)]
        create: bool,
    },
    /// Marks a partition: nothing more is accepted into it. All of it goes by
    /// [`Self::TenancyCleanup`].
    PartitionDelete {
        /// Which.
        name: Str,
    },
    /// Creates or changes a namespace; indexes and `deleted_at` in it are ignored.
    NamespacePut {
        /// The row with its partition.
        namespace: Namespace,
        /// Refuse one that exists.
        #[serde(default)]
        create: bool,
    },
    /// Marks a namespace: nothing more is accepted into it. All of it goes by
    /// [`Self::TenancyCleanup`].
    NamespaceDelete {
        /// Which.
        tenancy: Tenancy,
    },
    /// Removes a bounded part of a marked partition, or of a marked namespace, at the end the row
    /// itself. Replies `Bool(true)` while there is more to do.
    TenancyCleanup {
        /// Which partition.
        partition: Str,
        /// Which namespace of it; `None` for the whole partition.
        #[serde(default)]
        namespace: Option<Str>,
    },
    /// Installs the CA of a new cluster; refused silently (`Reply::Bool(false)`) when there is one.
    CaInitialise(CaState),
    /// New settings, a new root, or fewer old ones; refused silently (`Reply::Bool(false)`) when
    /// the CA is not that of `index` any more.
    CaReplace {
        /// All of it. The indexes of its roots are ignored.
        ca: CaState,
        /// See [`crate::Store::ca_index`].
        index: u64,
    },
    /// A token was generated: writes the acceptor's row if there is none, and the token's secret.
    PeeringGenerate {
        /// The row if the peering is new.
        peering: StoredPeering,
        /// The token's secret; replaces the one of an earlier token.
        establishment: Secret<String>,
    },
    /// A dialer presented the token's secret: it is used up, and a secret for streams is handed
    /// out. That one is pending until a stream presents it, since the reply may get lost.
    PeeringExchange {
        /// Our UUID of the peering.
        id: Str,
        /// The token's secret as the dialer presented it.
        establishment: Secret<String>,
        /// The secret for streams that is handed out.
        pending: Secret<String>,
    },
    /// A stream presented the pending secret: it becomes the active one, in one commit with the row
    /// (peering/T-36), so that no crash leaves a peering without a valid secret.
    PeeringPromote {
        /// Our UUID of the peering.
        id: Str,
        /// The secret as the stream presented it.
        pending: Secret<String>,
        /// What the dialer says of itself.
        remote: RemoteInfo,
    },
    /// The dialer exchanged its token: writes the row and the stream secret in one commit.
    PeeringEstablish {
        /// The row; a stored one of that name keeps its id, meta and indexes.
        peering: StoredPeering,
        /// Opens streams.
        active: Secret<String>,
    },
    /// An operator deletes the peering: it is marked and its secrets go; the data follows by
    /// [`Self::PeeringCleanup`].
    PeeringDelete {
        /// Its partition.
        partition: Str,
        /// Its name in any case.
        name: Str,
    },
    /// The peer deleted the peering.
    PeeringTerminate {
        /// Our UUID of the peering.
        id: Str,
        /// Epoch of the stream that brought the news. A peering that leads to another cluster by
        /// now goes on.
        #[serde(default)]
        epoch: Option<u64>,
    },
    /// Removes a bounded part of what was imported for a deleted or terminated peering, at the end
    /// the bundle, and the row itself if it was deleted here. Replies `Bool(true)` while there is
    /// more to do.
    PeeringCleanup {
        /// Our UUID of the peering.
        id: Str,
    },
    /// The peer's CA roots.
    TrustBundlePut {
        /// Our UUID of the peering.
        id: Str,
        /// Epoch of the stream that brought it.
        epoch: u64,
        /// The peer's name and the partition in it are replaced by ours: the peer cannot know them.
        bundle: TrustBundle,
    },
    /// The acceptor's current addresses, in place of those of the token.
    PeeringAddresses {
        /// Our UUID of the peering.
        id: Str,
        /// Epoch of the stream that brought them.
        epoch: u64,
        /// Not empty.
        addresses: Vec<Str>,
    },
    /// A stream begins: replies `Index(epoch)`. Imports of an earlier epoch are refused from now
    /// on.
    ImportBegin {
        /// Our UUID of the peering.
        id: Str,
        /// The peer's UUID of it, at a dialer: a stream to a cluster that the row no longer names
        /// is refused.
        #[serde(default)]
        peer_id: Option<Str>,
    },
    /// Replaces what is stored of some of a peer's services; the difference is found here.
    ReplaceImported {
        /// Our UUID of the peering.
        id: Str,
        /// Epoch of the stream that brought them.
        epoch: u64,
        /// Complete services, or parts of one.
        services: Vec<ImportedService>,
    },
    /// The peer's list of exported services: what was imported and is not on it, nor the proxy of
    /// something on it, is removed. Only logs of earlier releases hold it: now what goes is removed
    /// by name.
    RetainImported {
        /// Our UUID of the peering.
        id: Str,
        /// Epoch of the stream that brought it.
        epoch: u64,
        /// Names of services.
        services: Vec<QualifiedName>,
    },
    /// Forgets the tombstones of rows deleted at or before `index`.
    #[serde(rename = "ReapGraves")]
    ReapTombstones {
        /// Inclusive.
        index: u64,
    },
    /// Changes the objects of access control.
    Acl(AclCommand),
    /// Brings a part of an archive that is to be restored. The first one drops what another restore
    /// has left.
    RestorePart {
        /// Which restore.
        restore: Str,
        /// Which part, from 0.
        number: u32,
        /// What [`crate::pack_for_log`] made of the archive, in pieces.
        bytes: Secret<ByteBuf>,
    },
    /// Replaces everything with what the parts make together. Replies `Index`. Without parts the
    /// restore is given up, and what came of it is forgotten.
    Restore {
        /// Which restore.
        restore: Str,
        /// How many parts it has.
        parts: u32,
        /// How long nodes are kept whose agents do not join, in milliseconds.
        #[serde(default = "node_grace")]
        node_grace: u64,
    },
    /// Removes some of the nodes that were kept long enough after a restore, and whose agents did
    /// not join. Replies `Bool(true)` while there are more.
    NodesExpire,
    /// Removes one of these nodes before its time. Replies `Bool(false)` if there is none of this
    /// name.
    NodeForceLeave {
        /// Its partition.
        partition: Str,
        /// Its name in any case.
        node: Str,
    },
    /// Writes the settings of autopilot.
    AutopilotPut {
        /// All of them; indexes in it are ignored.
        config: AutopilotConfig,
        /// Check-and-set index.
        #[serde(default)]
        cas: Option<u64>,
    },
    /// From now on every server can apply commands of this version; a lower one changes nothing.
    RaiseApplyVersion {
        /// See [`Command::since`].
        version: u32,
    },
}

const fn node_grace() -> u64 {
    NODE_GRACE
}

impl Command {
    /// Whether applying it takes no longer than microseconds, whatever is stored. Others may touch
    /// many rows, though they are short themselves.
    #[must_use]
    pub const fn is_brief(&self) -> bool {
        matches!(
            self,
            Self::KvPut { .. }
                | Self::KvAcquire { .. }
                | Self::KvRelease { .. }
                | Self::SessionCreate(_)
        )
    }
}

/// Instances of one imported service, rewritten to our names for the peer and the partition: all of
/// them, or a part of a service that is too large for one entry.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ImportedService {
    /// Its namespace.
    #[serde(default = "default_name")]
    pub namespace: Str,
    /// The service's name.
    pub name: Str,
    /// Instances that are written.
    pub instances: Vec<CheckServiceNode>,
    /// The range of stored instances that this part replaces, as node name and service id in lower
    /// case: from `from` (inclusive) to `until` (exclusive); `None` is the beginning or the end.
    /// Stored instances in the range that are not written are removed.
    #[serde(default)]
    pub from: Option<(Str, Str)>,
    /// See [`Self::from`].
    #[serde(default)]
    pub until: Option<(Str, Str)>,
}

/// What a command answers, as it is remembered for a request that is sent again.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Reply {
    /// Done.
    Done,
    /// Done or not, as the command says.
    Bool(bool),
    /// An index that the command made.
    Index(u64),
    /// What a transaction yields.
    Results(Vec<TxnResult>),
    /// The services that lost a virtual address to another one; `None` if that one has no address
    /// of its own, so that nothing was changed.
    Reassigned(Option<Vec<PeeredName>>),
    /// Nothing was changed.
    Refused(Refusal),
}

/// What a command that was carried out answers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Accepted {
    /// Done.
    Done,
    /// Done or not, as the command says.
    Bool(bool),
    /// An index that the command made.
    Index(u64),
    /// What a transaction yields.
    Results(Vec<TxnResult>),
    /// See [`Reply::Reassigned`].
    Reassigned(Option<Vec<PeeredName>>),
}

impl Reply {
    /// The answer, unless the store refused the command.
    ///
    /// # Errors
    /// The refusal.
    pub fn accepted(self) -> Result<Accepted, Refusal> {
        match self {
            Self::Done => Ok(Accepted::Done),
            Self::Bool(done) => Ok(Accepted::Bool(done)),
            Self::Index(index) => Ok(Accepted::Index(index)),
            Self::Results(results) => Ok(Accepted::Results(results)),
            Self::Reassigned(others) => Ok(Accepted::Reassigned(others)),
            Self::Refused(refusal) => Err(refusal),
        }
    }
}

impl Accepted {
    /// Whether the command did what it says.
    pub const fn is_done(&self) -> bool {
        !matches!(self, Self::Bool(false))
    }
}
