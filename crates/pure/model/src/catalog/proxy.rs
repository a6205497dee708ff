//! Proxy and Connect settings of a service instance.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::{
    ports::ServicePort,
    proxy_settings::{AccessLogs, EnvoyExtension, TransparentProxy},
};
use crate::{PeerName, Protocol, ServiceName, Str, shape, string_enum::string_enum};

/// Suffix appended to a service name or instance ID to name its sidecar proxy.
pub const SIDECAR_SUFFIX: &str = "-sidecar-proxy";

string_enum! {
    /// The way in which an application's traffic reaches its proxy.
    pub enum ProxyMode {
        Unset = "",
        /// The application dials the proxy's upstream listeners.
        Direct = "direct",
        /// The kernel redirects the application's connections to the proxy.
        Transparent = "transparent",
    }
}

string_enum! {
    /// The first hop of a connection to another cluster.
    pub enum MeshGatewayMode {
        Unset = "",
        /// No mesh gateway is requested.
        None = "none",
        /// A mesh gateway of the caller's cluster.
        Local = "local",
        /// A mesh gateway of the destination's cluster.
        Remote = "remote",
    }
}

/// Settings of a `connect-proxy` or gateway instance. `Mode`, `MeshGateway` and `Expose` are always
/// serialized.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ConnectProxy {
    #[serde(default, skip_serializing_if = "shape::is_zero")]
    pub transparent_proxy: TransparentProxy,
    #[serde(default, skip_serializing_if = "shape::is_zero")]
    pub access_logs: AccessLogs,
    #[serde(
        default,
        skip_serializing_if = "Vec::is_empty",
        deserialize_with = "shape::null_is_default"
    )]
    pub envoy_extensions: Vec<EnvoyExtension>,
    /// The service that the proxy accepts connections for.
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub destination_service_name: ServiceName,
    /// ID of the instance that the proxy is a sidecar for.
    #[serde(rename = "DestinationServiceID", default, skip_serializing_if = "str::is_empty")]
    pub destination_service_id: Str,
    /// Address at which the proxy reaches the local instance.
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub local_service_address: Str,
    #[serde(default, skip_serializing_if = "shape::is_zero")]
    pub local_service_port: u16,
    /// The application's ports that callers may select by name. The default one equals
    /// `local_service_port`.
    #[serde(
        default,
        skip_serializing_if = "Vec::is_empty",
        deserialize_with = "shape::null_is_default"
    )]
    pub local_service_ports: Vec<ServicePort>,
    /// Unix socket path, used instead of the address and port.
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub local_service_socket_path: Str,
    #[serde(default)]
    pub mode: ProxyMode,
    /// Opaque settings for the proxy.
    #[serde(
        default,
        skip_serializing_if = "Map::is_empty",
        deserialize_with = "shape::null_is_default"
    )]
    pub config: Map<String, Value>,
    /// Services that the proxied instance calls.
    #[serde(
        default,
        skip_serializing_if = "Vec::is_empty",
        deserialize_with = "shape::null_is_default"
    )]
    pub upstreams: Vec<Upstream>,
    /// Default mesh gateway mode for the upstreams.
    #[serde(default)]
    pub mesh_gateway: MeshGatewayConfig,
    /// Paths that are served without mTLS.
    #[serde(default)]
    pub expose: Expose,
}

/// Mesh gateway configuration, which selects the gateways that carry traffic to other clusters.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct MeshGatewayConfig {
    #[serde(default, skip_serializing_if = "MeshGatewayMode::is_empty")]
    pub mode: MeshGatewayMode,
}

/// Paths that a proxy serves without mTLS.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Expose {
    /// Exposes the paths of all HTTP and gRPC checks.
    #[serde(default, skip_serializing_if = "shape::is_zero")]
    pub checks: bool,
    #[serde(
        default,
        skip_serializing_if = "Vec::is_empty",
        deserialize_with = "shape::null_is_default"
    )]
    pub paths: Vec<ExposePath>,
}

/// An HTTP path that a proxy serves without mTLS. See [`Expose`].
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ExposePath {
    /// Port on which the proxy listens.
    #[serde(default, skip_serializing_if = "shape::is_zero")]
    pub listener_port: u16,
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub path: Str,
    /// Port on which the local service serves the path.
    #[serde(default, skip_serializing_if = "shape::is_zero")]
    pub local_path_port: u16,
    /// Protocol of the exposed path: `http` or `http2`.
    #[serde(default, skip_serializing_if = "Protocol::is_empty")]
    pub protocol: Protocol,
}

/// A service that the proxied instance calls.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Upstream {
    /// Type of the destination: `service` or `prepared_query`.
    #[serde(default)]
    pub destination_type: Str,
    /// Namespace of the upstream service. Defaults to the namespace of the calling service.
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub destination_namespace: Str,
    /// Partition of the upstream service. Defaults to the partition of the calling service.
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub destination_partition: Str,
    /// The peer from which the upstream service is imported.
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub destination_peer: PeerName,
    #[serde(default)]
    pub destination_name: ServiceName,
    /// Name of one of the destination's `local_service_ports`, or empty for its default port.
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub destination_port: Str,
    #[serde(default)]
    pub datacenter: Str,
    /// Address on which the proxy listens for the local application.
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub local_bind_address: Str,
    #[serde(default, skip_serializing_if = "shape::is_zero")]
    pub local_bind_port: u16,
    /// Unix socket path, used instead of the address and port.
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub local_bind_socket_path: Str,
    /// File mode of the Unix socket.
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub local_bind_socket_mode: Str,
    /// Opaque settings for the proxy.
    #[serde(
        default,
        skip_serializing_if = "Map::is_empty",
        deserialize_with = "shape::null_is_default"
    )]
    pub config: Map<String, Value>,
    /// Mesh gateway mode for this upstream.
    #[serde(default)]
    pub mesh_gateway: MeshGatewayConfig,
    /// `true` if the upstream is defined only by config entries. Ignored in user input.
    #[serde(default, skip_serializing_if = "shape::is_zero")]
    pub centrally_configured: bool,
}

/// Service mesh settings of an instance.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Connect {
    /// `true` if the instance is Connect-native and handles mTLS itself.
    #[serde(default, skip_serializing_if = "shape::is_zero")]
    pub native: bool,
    /// Peering metadata. Present only on instances imported from a peer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer_meta: Option<PeerMeta>,
}

/// Connection details that a peer supplies for an imported instance, including the SNI to send and
/// the identities that the peer's gateway or instance may present.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PeerMeta {
    /// TLS server names to send. In practice the list has exactly one element.
    #[serde(
        rename = "SNI",
        default,
        skip_serializing_if = "Vec::is_empty",
        deserialize_with = "shape::null_is_default"
    )]
    pub sni: Vec<Str>,
    /// SPIFFE IDs that the remote end may present.
    #[serde(
        rename = "SpiffeID",
        default,
        skip_serializing_if = "Vec::is_empty",
        deserialize_with = "shape::null_is_default"
    )]
    pub spiffe_id: Vec<Str>,
    #[serde(default, skip_serializing_if = "Protocol::is_empty")]
    pub protocol: Protocol,
}
