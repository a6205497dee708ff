//! Complete catalog rows as protobuf messages. Unlike an export to a peer, this omits nothing.

use std::collections::BTreeMap;

use model::{
    CheckServiceNode, HealthCheck, Node, NodeService, Str,
    catalog::{ConnectProxy, Locality, MeshGatewayConfig, ServicePort, Upstream},
};
use serde_json::{Map, Value};
use syntax::duration::GoDuration;
use wire::{common, service as pb};
use xds::proto::json_struct;

/// Builds a message. The fields in brackets are copied as text from the same fields of `$row`.
macro_rules! message {
    ($type:ident, $row:expr, [$($text:ident),*] $(, $field:ident: $value:expr)* $(,)?) => {
        pb::$type { $($text: $row.$text.to_string(),)* $($field: $value,)* }
    };
}

pub(super) fn instance(row: &CheckServiceNode) -> pb::CheckServiceNode {
    pb::CheckServiceNode {
        node: Some(node(&row.node)),
        service: Some(service(&row.service)),
        checks: row.checks.iter().map(|row| check(row)).collect(),
    }
}

fn node(row: &Node) -> pb::Node {
    message! { Node, row, [id, node, address, datacenter, peer_name],
        partition: String::new(),
        tagged_addresses: string_map(&row.tagged_addresses),
        meta: string_map(&row.meta),
        locality: row.locality.as_ref().map(locality),
        raft_index: Some(raft_index(row.create_index, row.modify_index)),
    }
}

pub(super) fn service(row: &NodeService) -> pb::NodeService {
    let tagged_addresses = row.tagged_addresses.iter().map(|(tag, tagged)| {
        (tag.to_string(), message! { ServiceAddress, tagged, [address], port: tagged.port.into() })
    });
    let peer_meta = row.connect.peer_meta.as_ref().map(|meta| {
        message! { PeeringServiceMeta, meta, [protocol],
            sni: strings(&meta.sni),
            spiffe_id: strings(&meta.spiffe_id),
        }
    });
    let connect =
        pb::ServiceConnect { native: row.connect.native, sidecar_service: None, peer_meta };
    let weights =
        pb::Weights { passing: row.weights.passing.into(), warning: row.weights.warning.into() };
    message! { NodeService, row, [kind, id, service, address, socket_path, peer_name],
        tags: strings(&row.tags),
        meta: string_map(&row.meta),
        port: row.port.into(),
        ports: row.ports.iter().map(named_port).collect(),
        legacy_ports: Vec::new(),
        weights: Some(weights),
        enable_tag_override: row.enable_tag_override,
        tagged_addresses: tagged_addresses.collect(),
        proxy: Some(proxy(&row.proxy)),
        connect: Some(connect),
        locally_registered_as_sidecar: false,
        locality: row.locality.as_ref().map(locality),
        enterprise_meta: Some(common::EnterpriseMeta::default()),
        raft_index: Some(raft_index(row.create_index, row.modify_index)),
    }
}

fn named_port(entry: &ServicePort) -> pb::ServicePort {
    message! { ServicePort, entry, [name], port: entry.port.into(), default: entry.default }
}

fn proxy(row: &ConnectProxy) -> pb::ConnectProxyConfig {
    let paths = row.expose.paths.iter().map(|path| {
        message! { ExposePath, path, [path, protocol],
            listener_port: path.listener_port.into(),
            local_path_port: path.local_path_port.into(),
            parsed_from_check: false,
        }
    });
    let extensions = row.envoy_extensions.iter().map(|extension| common::EnvoyExtension {
        name: extension.name.to_string(),
        required: extension.required,
        arguments: extension.arguments.as_ref().map(json_struct),
        consul_version: extension.consul_version.to_string(),
        envoy_version: extension.envoy_version.to_string(),
    });
    let logs = &row.access_logs;
    message! { ConnectProxyConfig, row,
        [
            destination_service_name, destination_service_id, local_service_address,
            local_service_socket_path, mode
        ],
        local_service_port: row.local_service_port.into(),
        local_service_ports: row.local_service_ports.iter().map(named_port).collect(),
        config: (!row.config.is_empty()).then(|| json_struct(&row.config)),
        upstreams: row.upstreams.iter().map(upstream).collect(),
        mesh_gateway: Some(mesh_gateway(&row.mesh_gateway)),
        expose: Some(pb::ExposeConfig { checks: row.expose.checks, paths: paths.collect() }),
        transparent_proxy: Some(pb::TransparentProxyConfig {
            outbound_listener_port: row.transparent_proxy.outbound_listener_port.into(),
            dialed_directly: row.transparent_proxy.dialed_directly,
        }),
        envoy_extensions: extensions.collect(),
        access_logs: Some(message! { AccessLogsConfig, logs, [path, json_format, text_format],
            enabled: logs.enabled,
            disable_listener_logs: logs.disable_listener_logs,
            r#type: logs.sink.to_string(),
        }),
    }
}

fn upstream(row: &Upstream) -> pb::Upstream {
    message! { Upstream, row,
        [
            destination_type, destination_namespace, destination_partition, destination_peer,
            destination_name, destination_port, datacenter, local_bind_address,
            local_bind_socket_path, local_bind_socket_mode
        ],
        local_bind_port: row.local_bind_port.into(),
        config: (!row.config.is_empty()).then(|| json_struct(&row.config)),
        mesh_gateway: Some(mesh_gateway(&row.mesh_gateway)),
        centrally_configured: row.centrally_configured,
    }
}

fn check(row: &HealthCheck) -> pb::HealthCheck {
    message! { HealthCheck, row,
        [
            node, check_id, name, status, notes, output, service_id, service_name, interval,
            timeout, peer_name
        ],
        r#type: row.kind.to_string(),
        service_tags: strings(&row.service_tags),
        exposed_port: row.exposed_port.into(),
        definition: Some(definition(&row.definition)),
        enterprise_meta: Some(common::EnterpriseMeta::default()),
        raft_index: Some(raft_index(row.create_index, row.modify_index)),
    }
}

fn definition(fields: &Map<String, Value>) -> pb::HealthCheckDefinition {
    let text = |name: &str| fields.get(name).and_then(Value::as_str).unwrap_or_default().to_owned();
    let flag = |name: &str| fields.get(name) == Some(&Value::Bool(true));
    let duration = |name: &str| text(name).parse::<GoDuration>().ok()?.to_std()?.try_into().ok();
    let texts = |list: &Value| -> Vec<String> {
        list.as_array().into_iter().flatten().filter_map(Value::as_str).map(Into::into).collect()
    };
    let headers = fields.get("Header").and_then(Value::as_object).into_iter().flatten();
    let headers = headers.map(|(name, all)| (name.clone(), pb::HeaderValue { value: texts(all) }));
    pb::HealthCheckDefinition {
        http: text("HTTP"),
        header: headers.collect(),
        method: text("Method"),
        body: text("Body"),
        disable_redirects: flag("DisableRedirects"),
        tls_server_name: text("TLSServerName"),
        tls_skip_verify: flag("TLSSkipVerify"),
        tcp: text("TCP"),
        tcp_use_tls: flag("TCPUseTLS"),
        udp: text("UDP"),
        grpc: text("GRPC"),
        grpc_use_tls: flag("GRPCUseTLS"),
        h2ping: text("H2PING"),
        h2_ping_use_tls: flag("H2PingUseTLS"),
        os_service: text("OSService"),
        script_args: fields.get("ScriptArgs").map(texts).unwrap_or_default(),
        docker_container_id: text("DockerContainerID"),
        shell: text("Shell"),
        alias_node: text("AliasNode"),
        alias_service: text("AliasService"),
        session_name: text("SessionName"),
        interval: duration("Interval"),
        timeout: duration("Timeout"),
        ttl: duration("TTL"),
        deregister_critical_service_after: duration("DeregisterCriticalServiceAfter"),
        output_max_size: 0,
    }
}

fn mesh_gateway(row: &MeshGatewayConfig) -> pb::MeshGatewayConfig {
    message! { MeshGatewayConfig, row, [mode] }
}

fn locality(row: &Locality) -> common::Locality {
    common::Locality { region: row.region.to_string(), zone: row.zone.to_string() }
}

const fn raft_index(create_index: u64, modify_index: u64) -> common::RaftIndex {
    common::RaftIndex { create_index, modify_index }
}

fn strings(list: &[Str]) -> Vec<String> {
    list.iter().map(ToString::to_string).collect()
}

fn string_map(map: &BTreeMap<Str, Str>) -> BTreeMap<String, String> {
    map.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect()
}
