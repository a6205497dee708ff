//! Where this cluster's servers accept peers, read from the catalog.

use std::net::{IpAddr, SocketAddr};

use model::{CheckServiceNode, Scope, tenancy::default_name};
use state::{ServiceQuery, Store};

use crate::ServerOptions;

/// Which ports of this cluster's servers peers are told.
pub(crate) fn peering_addresses(options: &ServerOptions) -> fn(&Store) -> Vec<String> {
    let plain = options.grpc_port.unwrap_or_default();
    let mut listeners = options.peering_listeners.iter();
    // A firewall may let only the plain port through, as guides say; it takes TLS too.
    match listeners.any(|listener| listener.port() == plain && !listener.ip().is_loopback()) {
        true => both_ports,
        false => first_port,
    }
}

/// The `host:port` of every server that serves gRPC: the node's `wan` address or else its plain
/// address, with the TLS port or else the plain one. IPv6 gets brackets, without which clients
/// refuse it. Sorted, without duplicates.
fn first_port(store: &Store) -> Vec<String> {
    addresses(store, |server| {
        address(server, "grpc_tls_port").or_else(|| address(server, "grpc_port"))
    })
}

/// The same, and behind them the addresses with the plain port.
fn both_ports(store: &Store) -> Vec<String> {
    let mut all = first_port(store);
    let plain = addresses(store, |server| address(server, "grpc_port"));
    all.extend(plain.into_iter().filter(|address| !all.contains(address)).collect::<Vec<_>>());
    all
}

fn addresses(store: &Store, of: fn(&CheckServiceNode) -> Option<String>) -> Vec<String> {
    let query = ServiceQuery {
        scope: Scope::default(),
        namespace: default_name(),
        name: "consul".into(),
        connect: false,
        tags: Vec::new(),
    };
    let servers = store.query(&query);
    let mut addresses: Vec<String> = servers.iter().filter_map(of).collect();
    addresses.sort();
    addresses.dedup();
    addresses
}

fn address(server: &CheckServiceNode, port: &str) -> Option<String> {
    let port = server.service.meta.get(port)?.parse::<u16>().ok().filter(|port| *port > 0)?;
    let host = server.node.tagged_addresses.get("wan").unwrap_or(&server.node.address);
    Some(match host.contains(':') {
        true => format!("[{host}]:{port}"),
        false => format!("{host}:{port}"),
    })
}

/// A warning if `addresses` lead nowhere from other machines: all of them are loopback addresses,
/// or this server's own is among them, but none of its listeners can be reached there.
pub(crate) fn unreachable_addresses(options: &ServerOptions, addresses: &[String]) -> Vec<String> {
    let is_loopback = |address: &String| {
        address.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_loopback())
    };
    // Not `client_addr`, which would open the HTTP API to the network too.
    let setting = if options.grpc_tls_port.is_some() { "grpc_tls" } else { "grpc" };
    if addresses.iter().all(is_loopback) {
        return vec![format!(
            "the token names {} only, which no other machine can reach: for clusters elsewhere, set bind_addr and addresses.{setting} to this machine's address, or name addresses that lead here with -server-external-addresses",
            addresses.join(", ")
        )];
    }
    let port = options.grpc_tls_port.or(options.grpc_port).unwrap_or_default();
    let listeners: Vec<&SocketAddr> =
        options.peering_listeners.iter().filter(|listener| listener.port() == port).collect();
    let own = SocketAddr::new(options.advertise_wan(), port);
    let named = addresses.contains(&own.to_string());
    if !named || listeners.iter().any(|listener| leads_to(listener.ip(), own.ip())) {
        return Vec::new();
    }
    let heard: Vec<String> = listeners.iter().map(ToString::to_string).collect();
    vec![format!(
        "the token names {own}, but this server listens for peers on {} only: set addresses.{setting}, or name addresses that lead here with -server-external-addresses",
        if heard.is_empty() { "no address".to_owned() } else { heard.join(", ") }
    )]
}

/// Whether somebody who dials `address` on this machine reaches this very server.
pub(crate) fn is_own(options: &ServerOptions, address: &str) -> bool {
    let Some((host, port)) = address.rsplit_once(':') else { return false };
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let (Ok(ip), Ok(port)) = (host.parse::<IpAddr>(), port.parse::<u16>()) else { return false };
    let is_here = ip.is_loopback() || [options.advertise, options.advertise_wan()].contains(&ip);
    options.peering_listeners.iter().any(|listener| {
        let covers = listener.ip() == ip || (listener.ip().is_unspecified() && is_here);
        covers && listener.port() == port && leads_to(listener.ip(), ip)
    })
}

/// Whether a socket that is bound to `listener` can be reached by dialing `dialed`. If neither is a
/// loopback address, the answer is yes, because something between them may translate addresses.
fn leads_to(listener: IpAddr, dialed: IpAddr) -> bool {
    match listener {
        _ if listener == dialed => true,
        any if any.is_unspecified() => true,
        _ => !listener.is_loopback() && !dialed.is_loopback(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_can_never_arrive_is_unreachable() {
        for (listener, dialed, leads) in [
            ("127.0.0.1", "127.0.0.1", true),
            ("127.0.0.1", "10.0.0.5", false),
            ("127.0.0.1", "127.0.0.2", false),
            ("10.0.0.5", "127.0.0.1", false),
            ("0.0.0.0", "10.0.0.5", true),
            ("0.0.0.0", "127.0.0.1", true),
            ("0.0.0.0", "2001:db8::1", true),
            ("::", "10.0.0.5", true),
            ("::", "2001:db8::1", true),
            ("::1", "2001:db8::1", false),
            ("10.0.0.5", "203.0.113.9", true),
        ] {
            let (from, to) = (listener.parse().unwrap(), dialed.parse().unwrap());
            assert_eq!(leads_to(from, to), leads, "{listener} {dialed}");
        }
    }
}
