//! A sidecar's public listener, and the clusters of its application.

use std::{collections::BTreeMap, time::Duration};

use model::{
    Str,
    catalog::ConnectProxy,
    config_entry::{Entries, UpstreamLimits},
    mesh::port::{MAX_PORTS, is_valid_name},
};

use super::{
    builder::Builder,
    names::{self, LOCAL_APP},
    opaque,
    protections::{UPGRADE_PROXY, unsupported},
    proxy_ref::LocalProxy,
};
use crate::{
    plan::{
        ChainMatch, Cluster, Direction, Discovery, FilterChain, Forwarding, Listener, Protocol,
        Route,
    },
    sidecar::{APPLICATION_TIMEOUT, ApplicationAddress, BindAddress, HANDSHAKE_TIMEOUT, HostPort},
};

const NAME: &str = "public_listener";

/// Adds the public listener, unless the sidecar has no port and so only makes calls.
pub(super) fn add(builder: &mut Builder<'_>, sidecar: &LocalProxy) {
    let proxy = &sidecar.service.proxy;
    let config = &proxy.config;
    let port = opaque::number(config, "bind_port").filter(|port| *port != 0);
    let port = port.unwrap_or(sidecar.service.port);
    if port == 0 {
        return;
    }
    if opaque::text(config, "envoy_local_cluster_json").is_some() {
        builder.warn("envoy_local_cluster_json has no effect: it is not supported".to_owned());
    }
    let max_connections = opaque::number(config, "max_inbound_connections").filter(|max| *max != 0);
    let limits = max_connections.map(|max: u32| UpstreamLimits {
        max_connections: Some(max.into()),
        ..UpstreamLimits::default()
    });
    let default = application(builder, proxy, proxy.local_service_port, protocol(proxy));
    builder.add_cluster(LOCAL_APP, Cluster { limits: limits.clone(), ..default });

    let service = builder.service();
    let closed = closed_reason(builder, proxy);
    let permissive = permissive_chain(builder, proxy).filter(|_| closed.is_none());
    let forwarding = |builder: &Builder<'_>, route_name: &Str, cluster: Str| match closed.clone() {
        Some(reason) => Forwarding::Closed { reason },
        None => forwarding(builder, proxy, route_name, cluster),
    };
    let mutual = FilterChain {
        matching: ChainMatch::Any,
        port: None,
        tls: Some(builder.inbound_tls(&service)),
        authorization: Some(builder.authorization(&service)),
        stat_prefix: NAME.into(),
        max_connections,
        max_rate: None,
        required_names: Vec::new(),
        forwarding: forwarding(builder, &NAME.into(), LOCAL_APP.into()),
    };

    // A port's chain is a copy, so that it has every protection of the default chain.
    let mut port_chains = Vec::new();
    for (name, number) in named_ports(builder, proxy) {
        let cluster = application(builder, proxy, number, protocol(proxy));
        let cluster = Cluster { limits: limits.clone(), ..cluster };
        let cluster = builder.add_cluster(&names::with_port(LOCAL_APP, &name), cluster);
        let stat_prefix = Str::from(names::with_port(NAME, &name));
        builder.count_port(&stat_prefix, &name);
        let forwarding = forwarding(builder, &stat_prefix, cluster);
        let port = Some(name);
        port_chains.push(FilterChain { port, stat_prefix, forwarding, ..mutual.clone() });
    }
    let address = bind_address(sidecar, port);
    builder.add_listener(Listener {
        name: names::listener(NAME, &address),
        address,
        direction: Direction::Inbound,
        filter_chains: std::iter::once(mutual).chain(port_chains).chain(permissive).collect(),
        handshake_timeout: handshake_timeout(proxy),
        balances_connections: opaque::text(config, "balance_inbound_connections").as_deref()
            == Some("exact_balance"),
    });
}

fn closed_reason(builder: &Builder<'_>, proxy: &ConnectProxy) -> Option<String> {
    if opaque::text(&proxy.config, "envoy_public_listener_json").is_some() {
        return Some(
            "envoy_public_listener_json may protect the service, and this version cannot apply \
             it; remove it from the proxy's config"
                .to_owned(),
        );
    }
    let ignores_ports = !builder.supports_named_ports && !proxy.local_service_ports.is_empty();
    ignores_ports.then(|| unsupported("named ports", UPGRADE_PROXY))
}

/// Returns the ports that get a filter chain, by their names in lowercase.
fn named_ports(builder: &Builder<'_>, proxy: &ConnectProxy) -> BTreeMap<Str, u16> {
    if !builder.supports_named_ports {
        return BTreeMap::new();
    }
    let listed = proxy.local_service_ports.iter().filter(|it| is_valid_name(&it.name));
    listed.take(MAX_PORTS).map(|it| (it.name.to_ascii_lowercase().into(), it.port)).collect()
}

pub(super) fn protocol(proxy: &ConnectProxy) -> Protocol {
    Protocol::from_name(&opaque::text(&proxy.config, "protocol").unwrap_or_default())
}

pub(super) fn handshake_timeout(proxy: &ConnectProxy) -> Duration {
    opaque::positive_millis(&proxy.config, "handshake_timeout_ms").unwrap_or(HANDSHAKE_TIMEOUT)
}

/// Returns the address of an inbound listener on `port`.
pub(super) fn bind_address(sidecar: &LocalProxy, port: u16) -> BindAddress {
    let service = &sidecar.service;
    let registered = Some(service.address.clone()).filter(|address| !address.is_empty());
    let address = opaque::text(&service.proxy.config, "bind_address").or(registered);
    BindAddress::Tcp(HostPort { address: address.unwrap_or_else(|| "0.0.0.0".into()), port })
}

/// Returns the cluster of the application's `port`, or of its Unix socket if it has one.
pub(super) fn application(
    builder: &Builder<'_>,
    proxy: &ConnectProxy,
    port: u16,
    protocol: Protocol,
) -> Cluster {
    let address = match (&*proxy.local_service_socket_path, &*proxy.local_service_address) {
        ("", "") => ApplicationAddress::Tcp(HostPort { address: "127.0.0.1".into(), port }),
        ("", address) => ApplicationAddress::Tcp(HostPort { address: address.into(), port }),
        (path, _) => ApplicationAddress::Unix(path.into()),
    };
    let description = format!("the application at {address}").into();
    let cluster = Cluster::new(description, Discovery::Application(address));
    let timeout = opaque::positive_millis(&proxy.config, "local_connect_timeout_ms")
        .or_else(|| builder.is_built_in_sidecar.then_some(APPLICATION_TIMEOUT));
    Cluster { protocol, connect_timeout: timeout.unwrap_or(cluster.connect_timeout), ..cluster }
}

fn forwarding(
    builder: &Builder<'_>,
    proxy: &ConnectProxy,
    route_name: &Str,
    cluster: Str,
) -> Forwarding {
    let route = Route {
        timeout: opaque::millis(&proxy.config, "local_request_timeout_ms"),
        idle_timeout: opaque::millis(&proxy.config, "local_idle_timeout_ms"),
        ..Route::to_cluster(cluster)
    };
    let mut forwarding = builder.forwarding(protocol(proxy), route_name, vec![route]);
    if let Forwarding::Http(http) = &mut forwarding {
        http.client_cert_header = builder.client_cert_header();
        http.normalization = builder.normalization();
    }
    forwarding
}

/// Returns the chain for connections that were sent to the application's own port, and so reach the
/// listener only by redirection. It opens only the default port.
fn permissive_chain(builder: &mut Builder<'_>, proxy: &ConnectProxy) -> Option<FilterChain> {
    let reader = builder.reader;
    let plan = &builder.plan;
    let own = reader.service_defaults(&plan.tenancy, &plan.service).map(|entry| &entry.proxy);
    let global = reader.proxy_defaults(&plan.tenancy.partition).map(|entry| &entry.proxy);
    let settings = own.into_iter().chain(global).find(|it| !it.mutual_tls_mode.is_empty())?;
    if !settings.is_permissive() {
        return None;
    }
    if !builder.is_transparent(proxy) || proxy.local_service_port == 0 {
        builder.warn(
            "MutualTLSMode=permissive has no effect: it requires Envoy, Mode=transparent and a \
             local_service_port"
                .to_owned(),
        );
        return None;
    }
    let port = Some(proxy.local_service_port);
    Some(FilterChain {
        matching: ChainMatch::Destination { addresses: Vec::new(), port },
        port: None,
        tls: None,
        authorization: None,
        stat_prefix: names::stat_prefix("permissive_", NAME),
        max_connections: None,
        max_rate: None,
        required_names: Vec::new(),
        forwarding: Forwarding::Tcp { cluster: Str::from(LOCAL_APP), idle_timeout: None },
    })
}
