//! The changes that an extension makes to a proxy.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::{ServiceName, Str, Tenancy};

/// JSON pointers to the fields in which a filter's or logger's configuration names the Envoy
/// cluster of its [`Server`].
const CLUSTER_POINTERS: [&str; 4] = [
    "/grpc_service/envoy_grpc/cluster_name",
    "/common_config/grpc_service/envoy_grpc/cluster_name",
    "/http_service/server_uri/cluster",
    "/config/vm_config/code/remote/http_uri/cluster",
];

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ExtensionError {
    /// A config entry with this extension is rejected.
    #[error("{0}")]
    Invalid(String),
    /// Consul may accept the extension, so it is stored, but no proxy applies it.
    #[error("{0}")]
    Unsupported(String),
}

/// One change that an extension makes to a proxy's Envoy configuration, with the direction of the
/// traffic to which the change applies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Action {
    pub traffic: Traffic,
    /// The upstreams to which the change is limited. If empty, it applies to all.
    pub upstreams: Vec<(Tenancy, ServiceName)>,
    /// The server that the added filter or logger calls. If it is set, the caller must create an
    /// Envoy cluster for it and pass the cluster's name to [`Change::set_cluster`].
    pub server: Option<Server>,
    pub change: Change,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Traffic {
    Inbound,
    Outbound,
}

/// An authorization server, a log collector or the host of a Wasm module.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Server {
    pub address: ServerAddress,
    pub is_grpc: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ServerAddress {
    Loopback { host: Str, port: u16 },
    Service(Tenancy, ServiceName),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    Filter(Box<Filter>),
    AccessLog(EnvoyConfig),
    Patch { resource: PatchedResource, edits: Vec<FieldEdit> },
}

/// A filter in its forms for HTTP and TCP filter chains, of which at least one is set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Filter {
    pub http: Option<EnvoyConfig>,
    pub network: Option<EnvoyConfig>,
    pub position: Position,
}

/// The position at which a filter is inserted into a filter chain. The variants with a name refer
/// to an existing filter by its name in Envoy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Position {
    First,
    /// After intentions, and directly before the filter that forwards the call.
    Last,
    BeforeFirst(Str),
    AfterFirst(Str),
    BeforeLast(Str),
    AfterLast(Str),
}

/// The configuration of a filter or logger, in the JSON form of Envoy's API.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct EnvoyConfig {
    pub name: String,
    pub message_type: String,
    pub fields: Map<String, Value>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PatchedResource {
    Cluster,
    Endpoints,
    Listener,
    Route,
}

/// The replacement of one field of a protobuf message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct FieldEdit {
    /// The protobuf field numbers that lead from the Envoy resource to the replaced field.
    pub path: Vec<u32>,
    pub value: FieldValue,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FieldValue {
    Absent,
    EmptyMessage,
    Varint(u64),
    /// The bits of an `f64`.
    Double(u64),
    Strings(Vec<String>),
}

impl Action {
    pub(super) const fn new(traffic: Traffic, change: Change, server: Option<Server>) -> Self {
        Self { traffic, upstreams: Vec::new(), server, change }
    }
}

impl Change {
    /// Returns the cluster through which Envoy reaches the server of a filter.
    pub fn filter_cluster(&self) -> Option<&str> {
        let Self::Filter(filter) = self else { return None };
        let fields = &filter.http.as_ref().or(filter.network.as_ref())?.fields;
        CLUSTER_POINTERS.into_iter().find_map(|pointer| {
            let mut path = pointer.split('/').skip(1);
            let outermost = fields.get(path.next()?)?;
            path.try_fold(outermost, |value, name| value.get(name))?.as_str()
        })
    }

    /// Names the cluster through which Envoy reaches the action's server.
    pub fn set_cluster(&mut self, cluster: &str) {
        let configs = match self {
            Self::Filter(filter) => [filter.http.as_mut(), filter.network.as_mut()],
            Self::AccessLog(config) => [Some(config), None],
            Self::Patch { .. } => return,
        };
        for config in configs.into_iter().flatten() {
            let mut json = Value::Object(std::mem::take(&mut config.fields));
            for pointer in CLUSTER_POINTERS {
                if let Some(name) = json.pointer_mut(pointer) {
                    *name = cluster.into();
                }
            }
            config.fields = set_fields(json);
        }
    }
}

impl EnvoyConfig {
    /// Creates the configuration of the Envoy extension `name`, given without the leading `envoy.`.
    /// The protobuf package of its type `message` is derived from `name`.
    pub(super) fn new(name: &str, message: &str, json: Value) -> Self {
        Self {
            name: format!("envoy.{name}"),
            message_type: format!("envoy.extensions.{name}.v3.{message}"),
            fields: set_fields(json),
        }
    }

    pub(super) fn filter(layer: &str, name: &str, message: &str, json: Value) -> Self {
        Self::new(&format!("filters.{layer}.{name}"), message, json)
    }
}

/// Returns the members of a JSON object, without those that are `null` in it or in a nested object.
fn set_fields(json: Value) -> Map<String, Value> {
    let Value::Object(mut fields) = json else { return Map::new() };
    fields.retain(|_, value| !value.is_null());
    for value in fields.values_mut().filter(|value| value.is_object()) {
        *value = Value::Object(set_fields(value.take()));
    }
    fields
}
