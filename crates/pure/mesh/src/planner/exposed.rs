//! Listeners that serve single HTTP paths of the application without mutual TLS.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use model::catalog::ExposePath;

use super::{
    builder::Builder,
    names::{self, LOCAL_APP},
    proxy_ref::LocalProxy,
    public_listener::{application, bind_address, handshake_timeout},
};
use crate::plan::{
    ChainMatch, Direction, FilterChain, Forwarding, Http, Listener, Protocol, Route,
};

pub(super) fn add(builder: &mut Builder<'_>, sidecar: &LocalProxy) {
    let expose = &sidecar.service.proxy.expose;
    for path in &expose.paths {
        add_path(builder, sidecar, path, ChainMatch::Any);
    }
    for check in sidecar.exposed_checks.iter().filter(|_| expose.checks) {
        add_path(builder, sidecar, check, from_agent(&sidecar.node.address));
    }
}

/// Matches the addresses from which the local agent runs its checks.
fn from_agent(advertised: &str) -> ChainMatch {
    let mut sources = vec![(Ipv4Addr::LOCALHOST.into(), 8), (Ipv6Addr::LOCALHOST.into(), 128)];
    // Envoy rejects a chain that lists a range twice.
    let advertised = advertised.parse().ok().filter(|address: &IpAddr| !address.is_loopback());
    sources.extend(advertised.map(|address| (address, if address.is_ipv4() { 32 } else { 128 })));
    ChainMatch::Source(sources)
}

fn add_path(
    builder: &mut Builder<'_>,
    sidecar: &LocalProxy,
    exposed: &ExposePath,
    matching: ChainMatch,
) {
    let &ExposePath { listener_port, local_path_port, ref path, ref protocol } = exposed;
    let proxy = &sidecar.service.proxy;
    // An empty path would match every request.
    if listener_port == 0 || !path.starts_with('/') {
        return builder.warn(format!(
            "exposed path {path:?} is ignored: it needs a leading slash and a ListenerPort"
        ));
    }
    let is_http2 = Protocol::from(protocol) == Protocol::Http2;
    let protocol = if is_http2 { Protocol::Http2 } else { Protocol::Http };
    let is_local_app = local_path_port == proxy.local_service_port
        && builder.plan.clusters.get(LOCAL_APP).is_some_and(|cluster| {
            is_http2 == matches!(cluster.protocol, Protocol::Http2 | Protocol::Grpc)
        });
    let cluster = if is_local_app {
        LOCAL_APP.into()
    } else {
        let cluster = application(builder, proxy, local_path_port, protocol);
        builder.add_cluster(&format!("exposed_cluster_{local_path_port}"), cluster)
    };
    let mut route = Route::to_cluster(cluster);
    route.matching.path_exact = path.clone();
    let letters = path.replace(|letter: char| !letter.is_ascii_alphanumeric(), "");
    let name = names::stat_prefix("exposed_path_filter_", &format!("{letters}_{listener_port}"));
    let http = Http::new(protocol, name.clone(), name.clone(), vec![route]);
    let chain = FilterChain {
        matching,
        port: None,
        tls: None,
        authorization: None,
        stat_prefix: name,
        max_connections: None,
        max_rate: None,
        required_names: Vec::new(),
        forwarding: Forwarding::Http(Box::new(http)),
    };
    let address = bind_address(sidecar, listener_port);
    builder.add_listener(Listener {
        name: names::listener(&format!("exposed_path_{letters}"), &address),
        address,
        direction: Direction::Inbound,
        filter_chains: vec![chain],
        handshake_timeout: handshake_timeout(proxy),
        balances_connections: false,
    });
}
