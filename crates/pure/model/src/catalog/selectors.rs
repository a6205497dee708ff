//! The selectors that filter expressions may use on catalog rows, in the HTTP API and in the
//! subsets of a `service-resolver`.

use syntax::filter::{
    Field, Filter, FilterError,
    Kind::{self, Bool, Int, List, Map, Object, String},
};

use super::CheckServiceNode;

/// Maximum number of evaluation steps of a subset's filter, for each instance.
const MAX_SUBSET_STEPS: u64 = 100_000;

/// The compiled filter of a subset.
#[derive(Debug)]
pub struct InstanceFilter(Filter);

impl InstanceFilter {
    /// Compiles an expression over [`CHECK_SERVICE_NODE`].
    ///
    /// # Errors
    /// Fails on a syntax error or an unknown selector.
    pub fn new(text: &str) -> Result<Self, FilterError> {
        Filter::new(text, CHECK_SERVICE_NODE).map(Self)
    }

    /// Returns `None` if the evaluation takes too many steps.
    pub fn matches(&self, instance: &CheckServiceNode) -> Option<bool> {
        self.0.evaluate(&serde_json::to_value(instance).ok()?, MAX_SUBSET_STEPS).ok()
    }
}

const fn field(name: &'static str, kind: Kind) -> Field {
    Field::new(name, kind)
}

const STRING_LIST: Kind = List(&String);
const STRING_MAP: Kind = Map(&String);

/// Selectors for `/v1/catalog/nodes`.
pub const NODE: &[Field] = &[
    field("ID", String),
    field("Node", String),
    field("Address", String),
    field("Datacenter", String),
    field("Partition", String),
    field("PeerName", String),
    field("TaggedAddresses", STRING_MAP),
    field("Meta", STRING_MAP),
];

pub const ADDRESS: &[Field] = &[field("Address", String), field("Port", Int)];
pub const WEIGHTS: &[Field] = &[field("Passing", Int), field("Warning", Int)];
pub const MESH_GATEWAY: &[Field] = &[field("Mode", String)];
const NAMED_PORT: &[Field] = &[field("Name", String), field("Port", Int), field("Default", Bool)];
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
    field("DestinationPort", String),
    field("Datacenter", String),
    field("LocalBindAddress", String),
    field("LocalBindPort", Int),
    field("LocalBindSocketPath", String),
    field("LocalBindSocketMode", String),
    field("MeshGateway", Object(MESH_GATEWAY)),
];
pub const TRANSPARENT_PROXY: &[Field] =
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
pub const PROXY: &[Field] = &[
    field("EnvoyExtensions", List(&Object(ENVOY_EXTENSION))),
    field("DestinationServiceName", String),
    field("DestinationServiceID", String),
    field("LocalServiceAddress", String),
    field("LocalServicePort", Int),
    field("LocalServicePorts", List(&Object(NAMED_PORT))),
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
pub const CONNECT: &[Field] = &[field("Native", Bool), field("PeerMeta", Object(PEER_META))];

/// Selectors for `/v1/catalog/node/…`, `/v1/catalog/node-services/…`, and the `Service` field of
/// health results.
pub const NODE_SERVICE: &[Field] = &[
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
pub const HEALTH_CHECK: &[Field] = &[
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
pub const CHECK_SERVICE_NODE: &[Field] = &[
    field("Node", Object(NODE)),
    field("Service", Object(NODE_SERVICE)),
    field("Checks", List(&Object(HEALTH_CHECK))),
];
