//! Computation of `ContentHash`, which clients use in `?hash=` blocking queries.

use std::collections::BTreeMap;

use super::{AgentProxy, AgentService, AgentUpstream};
use crate::{
    Str,
    catalog::{
        AccessLogs, Expose, ExposePath, MeshGatewayConfig, ServiceAddress, ServicePort,
        TransparentProxy, Weights,
    },
    struct_hash::{
        StructHash, hash_bool, hash_i64, hash_list, hash_map, hash_nil, hash_object, hash_str,
    },
};

/// Hashes every field except `ContentHash`, the tenancy and the datacenter.
pub fn content_hash(service: &AgentService) -> u64 {
    let connect = service.connect.map(|connect| hash_connect(connect.native));
    let fields = StructHash::named("AgentService")
        .field("Kind", hash_str(service.kind.as_str()))
        .field("ID", hash_str(&service.id))
        .field("Service", hash_str(&service.service))
        .field("Tags", hash_list(service.tags.iter().map(|tag| hash_str(tag))))
        .field("Meta", hash_map(service.meta.iter().map(|(key, value)| (&**key, hash_str(value)))))
        .field("Port", hash_i64(service.port.into()))
        .field("Address", hash_str(&service.address))
        .field("SocketPath", hash_str(&service.socket_path))
        .field("TaggedAddresses", hash_addresses(&service.tagged_addresses))
        .field("Weights", hash_weights(service.weights))
        .field("EnableTagOverride", hash_bool(service.enable_tag_override))
        .field("CreateIndex", hash_i64(0))
        .field("ModifyIndex", hash_i64(0))
        .field("ContentHash", hash_str(""))
        .field("Proxy", service.proxy.as_ref().map(hash_proxy).unwrap_or_else(hash_nil))
        .field("Connect", connect.unwrap_or_else(hash_nil))
        .field("PeerName", hash_str(""));
    // Named ports are hashed only if they are set, here and in the proxy, so that the hashes of
    // single-port services equal those of Consul 1.22.
    if service.ports.is_empty() {
        return fields.hash;
    }
    fields.field("Ports", hash_list(service.ports.iter().map(hash_named_port))).hash
}

fn hash_named_port(entry: &ServicePort) -> u64 {
    StructHash::named("ServicePort")
        .field("Name", hash_str(&entry.name))
        .field("Port", hash_i64(entry.port.into()))
        .field("Default", hash_bool(entry.default))
        .hash
}

fn hash_addresses(addresses: &BTreeMap<Str, ServiceAddress>) -> u64 {
    hash_map(addresses.iter().map(|(tag, address)| {
        let hash = StructHash::named("ServiceAddress")
            .field("Address", hash_str(&address.address))
            .field("Port", hash_i64(address.port.into()))
            .hash;
        (&**tag, hash)
    }))
}

fn hash_weights(weights: Weights) -> u64 {
    StructHash::named("AgentWeights")
        .field("Passing", hash_i64(weights.passing.into()))
        .field("Warning", hash_i64(weights.warning.into()))
        .hash
}

fn hash_connect(native: bool) -> u64 {
    StructHash::named("AgentServiceConnect")
        .field("Native", hash_bool(native))
        .field("SidecarService", hash_nil())
        .hash
}

fn hash_proxy(proxy: &AgentProxy) -> u64 {
    let fields = StructHash::named("AgentServiceConnectProxyConfig")
        .field("EnvoyExtensions", hash_list([]))
        .field("DestinationServiceName", hash_str(&proxy.destination_service_name))
        .field("DestinationServiceID", hash_str(&proxy.destination_service_id))
        .field("LocalServiceAddress", hash_str(&proxy.local_service_address))
        .field("LocalServicePort", hash_i64(proxy.local_service_port.into()))
        .field("LocalServiceSocketPath", hash_str(&proxy.local_service_socket_path))
        .field("Mode", hash_str(proxy.mode.as_str()))
        .field("TransparentProxy", hash_transparent_proxy(&proxy.transparent_proxy))
        .field("Config", hash_object(&proxy.config))
        .field("Upstreams", hash_list(proxy.upstreams.iter().map(hash_upstream)))
        .field("MeshGateway", hash_mesh_gateway(&proxy.mesh_gateway))
        .field("Expose", hash_expose(&proxy.expose))
        .field("AccessLogs", hash_access_logs(&proxy.access_logs));
    if proxy.local_service_ports.is_empty() {
        return fields.hash;
    }
    let ports = proxy.local_service_ports.iter().map(hash_named_port);
    fields.field("LocalServicePorts", hash_list(ports)).hash
}

/// Hashes transparent proxy settings. Default settings hash like a nil pointer in Go.
fn hash_transparent_proxy(settings: &TransparentProxy) -> u64 {
    if *settings == TransparentProxy::default() {
        return hash_nil();
    }
    StructHash::named("TransparentProxyConfig")
        .field("OutboundListenerPort", hash_i64(settings.outbound_listener_port.into()))
        .field("DialedDirectly", hash_bool(settings.dialed_directly))
        .hash
}

fn hash_access_logs(logs: &AccessLogs) -> u64 {
    if *logs == AccessLogs::default() {
        return hash_nil();
    }
    StructHash::named("AccessLogsConfig")
        .field("Enabled", hash_bool(logs.enabled))
        .field("DisableListenerLogs", hash_bool(logs.disable_listener_logs))
        .field("Type", hash_str(&logs.sink))
        .field("Path", hash_str(&logs.path))
        .field("JSONFormat", hash_str(&logs.json_format))
        .field("TextFormat", hash_str(&logs.text_format))
        .hash
}

fn hash_upstream(upstream: &AgentUpstream) -> u64 {
    let fields = StructHash::named("Upstream")
        .field("DestinationType", hash_str(&upstream.destination_type))
        .field("DestinationPartition", hash_str(&upstream.destination_partition))
        .field("DestinationNamespace", hash_str(&upstream.destination_namespace))
        .field("DestinationPeer", hash_str(&upstream.destination_peer))
        .field("DestinationName", hash_str(&upstream.destination_name))
        .field("Datacenter", hash_str(&upstream.datacenter))
        .field("LocalBindAddress", hash_str(&upstream.local_bind_address))
        .field("LocalBindPort", hash_i64(upstream.local_bind_port.into()))
        .field("LocalBindSocketPath", hash_str(&upstream.local_bind_socket_path))
        .field("LocalBindSocketMode", hash_str(&upstream.local_bind_socket_mode))
        .field("Config", hash_object(&upstream.config))
        .field("MeshGateway", hash_mesh_gateway(&upstream.mesh_gateway))
        .field("CentrallyConfigured", hash_bool(false));
    if upstream.destination_port.is_empty() {
        return fields.hash;
    }
    fields.field("DestinationPort", hash_str(&upstream.destination_port)).hash
}

fn hash_mesh_gateway(gateway: &MeshGatewayConfig) -> u64 {
    StructHash::named("MeshGatewayConfig").field("Mode", hash_str(gateway.mode.as_str())).hash
}

fn hash_expose(expose: &Expose) -> u64 {
    StructHash::named("ExposeConfig")
        .field("Checks", hash_bool(expose.checks))
        .field("Paths", hash_list(expose.paths.iter().map(hash_expose_path)))
        .hash
}

fn hash_expose_path(path: &ExposePath) -> u64 {
    StructHash::named("ExposePath")
        .field("ListenerPort", hash_i64(path.listener_port.into()))
        .field("Path", hash_str(&path.path))
        .field("LocalPathPort", hash_i64(path.local_path_port.into()))
        .field("Protocol", hash_str(path.protocol.as_str()))
        .field("ParsedFromCheck", hash_bool(false))
        .hash
}
