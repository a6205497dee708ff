//! Which commands the servers of a cluster can apply. A command that some server does not know
//! would stop that server, so it is proposed only when all of them know it.

use crate::{Command, Store};

/// Commands of up to this version are known to this release.
pub const APPLY_VERSION: u32 = 5;

/// From this version on, a deleted peering is remembered until the other side knows, and a
/// terminated one makes room for the next.
pub(crate) const FAREWELLS: u32 = 3;

/// From this version on, entries of API gateways and their routes say what became of them, and an
/// ingress gateway is looked at again when what its services speak changes.
pub(crate) const GATEWAYS: u32 = 4;

/// From this version on, a node ID that is registered under a new name replaces the old node.
pub(crate) const NODE_RENAMES: u32 = 5;

/// From this version on, the failover targets and redirects of a discovery chain are limited, and
/// so is the size of all chains that one write affects.
pub(crate) const CHAIN_DETOURS: u32 = 5;

/// From this version on, keys that are deleted together are remembered as one.
pub(crate) const ONE_TOMBSTONE: u32 = 4;

/// From this version on, services of the mesh have virtual addresses.
pub(crate) const VIRTUAL_ADDRESSES: u32 = 4;

/// From this version on, a log entry can carry the leader's wall clock beside the log time, and a
/// restore limits the lock delays that it brings.
pub const WALL_CLOCK: u32 = 5;

/// The name under which a command is stored: its own, or the one that it had when it was first
/// stored.
macro_rules! stored_name {
    ($name:ident) => {
        stringify!($name)
    };
    ($name:ident $stored:literal) => {
        $stored
    };
}

macro_rules! commands {
    ($($name:ident $(stored as $stored:literal)? since $version:literal,)*) => {
        impl Command {
            /// The names of all commands that this release knows, as they are stored.
            pub const NAMES: &[&str] = &[$(stored_name!($name $($stored)?)),*];

            /// Its name, as it is stored.
            pub const fn name(&self) -> &'static str {
                match self {
                    $(Self::$name { .. } => stored_name!($name $($stored)?),)*
                }
            }

            /// The first version of the commands that has it.
            pub const fn since(&self) -> u32 {
                match self {
                    $(Self::$name { .. } => $version,)*
                }
            }
        }
    };
}

// A new command, and a new field that changes what an older one does, gets the next version. So
// does a rule that refuses what was accepted before, or the other way round: it looks at
// `Store::apply_version`, which is the same at each index of the log whenever it is replayed.
commands! {
    Register since 1,
    Deregister since 1,
    KvPut since 1,
    KvDelete since 1,
    KvAcquire since 4,
    KvRelease since 4,
    SessionCreate since 4,
    SessionDestroy since 4,
    SessionsExpire since 4,
    PreparedQueryPut since 4,
    PreparedQueryDelete since 4,
    CoordinatesPut since 4,
    Txn since 4,
    ConfigPut since 1,
    ConfigDelete since 1,
    VirtualAddressesPut since 4,
    ServiceExportPut since 4,
    ServiceExportDelete since 4,
    PartitionPut since 1,
    PartitionDelete since 1,
    NamespacePut since 1,
    NamespaceDelete since 1,
    TenancyCleanup since 1,
    CaInitialise since 1,
    CaReplace since 2,
    PeeringGenerate since 1,
    PeeringExchange since 1,
    PeeringPromote since 1,
    PeeringEstablish since 1,
    PeeringDelete since 1,
    PeeringTerminate since 1,
    PeeringCleanup since 1,
    TrustBundlePut since 1,
    PeeringAddresses since 1,
    ImportBegin since 1,
    ReplaceImported since 1,
    RetainImported since 1,
    ReapTombstones stored as "ReapGraves" since 1,
    RaiseApplyVersion since 1,
    Acl since 4,
    RestorePart since 4,
    Restore since 4,
    AutopilotPut since 4,
    NodesExpire since 4,
    NodeForceLeave since 4,
}

impl Store {
    /// What the servers of the cluster agreed on: commands up to this version may be proposed.
    pub const fn apply_version(&self) -> u32 {
        self.apply_version
    }
}
