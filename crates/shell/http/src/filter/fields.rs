//! The selectors that filter expressions may use, for each result type.

use model::catalog::selectors::{
    ADDRESS, CONNECT, MESH_GATEWAY, PROXY, TRANSPARENT_PROXY, WEIGHTS,
};
pub(crate) use model::catalog::selectors::{CHECK_SERVICE_NODE, HEALTH_CHECK, NODE, NODE_SERVICE};
use syntax::filter::{
    Field,
    Kind::{self, Bool, Int, List, Map, Object, String},
};

const fn field(name: &'static str, kind: Kind) -> Field {
    Field::new(name, kind)
}

const STRING_LIST: Kind = List(&String);
const STRING_MAP: Kind = Map(&String);

/// Selectors for `/v1/config/service-defaults`, the only kind of config entry that can be filtered.
pub const SERVICE_DEFAULTS: &[Field] = &[
    field("Kind", String),
    field("Name", String),
    field("Protocol", String),
    field("Mode", String),
    field("MutualTLSMode", String),
    field("ExternalSNI", String),
    field("BalanceInboundConnections", String),
    field("MaxInboundConnections", Int),
    field("LocalConnectTimeoutMs", Int),
    field("LocalRequestTimeoutMs", Int),
    field("MeshGateway", Object(MESH_GATEWAY)),
    field("TransparentProxy", Object(TRANSPARENT_PROXY)),
    field("Meta", STRING_MAP),
    field("Partition", String),
    field("Namespace", String),
];

/// Selectors for `/v1/agent/services`.
pub(crate) const AGENT_SERVICE: &[Field] = NODE_SERVICE;

/// Selectors for `/v1/catalog/service/…`, `/v1/catalog/connect/…` and `/v1/catalog/services`.
pub const SERVICE_NODE: &[Field] = &[
    field("ID", String),
    field("Node", String),
    field("Address", String),
    field("Datacenter", String),
    field("TaggedAddresses", STRING_MAP),
    field("NodeMeta", STRING_MAP),
    field("ServiceKind", String),
    field("ServiceID", String),
    field("ServiceName", String),
    field("ServiceTags", STRING_LIST),
    field("ServiceAddress", String),
    field("ServiceTaggedAddresses", Map(&Object(ADDRESS))),
    field("ServiceWeights", Object(WEIGHTS)),
    field("ServiceMeta", STRING_MAP),
    field("ServicePort", Int),
    field("ServiceSocketPath", String),
    field("ServiceEnableTagOverride", Bool),
    field("ServiceProxy", Object(PROXY)),
    field("ServiceConnect", Object(CONNECT)),
    field("PeerName", String),
    field("Partition", String),
    field("Namespace", String),
];

const SERVICE_CHECK: &[Field] = &[field("ID", String), field("Namespace", String)];

/// Selectors for `/v1/session/…`.
pub const SESSION: &[Field] = &[
    field("ID", String),
    field("Name", String),
    field("Node", String),
    field("LockDelay", Int),
    field("Behavior", String),
    field("TTL", String),
    field("NodeChecks", STRING_LIST),
    field("ServiceChecks", List(&Object(SERVICE_CHECK))),
    field("Checks", STRING_LIST),
    field("Partition", String),
    field("Namespace", String),
];

/// Selectors for `/v1/agent/members`.
pub(crate) const MEMBER: &[Field] = &[
    field("Name", String),
    field("Addr", String),
    field("Port", Int),
    field("Tags", STRING_MAP),
    field("Status", Int),
    field("ProtocolMin", Int),
    field("ProtocolMax", Int),
    field("ProtocolCur", Int),
    field("DelegateMin", Int),
    field("DelegateMax", Int),
    field("DelegateCur", Int),
];

/// Selectors for `/v1/connect/intentions`.
pub const INTENTION: &[Field] = &[
    field("ID", String),
    field("Description", String),
    field("SourceNS", String),
    field("SourceName", String),
    field("SourcePartition", String),
    field("SourcePeer", String),
    field("SourceType", String),
    field("DestinationNS", String),
    field("DestinationName", String),
    field("DestinationPartition", String),
    field("Action", String),
    field("Meta", STRING_MAP),
    field("Precedence", Int),
];

#[cfg(test)]
mod tests;
