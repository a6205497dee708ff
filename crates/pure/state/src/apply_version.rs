//! Apply versions, which number the revisions of the command set and its behavior. A server stops
//! if it encounters an unknown command, so a command is proposed only once all servers support its
//! version.

use model::{ConfigEntry, NodeService, TxnOperation, mesh::config_graph::RouteVerdict};

use crate::{Command, Store, command::CatalogWrite};

/// Highest apply version that this release supports.
pub const APPLY_VERSION: u32 = 11;

/// First version in which imported services are patched, within configurable quotas.
pub const IMPORT_PATCHES_VERSION: u32 = 8;

/// First version that stores a peer's locality, and whose servers plan routes by locality.
pub(crate) const LOCALITY_VERSION: u32 = 8;

/// First version that stores the encoding hints of services and checks.
pub(crate) const ENCODING_HINTS_VERSION: u32 = 8;

/// First version that stores the JWT providers of API gateways and their routes.
const GATEWAY_JWT_VERSION: u32 = 8;

/// First version that stores `MaxRequestHeadersKB`.
const HEADER_LIMIT_VERSION: u32 = 9;

/// First version in which hosts have IDs, and a removal leaves a record.
pub const REMOVALS_VERSION: u32 = 9;

/// First version in which log time leaves out a sole server's long downtime, and the record of a
/// removal lasts for its period in log time too.
pub const RUNNING_TIME_VERSION: u32 = 10;

/// First version in which a removal by a partition's administrator is confined to that partition.
pub(crate) const CONFINED_REMOVALS_VERSION: u32 = 10;

/// First version in which a join or a removal drops a node that `cluster init -restore` has kept.
pub(crate) const UNVERIFIED_HOSTS_VERSION: u32 = 11;

/// First version in which a host takes one use of a join token for all of the token's services.
pub(crate) const JOIN_USE_PER_HOST_VERSION: u32 = 10;

/// First version with peering terms, and with peering tokens that expire.
pub const TERMS_VERSION: u32 = 9;

/// First version in which peer groups have members and terms. A config entry could always name a
/// group, without effect.
pub const PEER_GROUPS_VERSION: u32 = 10;

/// First version in which a restore keeps ended peering tokens, lifted terms and deletions.
pub(crate) const PEERING_HISTORY_VERSION: u32 = 10;

/// First version in which a partition's policy may cover its namespaces, auth methods have
/// namespace rules, and a new namespace gets the policy `namespace-management`.
pub(crate) const PARTITION_ACLS_VERSION: u32 = 10;

/// First version whose snapshots omit a service's large name and tags from its checks.
pub(crate) const SHARED_TAGS_VERSION: u32 = 11;

/// First version in which the write of a config entry is checked only for what it adds.
pub(crate) const OLD_FAULTS_VERSION: u32 = 11;

/// First version in which a policy takes the name of an unedited and unused `namespace-management`.
pub(crate) const REPLACEABLE_POLICY_VERSION: u32 = 11;

/// First version with the record of changes.
pub(crate) const CHANGES_VERSION: u32 = 10;

/// First version in which the partitions share each table that is bounded for the whole cluster.
pub(crate) const PARTITION_SHARES_VERSION: u32 = 11;

/// First version that records the group of a member whose peering ends.
pub(crate) const FORMER_GROUPS_VERSION: u32 = 11;

/// First version that saves the config entries that a command replaces.
pub const CONFIG_HISTORY_VERSION: u32 = 11;

/// First version that stores the named ports that a proxy offers or calls.
pub const MESH_PORTS_VERSION: u32 = 11;

/// First version with peerings of outbound-only clusters.
pub const TUNNELS_VERSION: u32 = 9;

/// First version in which a site keeps its tunnels beside a gateway that peers can dial.
pub(crate) const MIXED_GATEWAYS_VERSION: u32 = 10;

/// First version that stores the gossip keyring.
pub(crate) const GOSSIP_KEYRING_VERSION: u32 = 9;

/// First version in which a peer's trust bundle gets a new `CreateIndex` with a new trust domain.
pub(crate) const TRUST_DOMAIN_CLAIM_VERSION: u32 = 9;

/// First version in which reaping also removes the expired tombstones of peerings, and the free
/// virtual IPs above the highest one in use.
pub(crate) const LEFTOVER_ROWS_VERSION: u32 = 9;

/// First version that stores the CA configuration as it was written.
pub const WRITTEN_CA_CONFIG_VERSION: u32 = 10;

/// First version with the Vault CA provider. An earlier release would drop its settings.
pub const VAULT_CA_VERSION: u32 = 8;

/// First version in which a deleted peering leaves a tombstone until the peer is notified, and a
/// terminated peering's name can be reused.
pub(crate) const PEERING_TOMBSTONES_VERSION: u32 = 3;

/// First version in which API gateways and routes have a status, and ingress gateways are
/// revalidated when their services' protocols change.
pub(crate) const GATEWAY_STATUS_VERSION: u32 = 4;

/// First version in which a write checks only the routes that it affects, within a budget.
pub(crate) const ROUTE_BUDGET_VERSION: u32 = 7;

/// First version in which a route stays accepted while one of its backends can be called, and does
/// not bind to a gateway in another partition.
pub(crate) const PRECISE_ROUTE_STATUS_VERSION: u32 = 9;

/// First version in which a mesh gateway can be registered without being used.
pub const UNVERIFIED_GATEWAYS_VERSION: u32 = 7;

/// First version in which registering a node ID under a new name replaces the old node.
pub(crate) const NODE_RENAMES_VERSION: u32 = 5;

/// First version that limits the failover targets and redirects of a discovery chain, and the total
/// size of the chains that one write affects.
pub(crate) const CHAIN_LIMITS_VERSION: u32 = 5;

/// First version that records the eviction of cached replies.
pub(crate) const EVICTED_REPLIES_VERSION: u32 = 6;

/// First version in which releasing a lock leaves a tombstone in the index of locks by session.
pub(crate) const LOCK_TOMBSTONES_VERSION: u32 = 6;

/// First version with sameness groups. An earlier release would take a group's intention source for
/// a local service.
const SAMENESS_GROUPS_VERSION: u32 = 6;

/// First version in which a recursive KV delete leaves a single tombstone.
pub(crate) const PREFIX_TOMBSTONE_VERSION: u32 = 4;

/// First version in which mesh services have virtual IPs.
pub(crate) const VIRTUAL_IPS_VERSION: u32 = 4;

/// First version in which a log entry can carry the leader's wall clock in addition to the log
/// time, and a restore caps the restored lock delays.
pub const WALL_CLOCK_VERSION: u32 = 5;

/// Expands to a command's serialized name. This is the `$stored` literal if one is given, and
/// otherwise the variant's identifier.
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
            /// Serialized names of all commands that this release supports.
            pub const NAMES: &[&str] = &[$(stored_name!($name $($stored)?)),*];

            /// Returns the command's serialized name.
            pub const fn name(&self) -> &'static str {
                match self {
                    $(Self::$name { .. } => stored_name!($name $($stored)?),)*
                }
            }

            const fn variant_since(&self) -> u32 {
                match self {
                    $(Self::$name { .. } => $version,)*
                }
            }
        }
    };
}

// A new command requires a new apply version, and so does a new field that changes the effect of an
// existing command. A change in validation must be gated on `Store::apply_version`, because that
// value is the same at a given log index on every replay.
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
    RouteVerdictPut since 7,
    GatewayRegister since 7,
    GatewayVerify since 7,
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
    NodesAwait since 6,
    PeeringRoute since 6,
    PeeringDialer since 7,
    StageImported since 8,
    PatchImported since 8,
    ImportQuotaPut since 8,
    JoinTokenPut since 8,
    JoinTokenRevoke since 8,
    HostJoin since 8,
    HostRemove since 8,
    AgentCa since 8,
    GossipKeyring since 9,
    PeeringOutages since 8,
    Freeze since 8,
    PeerRemovalsPut since 9,
    PeeringTermsPut since 9,
    HostTokensRotate since 9,
    Removal since 9,
    HostService since 9,
    GatewayTunnelsPut since 9,
    PeeringTunnel since 9,
    CompareState since 9,
    PeerGroupPut since 10,
    ConfigHistoryPurge since 11,
}

impl Command {
    /// Returns the apply version that introduced the command, or a feature that it uses.
    pub fn since(&self) -> u32 {
        if self.uses_mesh_ports() {
            return MESH_PORTS_VERSION;
        }
        let has_peer_group = match self {
            Self::PeeringGenerate { group, .. } | Self::PeeringEstablish { group, .. } => {
                group.is_some()
            }
            Self::PeeringTermsPut { terms, .. } => {
                model::peering::referenced_group(&terms.name).is_some()
            }
            _ => false,
        };
        if has_peer_group {
            return PEER_GROUPS_VERSION;
        }
        if matches!(self, Self::Acl(command) if command.spans_namespaces()) {
            return PARTITION_ACLS_VERSION;
        }
        let has_header_limit = match self {
            Self::ConfigPut { entry: ConfigEntry::ServiceDefaults(entry), .. } => {
                entry.max_request_headers_kb.is_some()
            }
            Self::ConfigPut { entry: ConfigEntry::ApiGateway(entry), .. } => {
                entry.listeners.iter().any(|it| it.max_request_headers_kb.is_some())
            }
            _ => false,
        };
        if has_header_limit {
            return HEADER_LIMIT_VERSION;
        }
        let preference = match self {
            Self::ConfigPut { entry: ConfigEntry::ProxyDefaults(entry), .. } => {
                entry.prioritize_by_locality.as_ref()
            }
            Self::ConfigPut { entry: ConfigEntry::ServiceResolver(entry), .. } => {
                entry.prioritize_by_locality.as_ref()
            }
            _ => None,
        };
        let has_failover_mode = match self {
            Self::ConfigPut { entry: ConfigEntry::ServiceResolver(entry), .. } => {
                let mut policies = entry.failover.values().filter_map(|it| it.policy.as_ref());
                policies.any(|policy| !policy.mode.is_empty())
            }
            _ => false,
        };
        if has_failover_mode || preference.is_some_and(|it| !it.mode.is_empty()) {
            return LOCALITY_VERSION;
        }
        if matches!(self, Self::ConfigPut { entry, .. } if entry.has_gateway_jwt_providers()) {
            return GATEWAY_JWT_VERSION;
        }
        if matches!(self, Self::CaReplace { ca, .. } if !ca.written.is_empty()) {
            return WRITTEN_CA_CONFIG_VERSION;
        }
        if matches!(self, Self::CaInitialise(ca) | Self::CaReplace { ca, .. } if ca.vault.is_some())
        {
            return VAULT_CA_VERSION;
        }
        if matches!(self, Self::Removal(model::join::RemovalChange::Remove(it)) if it.is_confined) {
            return CONFINED_REMOVALS_VERSION;
        }
        if matches!(self, Self::PeeringGenerate { expires_at: Some(_), .. }) {
            return TERMS_VERSION;
        }
        if matches!(self, Self::AgentCa(model::agent_ca::AgentCaChange::SetAddress(..))) {
            return REMOVALS_VERSION;
        }
        if matches!(self, Self::PeeringEstablish { peering, .. } if peering.tunnel.is_some()) {
            return TUNNELS_VERSION;
        }
        if let Self::RouteVerdictPut { verdict: RouteVerdict::PartiallyInvalid { .. }, .. } = self {
            return PRECISE_ROUTE_STATUS_VERSION;
        }
        let uses_groups = match self {
            Self::ConfigPut { entry: ConfigEntry::SamenessGroup(_), .. } => true,
            Self::ConfigPut { entry, .. } => !entry.referenced_groups().is_empty(),
            Self::PreparedQueryPut { query, .. } => !query.service.sameness_group.is_empty(),
            _ => false,
        };
        if uses_groups { SAMENESS_GROUPS_VERSION } else { self.variant_since() }
    }

    /// Returns `true` if the command registers an instance that offers or calls a named port.
    pub fn uses_mesh_ports(&self) -> bool {
        let uses_ports =
            |it: &Option<NodeService>| it.as_ref().is_some_and(NodeService::uses_mesh_ports);
        match self {
            Self::Register(rows) => uses_ports(&rows.service),
            Self::GatewayRegister(CatalogWrite::Register(rows)) => uses_ports(&rows.service),
            Self::Txn(operations) | Self::GatewayRegister(CatalogWrite::Txn(operations)) => {
                operations.iter().any(TxnOperation::uses_mesh_ports)
            }
            _ => false,
        }
    }
}

impl Store {
    /// Returns the cluster's agreed apply version. Commands up to this version may be proposed.
    pub const fn apply_version(&self) -> u32 {
        self.apply_version
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn every_write_of_a_named_port_needs_its_apply_version() {
        for (proxy, is_gated) in [
            (json!({"Upstreams": [{"DestinationName": "db"}]}), false),
            (json!({"Upstreams": [{}, {"DestinationName": "db", "DestinationPort": "a"}]}), true),
            (json!({"LocalServicePorts": [{"Name": "a", "Port": 1, "Default": true}]}), true),
        ] {
            let service = json!({"Service": "p", "Proxy": proxy});
            let scope = json!({"partition": "default", "peer": ""});
            let rows =
                json!({"scope": scope, "node": {"Node": "n"}, "service": service, "checks": []});
            let txn = |verb: &str| json!({"Txn": [{"Service": [verb, "n", service]}]});
            for write in [json!({"Register": rows}), txn("set"), txn("cas")] {
                for command in [json!({"GatewayRegister": write}), write] {
                    let command: Command = serde_json::from_value(command).unwrap();
                    assert_eq!(command.since() == MESH_PORTS_VERSION, is_gated, "{command:?}");
                }
            }
        }
    }
}
