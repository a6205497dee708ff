//! Computes `ContentHash`, which clients pass back in `?hash=` blocking queries.

use std::collections::BTreeMap;

use super::{AgentProxy, AgentService, AgentUpstream};
use crate::{
    Str,
    catalog::{
        AccessLogs, Expose, ExposePath, MeshGatewayMode, ServiceAddress, ServicePort,
        TransparentProxy, Weights,
    },
    struct_hash::{StructHash, flag, list, map, nil, number, object, text},
};

/// Hashes every field except `ContentHash`, the tenancy and the datacenter.
pub fn content_hash(service: &AgentService) -> u64 {
    let connect = service.connect.map(|connect| native(connect.native));
    let fields = StructHash::named("AgentService")
        .field("Kind", text(&service.kind))
        .field("ID", text(&service.id))
        .field("Service", text(&service.service))
        .field("Tags", list(service.tags.iter().map(|tag| text(tag))))
        .field("Meta", map(service.meta.iter().map(|(key, value)| (&**key, text(value)))))
        .field("Port", number(service.port.into()))
        .field("Address", text(&service.address))
        .field("SocketPath", text(&service.socket_path))
        .field("TaggedAddresses", addresses(&service.tagged_addresses))
        .field("Weights", weights(service.weights))
        .field("EnableTagOverride", flag(service.enable_tag_override))
        .field("CreateIndex", number(0))
        .field("ModifyIndex", number(0))
        .field("ContentHash", text(""))
        .field("Proxy", service.proxy.as_ref().map(proxy).unwrap_or_else(nil))
        .field("Connect", connect.unwrap_or_else(nil))
        .field("PeerName", text(""));
    // Omitted when empty, so that the hashes of single-port services stay unchanged.
    if service.ports.is_empty() {
        return fields.hash;
    }
    fields.field("Ports", list(service.ports.iter().map(named_port))).hash
}

fn named_port(entry: &ServicePort) -> u64 {
    StructHash::named("ServicePort")
        .field("Name", text(&entry.name))
        .field("Port", number(entry.port.into()))
        .field("Default", flag(entry.default))
        .hash
}

fn addresses(addresses: &BTreeMap<Str, ServiceAddress>) -> u64 {
    map(addresses.iter().map(|(tag, address)| {
        let hash = StructHash::named("ServiceAddress")
            .field("Address", text(&address.address))
            .field("Port", number(address.port.into()))
            .hash;
        (&**tag, hash)
    }))
}

fn weights(weights: Weights) -> u64 {
    StructHash::named("AgentWeights")
        .field("Passing", number(weights.passing.into()))
        .field("Warning", number(weights.warning.into()))
        .hash
}

fn native(native: bool) -> u64 {
    StructHash::named("AgentServiceConnect")
        .field("Native", flag(native))
        .field("SidecarService", nil())
        .hash
}

fn proxy(proxy: &AgentProxy) -> u64 {
    StructHash::named("AgentServiceConnectProxyConfig")
        .field("EnvoyExtensions", list([]))
        .field("DestinationServiceName", text(&proxy.destination_service_name))
        .field("DestinationServiceID", text(&proxy.destination_service_id))
        .field("LocalServiceAddress", text(&proxy.local_service_address))
        .field("LocalServicePort", number(proxy.local_service_port.into()))
        .field("LocalServiceSocketPath", text(&proxy.local_service_socket_path))
        .field("Mode", text(&proxy.mode))
        .field("TransparentProxy", transparent_proxy(&proxy.transparent_proxy))
        .field("Config", object(&proxy.config))
        .field("Upstreams", list(proxy.upstreams.iter().map(upstream)))
        .field("MeshGateway", mesh_gateway(&proxy.mesh_gateway))
        .field("Expose", expose(&proxy.expose))
        .field("AccessLogs", access_logs(&proxy.access_logs))
        .hash
}

/// Hashes transparent proxy settings. The default value hashes as `nil`.
fn transparent_proxy(settings: &TransparentProxy) -> u64 {
    if *settings == TransparentProxy::default() {
        return nil();
    }
    StructHash::named("TransparentProxyConfig")
        .field("OutboundListenerPort", number(settings.outbound_listener_port.into()))
        .field("DialedDirectly", flag(settings.dialed_directly))
        .hash
}

fn access_logs(logs: &AccessLogs) -> u64 {
    if *logs == AccessLogs::default() {
        return nil();
    }
    StructHash::named("AccessLogsConfig")
        .field("Enabled", flag(logs.enabled))
        .field("DisableListenerLogs", flag(logs.disable_listener_logs))
        .field("Type", text(&logs.sink))
        .field("Path", text(&logs.path))
        .field("JSONFormat", text(&logs.json_format))
        .field("TextFormat", text(&logs.text_format))
        .hash
}

fn upstream(upstream: &AgentUpstream) -> u64 {
    StructHash::named("Upstream")
        .field("DestinationType", text(&upstream.destination_type))
        .field("DestinationPartition", text(&upstream.destination_partition))
        .field("DestinationNamespace", text(&upstream.destination_namespace))
        .field("DestinationPeer", text(&upstream.destination_peer))
        .field("DestinationName", text(&upstream.destination_name))
        .field("Datacenter", text(&upstream.datacenter))
        .field("LocalBindAddress", text(&upstream.local_bind_address))
        .field("LocalBindPort", number(upstream.local_bind_port.into()))
        .field("LocalBindSocketPath", text(&upstream.local_bind_socket_path))
        .field("LocalBindSocketMode", text(&upstream.local_bind_socket_mode))
        .field("Config", object(&upstream.config))
        .field("MeshGateway", mesh_gateway(&upstream.mesh_gateway))
        .field("CentrallyConfigured", flag(false))
        .hash
}

fn mesh_gateway(gateway: &MeshGatewayMode) -> u64 {
    StructHash::named("MeshGatewayConfig").field("Mode", text(&gateway.mode)).hash
}

fn expose(expose: &Expose) -> u64 {
    StructHash::named("ExposeConfig")
        .field("Checks", flag(expose.checks))
        .field("Paths", list(expose.paths.iter().map(expose_path)))
        .hash
}

fn expose_path(path: &ExposePath) -> u64 {
    StructHash::named("ExposePath")
        .field("ListenerPort", number(path.listener_port.into()))
        .field("Path", text(&path.path))
        .field("LocalPathPort", number(path.local_path_port.into()))
        .field("Protocol", text(&path.protocol))
        .field("ParsedFromCheck", flag(false))
        .hash
}
