//! Validation of proxy and gateway definitions.

use std::collections::BTreeSet;

use super::{ServiceDefinition, check_row::name_or_default};
use crate::{
    Protocol, ServiceKind,
    catalog::{ConnectProxy, Upstream, ports::name_problem, validate_mesh_ports},
    tenancy::DEFAULT,
};

/// Returns the validation errors of a `connect-proxy`.
pub(super) fn proxy_problems(service: &ServiceDefinition) -> Vec<String> {
    let mut problems = Vec::new();
    let mut report = |text: &str| problems.push(text.to_owned());
    match service.proxy.destination_service_name.trim() {
        "" => report("Proxy.DestinationServiceName must be non-empty for Connect proxy services"),
        "*" => {
            report("Proxy.DestinationServiceName must not be a wildcard for Connect proxy services")
        }
        _ => {}
    }
    if service.connect.native {
        report("A Proxy cannot also be Connect Native, only typical services");
    }
    problems.extend(upstream_problems(service));
    problems.extend(expose_problems(service));
    problems
}

/// Returns the reason why an instance of `kind` cannot have the `LocalServicePorts` of `proxy`.
pub fn mesh_ports_problem(kind: &ServiceKind, proxy: &ConnectProxy) -> Option<String> {
    let ports = &proxy.local_service_ports;
    if ports.is_empty() {
        return None;
    }
    if *kind != ServiceKind::ConnectProxy {
        return Some(
            "Proxy.LocalServicePorts is only for a connect-proxy; set it on the sidecar".into(),
        );
    }
    if !proxy.local_service_socket_path.is_empty() {
        return Some(
            "Proxy.LocalServicePorts cannot be combined with Proxy.LocalServiceSocketPath; remove \
             one of them"
                .into(),
        );
    }
    if let Err(error) = validate_mesh_ports(ports) {
        return Some(format!("Proxy.LocalServicePorts: {error}"));
    }
    let port = proxy.local_service_port;
    let default = ports.iter().find(|entry| entry.default)?.port;
    (port != 0 && port != default).then(|| {
        format!(
            "Proxy.LocalServicePort {port} differs from the default port in \
             Proxy.LocalServicePorts ({default}); omit LocalServicePort"
        )
    })
}

fn upstream_problems(service: &ServiceDefinition) -> Vec<String> {
    let partition = name_or_default(&service.partition);
    let mut targets = BTreeSet::new();
    let mut addresses = BTreeSet::new();
    let mut problems = Vec::new();
    // Merging central config adds upstreams that only carry settings, and have no listener.
    for upstream in service.proxy.upstreams.iter().filter(|it| !it.centrally_configured) {
        let target = describe_target(upstream);
        let address = bind_address(upstream);
        let problem = upstream_problem(upstream, &partition).or_else(|| {
            if !targets.insert(target.clone()) {
                return Some(format!("upstreams cannot contain duplicates of {target}"));
            }
            (!addresses.insert(address.clone())).then(|| {
                format!(
                    "upstreams cannot contain duplicates by local bind address and port or unix path; \
                     {address:?} is specified twice"
                )
            })
        });
        problems.extend(problem);
    }
    problems
}

fn upstream_problem(upstream: &Upstream, partition: &str) -> Option<String> {
    let Upstream { destination_type, destination_name, destination_peer, datacenter, .. } =
        upstream;
    let peered = !destination_peer.is_local();
    let destination = match &*upstream.destination_partition {
        "" if peered => partition,
        "" => DEFAULT,
        explicit => explicit,
    };
    let unix = !upstream.local_bind_socket_path.is_empty();
    let port = upstream.local_bind_port != 0;
    let text = if peered && destination != partition {
        "upstreams must target peers in the same partition as the service"
    } else if !peered && !datacenter.is_empty() && (destination != DEFAULT || partition != DEFAULT)
    {
        "upstreams cannot target another datacenter in non default partition"
    } else if !matches!(&**destination_type, "" | "service" | "prepared_query") {
        return Some(format!("unknown upstream destination type: {destination_type:?}"));
    } else if destination_name.is_empty() {
        "upstream destination name cannot be empty"
    } else if destination_name.is_wildcard() {
        "upstream destination name cannot be a wildcard"
    } else if peered && !datacenter.is_empty() {
        "upstream cannot specify both destination peer and datacenter"
    } else if !port && !unix {
        "upstream local bind port or local socket path must be defined and nonzero"
    } else if port && unix {
        "only one of upstream local bind port or local socket path can be defined and nonzero"
    } else {
        return destination_port_problem(upstream);
    };
    Some(text.to_owned())
}

fn destination_port_problem(upstream: &Upstream) -> Option<String> {
    if upstream.destination_port.is_empty() {
        return None;
    }
    let problem = if &*upstream.destination_type == "prepared_query" {
        "a prepared query has no named ports; remove DestinationPort, or call the service".into()
    } else {
        name_problem(&upstream.destination_port)?
    };
    Some(format!("upstream {:?}: {problem}", upstream.destination_name))
}

fn describe_target(upstream: &Upstream) -> String {
    let port = match &*upstream.destination_port {
        "" => String::new(),
        name => format!(", port={:?}", name.to_ascii_lowercase()),
    };
    format!(
        "[type={:?}, name={:?}, partition={:?}, namespace={:?}, peer={:?}, datacenter={:?}{port}]",
        upstream.destination_type,
        upstream.destination_name,
        upstream.destination_partition,
        upstream.destination_namespace,
        upstream.destination_peer,
        upstream.datacenter,
    )
}

fn bind_address(upstream: &Upstream) -> String {
    let port = upstream.local_bind_port;
    match &*upstream.local_bind_address {
        _ if !upstream.local_bind_socket_path.is_empty() => {
            upstream.local_bind_socket_path.to_string()
        }
        "" => format!("127.0.0.1:{port}"),
        v6 if v6.contains(':') => format!("[{v6}]:{port}"),
        address => format!("{address}:{port}"),
    }
}

fn expose_problems(service: &ServiceDefinition) -> Vec<String> {
    let mut ports = BTreeSet::new();
    let mut problems = Vec::new();
    for path in &service.proxy.expose.paths {
        if path.path.is_empty() {
            problems.push("expose.paths: empty path exposed".to_owned());
        }
        if !ports.insert(path.listener_port) {
            problems.push("expose.paths: duplicate listener ports exposed".to_owned());
        }
        if path.listener_port == 0 {
            problems.push("expose.paths: invalid listener port: 0".to_owned());
        }
        let protocol = path.protocol.folded();
        if !matches!(protocol, Protocol::Unset | Protocol::Http | Protocol::Http2) {
            problems.push(format!(
                "protocol '{protocol}' not supported for path: {}, must be in: [http http2]",
                path.path
            ));
        }
    }
    problems
}

/// Returns the validation errors of a gateway.
pub(super) fn gateway_problems(service: &ServiceDefinition) -> Vec<String> {
    let kind = &service.kind;
    let proxy = &service.proxy;
    let mut problems = Vec::new();
    if service.port == 0 && !matches!(kind, ServiceKind::IngressGateway | ServiceKind::ApiGateway) {
        problems.push(format!("Port must be non-zero for a {kind}"));
    }
    if service.connect.sidecar_service.is_some() {
        problems.push(format!("A {kind} cannot have a sidecar service defined"));
    }
    let forbidden = [
        ("DestinationServiceName", !proxy.destination_service_name.is_empty()),
        ("DestinationServiceID", !proxy.destination_service_id.is_empty()),
        ("LocalServiceAddress", !proxy.local_service_address.is_empty()),
        ("LocalServicePort", proxy.local_service_port != 0),
        ("LocalServiceSocketPath", !proxy.local_service_socket_path.is_empty()),
        ("Upstreams", proxy.upstreams.iter().any(|upstream| !upstream.centrally_configured)),
    ];
    for (name, _) in forbidden.iter().filter(|(_, explicit)| *explicit) {
        problems.push(format!("The Proxy.{name} configuration is invalid for a {kind}"));
    }
    problems
}
