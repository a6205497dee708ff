//! The selectors that filter expressions may use, for each result type.

use syntax::filter::{
    Field,
    Kind::{self, Bool, Int, List, Map, Object, String},
};

const fn field(name: &'static str, kind: Kind) -> Field {
    Field::new(name, kind)
}

const STRING_LIST: Kind = List(&String);
const STRING_MAP: Kind = Map(&String);

/// Selectors for `/v1/catalog/nodes`.
pub(crate) const NODE: &[Field] = &[
    field("ID", String),
    field("Node", String),
    field("Address", String),
    field("Datacenter", String),
    field("Partition", String),
    field("PeerName", String),
    field("TaggedAddresses", STRING_MAP),
    field("Meta", STRING_MAP),
];

/// Selectors for `/v1/config/service-defaults`, the only kind of config entry that can be filtered.
pub(crate) const SERVICE_DEFAULTS: &[Field] = &[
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

const ADDRESS: &[Field] = &[field("Address", String), field("Port", Int)];
const WEIGHTS: &[Field] = &[field("Passing", Int), field("Warning", Int)];
const MESH_GATEWAY: &[Field] = &[field("Mode", String)];
const EXPOSE_PATH: &[Field] = &[
    field("ListenerPort", Int),
    field("Path", String),
    field("LocalPathPort", Int),
    field("Protocol", String),
    field("ParsedFromCheck", Bool),
];
const EXPOSE: &[Field] = &[field("Checks", Bool), field("Paths", List(&Object(EXPOSE_PATH)))];
const UPSTREAM: &[Field] = &[
    field("DestinationType", String),
    field("DestinationNamespace", String),
    field("DestinationPartition", String),
    field("DestinationPeer", String),
    field("DestinationName", String),
    field("Datacenter", String),
    field("LocalBindAddress", String),
    field("LocalBindPort", Int),
    field("LocalBindSocketPath", String),
    field("LocalBindSocketMode", String),
    field("MeshGateway", Object(MESH_GATEWAY)),
];
const TRANSPARENT_PROXY: &[Field] =
    &[field("OutboundListenerPort", Int), field("DialedDirectly", Bool)];
const ACCESS_LOGS: &[Field] = &[
    field("Enabled", Bool),
    field("DisableListenerLogs", Bool),
    field("Type", String),
    field("Path", String),
    field("JSONFormat", String),
    field("TextFormat", String),
];
const ENVOY_EXTENSION: &[Field] = &[
    field("Name", String),
    field("Required", Bool),
    field("ConsulVersion", String),
    field("EnvoyVersion", String),
];
const PROXY: &[Field] = &[
    field("EnvoyExtensions", List(&Object(ENVOY_EXTENSION))),
    field("DestinationServiceName", String),
    field("DestinationServiceID", String),
    field("LocalServiceAddress", String),
    field("LocalServicePort", Int),
    field("LocalServiceSocketPath", String),
    field("Mode", String),
    field("Upstreams", List(&Object(UPSTREAM))),
    field("MeshGateway", Object(MESH_GATEWAY)),
    field("Expose", Object(EXPOSE)),
    field("TransparentProxy", Object(TRANSPARENT_PROXY)),
    field("AccessLogs", Object(ACCESS_LOGS)),
];
const PEER_META: &[Field] =
    &[field("SNI", STRING_LIST), field("SpiffeID", STRING_LIST), field("Protocol", String)];
const CONNECT: &[Field] = &[field("Native", Bool), field("PeerMeta", Object(PEER_META))];

/// Selectors for `/v1/catalog/node/…`, `/v1/catalog/node-services/…`, and the `Service` field of
/// health results.
pub(crate) const NODE_SERVICE: &[Field] = &[
    field("Kind", String),
    field("ID", String),
    field("Service", String),
    field("Tags", STRING_LIST),
    field("Address", String),
    field("TaggedAddresses", Map(&Object(ADDRESS))),
    field("Meta", STRING_MAP),
    field("Port", Int),
    field("SocketPath", String),
    field("Weights", Object(WEIGHTS)),
    field("EnableTagOverride", Bool),
    field("Proxy", Object(PROXY)),
    field("Connect", Object(CONNECT)),
    field("PeerName", String),
    field("Partition", String),
    field("Namespace", String),
];

/// Selectors for `/v1/agent/services`.
pub(crate) const AGENT_SERVICE: &[Field] = NODE_SERVICE;

/// Selectors for `/v1/catalog/service/…`, `/v1/catalog/connect/…` and `/v1/catalog/services`.
pub(crate) const SERVICE_NODE: &[Field] = &[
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

const CHECK_DEFINITION: &[Field] = &[
    field("HTTP", String),
    field("TLSServerName", String),
    field("TLSSkipVerify", Bool),
    field("Header", Map(&STRING_LIST)),
    field("Method", String),
    field("Body", String),
    field("DisableRedirects", Bool),
    field("TCP", String),
    field("TCPUseTLS", Bool),
    field("UDP", String),
    field("H2PING", String),
    field("GRPC", String),
    field("OSService", String),
    field("GRPCUseTLS", Bool),
    field("ScriptArgs", STRING_LIST),
    field("DockerContainerID", String),
    field("Shell", String),
    field("H2PingUseTLS", Bool),
    field("AliasNode", String),
    field("AliasService", String),
];

/// Selectors for `/v1/health/node/…`, `/v1/health/checks/…`, `/v1/health/state/…` and
/// `/v1/agent/checks`.
pub(crate) const HEALTH_CHECK: &[Field] = &[
    field("Node", String),
    field("CheckID", String),
    field("Name", String),
    field("Status", String),
    field("Notes", String),
    field("Output", String),
    field("ServiceID", String),
    field("ServiceName", String),
    field("ServiceTags", STRING_LIST),
    field("Type", String),
    field("Interval", String),
    field("Timeout", String),
    field("ExposedPort", Int),
    field("PeerName", String),
    field("Definition", Object(CHECK_DEFINITION)),
    field("Partition", String),
    field("Namespace", String),
];

/// Selectors for `/v1/health/service/…` and `/v1/health/connect/…`.
pub(crate) const CHECK_SERVICE_NODE: &[Field] = &[
    field("Node", Object(NODE)),
    field("Service", Object(NODE_SERVICE)),
    field("Checks", List(&Object(HEALTH_CHECK))),
];

const SERVICE_CHECK: &[Field] = &[field("ID", String), field("Namespace", String)];

/// Selectors for `/v1/session/…`.
pub(crate) const SESSION: &[Field] = &[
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
pub(crate) const INTENTION: &[Field] = &[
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
