//! The addresses at which peers reach this cluster's servers, read from the catalog.

use std::net::{IpAddr, SocketAddr};

use model::{CheckServiceNode, Scope, tenancy::default_name};
use state::{ServiceQuery, Store};

use super::gateways;
use crate::ServerOptions;

/// Returns the function that lists the addresses advertised to peers: those of the servers, or of
/// the mesh gateways in front of them.
pub(crate) fn peering_address_lister(options: &ServerOptions) -> fn(&Store) -> Vec<String> {
    let plaintext = options.grpc_port.unwrap_or_default();
    let mut listeners = options.peering_listeners.iter();
    // Also advertise the plaintext port if it is reachable from other machines. A firewall
    // configured from Consul's guides may allow only that port, and the port accepts TLS too.
    if listeners.any(|listener| listener.port() == plaintext && !listener.ip().is_loopback()) {
        |store| gateways::advertised_addresses(store).unwrap_or_else(|| all_port_addresses(store))
    } else {
        preferred_addresses
    }
}

/// Lists the advertised addresses without the servers' second port.
pub(super) fn preferred_addresses(store: &Store) -> Vec<String> {
    gateways::advertised_addresses(store).unwrap_or_else(|| preferred_port_addresses(store))
}

/// Returns `true` if a token would list a server's `ports.grpc`.
pub(super) fn advertises_grpc_port(options: &ServerOptions, store: &Store) -> bool {
    let plaintext = addresses(store, |server| server_address(server, "grpc_port"));
    peering_address_lister(options)(store).iter().any(|address| plaintext.contains(address))
}

/// Returns the sorted, deduplicated `host:port` of every gRPC server. Prefers the node's `wan`
/// address and the TLS port. IPv6 hosts get brackets, which clients require.
fn preferred_port_addresses(store: &Store) -> Vec<String> {
    addresses(store, |server| {
        server_address(server, "grpc_tls_port").or_else(|| server_address(server, "grpc_port"))
    })
}

/// Returns the preferred address of each server, followed by each server's address with the
/// plaintext gRPC port.
fn all_port_addresses(store: &Store) -> Vec<String> {
    let mut all = preferred_port_addresses(store);
    let plaintext = addresses(store, |server| server_address(server, "grpc_port"));
    all.extend(plaintext.into_iter().filter(|address| !all.contains(address)).collect::<Vec<_>>());
    all
}

fn addresses(
    store: &Store,
    format_address: fn(&CheckServiceNode) -> Option<String>,
) -> Vec<String> {
    let query = ServiceQuery {
        scope: Scope::default(),
        namespace: default_name(),
        name: "consul".into(),
        connect: false,
        tags: Vec::new(),
    };
    let servers = store.query(&query);
    let mut addresses: Vec<String> = servers.iter().filter_map(format_address).collect();
    addresses.sort();
    addresses.dedup();
    addresses
}

fn server_address(server: &CheckServiceNode, port: &str) -> Option<String> {
    let port = server.service.meta.get(port)?.parse::<u16>().ok().filter(|port| *port > 0)?;
    let host = server.node.tagged_addresses.get("wan").unwrap_or(&server.node.address);
    Some(if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") })
}

/// Returns a warning if `addresses` are unreachable from other machines: either all are loopback
/// addresses, or they lead to an address of this server that no listener serves.
pub(crate) fn reachability_warnings(
    options: &ServerOptions,
    store: &Store,
    addresses: &[String],
) -> Vec<String> {
    let warning = match gateways::advertised_addresses(store) {
        Some(_) => gateway_warning(options, addresses),
        None => server_warning(options, addresses),
    };
    warning.into_iter().collect()
}

/// Returns a warning if a token's `addresses` include one of this container's. Diagnosis omits it,
/// because such an address works for a peer on the same network.
pub(crate) fn container_warning(container: &[IpAddr], addresses: &[String]) -> Option<String> {
    let mut parsed = addresses.iter().filter_map(|address| address.parse::<SocketAddr>().ok());
    let address = parsed.find(|address| container.contains(&address.ip()))?;
    Some(format!(
        "the token contains {address}, an address on a container network, which other machines may not reach and a new container may not keep; publish port {} and pass the host's address with -server-external-addresses, or use the host's network",
        address.port()
    ))
}

fn server_warning(options: &ServerOptions, addresses: &[String]) -> Option<String> {
    // Do not suggest `client_addr`, which would also expose the HTTP API to the network.
    let setting = if options.grpc_tls_port.is_some() { "grpc_tls" } else { "grpc" };
    if are_loopback(addresses) {
        return Some(format!(
            "the token contains only {}, which no other machine can reach; to peer with remote clusters, set bind_addr and addresses.{setting} to this machine's address, or pass reachable addresses with -server-external-addresses",
            addresses.join(", ")
        ));
    }
    let port = options.grpc_tls_port.or(options.grpc_port).unwrap_or_default();
    let local_address = SocketAddr::new(options.advertise_wan(), port);
    let bound = listeners_unless_reachable(options, local_address)?;
    addresses.contains(&local_address.to_string()).then(|| format!(
        "the token contains {local_address}, but this server listens for peers only on {bound}; set addresses.{setting}, or pass reachable addresses with -server-external-addresses"
    ))
}

fn gateway_warning(options: &ServerOptions, addresses: &[String]) -> Option<String> {
    let Some(port) = options.grpc_tls_port else {
        return Some("the mesh gateways forward peers to ports.grpc_tls, which is disabled on this server; enable it".to_owned());
    };
    let local_address = SocketAddr::new(options.advertise, port);
    if let Some(bound) = listeners_unless_reachable(options, local_address) {
        return Some(format!(
            "the mesh gateways forward peers to {local_address}, but this server listens for them only on {bound}; set addresses.grpc_tls"
        ));
    }
    are_loopback(addresses).then(|| format!(
        "the token contains only {}, which no other machine can reach; to peer with remote clusters, register the mesh gateways with -wan-address",
        addresses.join(", ")
    ))
}

fn are_loopback(addresses: &[String]) -> bool {
    addresses.iter().all(|it| it.parse::<SocketAddr>().is_ok_and(|it| it.ip().is_loopback()))
}

/// Lists the peering listeners on the port of `dialed`, or returns `None` if it reaches one.
fn listeners_unless_reachable(options: &ServerOptions, dialed: SocketAddr) -> Option<String> {
    let listeners = || options.peering_listeners.iter().filter(|it| it.port() == dialed.port());
    if listeners().any(|listener| is_reachable_via(listener.ip(), dialed.ip())) {
        return None;
    }
    let bound: Vec<String> = listeners().map(ToString::to_string).collect();
    Some(if bound.is_empty() { "no address".to_owned() } else { bound.join(", ") })
}

/// Returns `true` if dialing `address` from this machine reaches this server.
pub(crate) fn is_local_address(options: &ServerOptions, address: &str) -> bool {
    let Some((host, port)) = address.rsplit_once(':') else { return false };
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let (Ok(ip), Ok(port)) = (host.parse::<IpAddr>(), port.parse::<u16>()) else { return false };
    let is_local_ip =
        ip.is_loopback() || [options.advertise, options.advertise_wan()].contains(&ip);
    options.peering_listeners.iter().any(|listener| {
        let covers = listener.ip() == ip || (listener.ip().is_unspecified() && is_local_ip);
        covers && listener.port() == port && is_reachable_via(listener.ip(), ip)
    })
}

/// Returns `true` if dialing `dialed` may reach a socket bound to `listener`. Any two non-loopback
/// addresses are assumed to be connected, because there may be NAT between them.
fn is_reachable_via(listener: IpAddr, dialed: IpAddr) -> bool {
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
    fn warns_only_of_a_containers_own_address() {
        let container = ["172.17.0.2".parse().unwrap(), "fd00::2".parse().unwrap()];
        let warning = |address: &str| container_warning(&container, &[address.to_owned()]);
        for address in ["172.17.0.2:8503", "[fd00::2]:8443"] {
            assert!(warning(address).unwrap().contains(address));
        }
        for address in ["172.17.0.20:8503", "east.example:8503"] {
            assert_eq!(warning(address), None);
        }
    }

    #[test]
    fn only_loopback_mismatch_is_unreachable() {
        for (listener, dialed, expected) in [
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
            assert_eq!(is_reachable_via(from, to), expected, "{listener} {dialed}");
        }
    }
}
