//! Extends the listeners with a default address to IPv6, if callers are given an IPv6 address.
//!
//! IPv4 stays open, because checks dial 127.0.0.1. The built-in proxy accepts both families on
//! `::`. Envoy accepts only IPv6 there, and so gets a second listener.

use std::net::Ipv6Addr;

use super::{gateway, names, opaque, proxy_ref::LocalProxy};
use crate::{
    plan::{Direction, Listener, Plan, ProxyKind},
    sidecar::{BindAddress, HostPort},
};

pub(super) fn extend_listeners(plan: &mut Plan, proxy: &LocalProxy, is_built_in: bool) {
    let explicit = plan.listeners.iter().filter_map(|listener| match &listener.address {
        BindAddress::Tcp(tcp) if is_ipv6(&tcp.address) => Some(tcp.port),
        _ => None,
    });
    let explicit: Vec<u16> = explicit.collect();
    let mut added = Vec::new();
    for listener in &mut plan.listeners {
        let Some(tcp) = ipv6_address(plan.kind, listener, proxy) else { continue };
        if explicit.contains(&tcp.port) {
            continue;
        }
        let address = BindAddress::Tcp(tcp);
        let prefix = listener.name.trim_end_matches(&*names::listener("", &listener.address));
        let copy =
            Listener { name: names::listener(prefix, &address), address, ..listener.clone() };
        if is_built_in {
            *listener = copy;
        } else {
            added.push(copy);
        }
    }
    plan.listeners.extend(added);
}

fn ipv6_address(kind: ProxyKind, listener: &Listener, proxy: &LocalProxy) -> Option<HostPort> {
    let LocalProxy { node, service, .. } = proxy;
    let BindAddress::Tcp(bound) = &listener.address else { return None };
    let at = |address: &str| HostPort { address: address.into(), port: bound.port };
    let lan = if service.address.is_empty() { &node.address } else { &service.address };
    let config = &service.proxy.config;
    let (is_explicit, serves_peers) = match kind {
        ProxyKind::Sidecar if listener.direction == Direction::Outbound => {
            let transparent = names::listener(names::OUTBOUND_LISTENER, &listener.address);
            return (is_ipv6(lan) && listener.name == transparent).then(|| at("::1"));
        }
        ProxyKind::Sidecar => (
            opaque::text(config, "bind_address").is_some(),
            listener.filter_chains.iter().any(|chain| chain.authorization.is_some()),
        ),
        ProxyKind::IngressGateway | ProxyKind::ApiGateway => {
            (gateway::has_bind_addresses(config), false)
        }
        ProxyKind::MeshGateway | ProxyKind::TerminatingGateway => {
            (gateway::has_bind_addresses(config), true)
        }
    };
    let wan = service.tagged_addresses.get("wan").map(|wan| &wan.address);
    let wan = wan.or_else(|| node.tagged_addresses.get("wan")).filter(|_| serves_peers);
    let is_default = !is_explicit && service.address.is_empty() && &*bound.address == "0.0.0.0";
    (is_default && (is_ipv6(lan) || wan.is_some_and(|wan| is_ipv6(wan)))).then(|| at("::"))
}

fn is_ipv6(address: &str) -> bool {
    address.parse::<Ipv6Addr>().is_ok()
}
