//! Classifies the addresses of instances: loopback, link-local, or on another machine.

use std::net::IpAddr;

use model::{
    CheckServiceNode, Scope, Str, catalog::CONSUL_SERVICE_NAME, peering::StoredPeering,
    tenancy::DEFAULT,
};
use state::{ServiceQuery, Store};

/// Returns the cause and the remedy if a dial's `error` is `EADDRNOTAVAIL`, as glibc, musl or Envoy
/// words it. Such a dial has sent no packet.
pub(crate) fn no_local_port(error: &str) -> Option<[&'static str; 2]> {
    let text = error.to_ascii_lowercase().replace('_', " ");
    let phrases = ["assign requested address", "address not available"];
    phrases.iter().any(|it| text.contains(*it)).then_some([
        "its host has no free ephemeral port, or no address of that IP version",
        "On that host, widen net.ipv4.ip_local_port_range, or make the callers reuse connections.",
    ])
}

pub(crate) fn parse_ip(host: &str) -> Option<IpAddr> {
    host.trim_matches(['[', ']']).parse::<IpAddr>().ok().map(|ip| ip.to_canonical())
}

/// Returns `true` for a link-local address. No diagnosis dials one, because a peer or a service's
/// token can choose the address, and on a cloud machine that range holds the metadata service.
pub(crate) fn is_link_local(host: &str) -> bool {
    match parse_ip(host) {
        Some(IpAddr::V4(ip)) => ip.is_link_local(),
        Some(IpAddr::V6(ip)) => ip.is_unicast_link_local(),
        None => false,
    }
}

/// Returns `true` for a host that means the machine of the client that dials it.
pub(crate) fn is_loopback(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost")
        || parse_ip(host).is_some_and(|ip| ip.is_loopback() || ip.is_unspecified())
}

/// Returns `true` if the instance has no network address apart from its node's.
pub(crate) fn shares_node_address(instance: &CheckServiceNode) -> bool {
    let address = &instance.service.address;
    address.is_empty() || is_loopback(address) || *address == instance.node.address
}

/// The addresses of this cluster's servers.
#[derive(Clone, Debug)]
pub(crate) struct ServerMachines(Vec<Str>);

impl ServerMachines {
    pub(crate) fn read(store: &Store) -> Self {
        let servers = store.query(&ServiceQuery {
            scope: Scope::local(DEFAULT),
            namespace: DEFAULT.into(),
            name: CONSUL_SERVICE_NAME.into(),
            connect: false,
            tags: Vec::new(),
        });
        Self(servers.iter().map(|server| server.node.address.clone()).collect())
    }

    /// Returns `true` if `instance` has a loopback address but is not on a server's machine.
    ///
    /// The deployment then spans several machines, so a peer's callers may be on another machine
    /// than the instance, and would dial their own.
    pub(crate) fn is_stray_loopback(&self, instance: &CheckServiceNode) -> bool {
        has_loopback(instance) && self.is_elsewhere(&instance.node.address)
    }

    fn is_elsewhere(&self, host: &str) -> bool {
        !is_loopback(host) && self.0.iter().all(|it| **it != *host.trim_matches(['[', ']']))
    }

    /// Returns `true` if `instance` has a loopback address although the clusters span several
    /// machines, as shown by the instance's node or by the addresses of the peer's servers in
    /// `row`.
    pub(crate) fn is_misdirected(&self, instance: &CheckServiceNode, row: &StoredPeering) -> bool {
        let is_remote = |it: &Str| it.rsplit_once(':').is_some_and(|it| self.is_elsewhere(it.0));
        let servers = row.dial_addresses();
        let is_peer_remote = !servers.is_empty() && servers.iter().all(is_remote);
        self.is_stray_loopback(instance) || (is_peer_remote && has_loopback(instance))
    }
}

pub(crate) fn has_loopback(instance: &CheckServiceNode) -> bool {
    is_loopback(instance.dial_address(true).0)
}
