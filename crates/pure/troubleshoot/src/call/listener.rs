//! The hop from the application to its proxy's listener. No proxy sees a call that fails here.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use mesh::{
    BindAddress,
    plan::{FilterChain, Forwarding, Listener, Protocol},
};

use crate::{
    address::{no_local_port, parse_ip},
    report::{Code, Finding},
};

/// The way in which a caller addresses the destination at a proxy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entrance {
    pub address: BindAddress,
    /// A value of the `Host` header that selects the destination. `None` if any does.
    pub host: Option<String>,
    pub uses_tls: bool,
    pub protocol: Protocol,
}

impl Entrance {
    /// Describes the entrance through `listener`. `domain` is the domain of a virtual host, and may
    /// have wildcards.
    pub(super) fn new(listener: &Listener, chain: &FilterChain, domain: &str) -> Self {
        Self {
            address: listener.address.clone(),
            host: (domain != "*").then(|| domain.trim_end_matches(":*").replace('*', "consul")),
            uses_tls: chain.tls.is_some(),
            protocol: match &chain.forwarding {
                Forwarding::Http(http) => http.protocol,
                Forwarding::Tcp { .. } | Forwarding::Closed { .. } => Protocol::Tcp,
            },
        }
    }

    /// Returns the address that the listener binds, unless it is a Unix socket or a host name.
    pub fn socket_address(&self) -> Option<SocketAddr> {
        let BindAddress::Tcp(bound) = &self.address else { return None };
        Some(SocketAddr::new(parse_ip(&bound.address)?, bound.port))
    }
}

/// Returns the address at which a socket that is bound to `bound` is reached from its own machine.
pub fn dial_address(bound: SocketAddr) -> SocketAddr {
    match bound.ip() {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => (Ipv4Addr::LOCALHOST, bound.port()).into(),
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => (Ipv6Addr::LOCALHOST, bound.port()).into(),
        _ => bound,
    }
}

/// Parses a line of Linux's `/proc/net/tcp` or `tcp6`. Returns `None` unless the socket listens.
pub fn parse_listening(line: &str) -> Option<SocketAddr> {
    let mut fields = line.split_whitespace();
    let (host, port) = fields.nth(1)?.split_once(':')?;
    fields.nth(1).filter(|state| *state == "0A")?;
    let mut bytes = Vec::new();
    for word in host.as_bytes().chunks(8) {
        bytes.extend(u32::from_str_radix(str::from_utf8(word).ok()?, 16).ok()?.to_ne_bytes());
    }
    let v4 = <[u8; 4]>::try_from(&bytes[..]).map(IpAddr::from);
    let ip = v4.or_else(|_| <[u8; 16]>::try_from(&bytes[..]).map(IpAddr::from)).ok()?;
    Some(SocketAddr::new(ip, u16::from_str_radix(port, 16).ok()?))
}

/// Reports that another program has the port of an upstream of a disconnected `proxy`. A proxy that
/// still runs also listens on its `public_port`.
pub fn taken(
    proxy: &str,
    bound: SocketAddr,
    public_port: u16,
    sockets: &[SocketAddr],
) -> Option<Finding> {
    let port = bound.port();
    let is_stopped = public_port != 0 && sockets.iter().all(|it| it.port() != public_port);
    let mut holders = sockets.iter().filter(|it| it.port() == port).map(SocketAddr::ip);
    let is_held =
        holders.any(|ip| ip == bound.ip() || ip.is_unspecified() || bound.ip().is_unspecified());
    (is_stopped && is_held).then(|| {
        let summary = format!("another program listens on {bound}, an upstream's port of {proxy}");
        Finding::new(Code::UpstreamPortTaken, summary).fix(format!(
            "Stop the program that `sudo ss -ltnp sport = :{port}` shows on that node."
        ))
    })
}

#[test]
fn port_is_taken_only_if_the_proxy_itself_has_stopped() {
    let [upstream, wildcard, other, public] =
        ["127.0.0.1:9100", "0.0.0.0:9100", "10.0.0.1:9100", "0.0.0.0:21000"]
            .map(|it| it.parse::<SocketAddr>().unwrap());
    let is_taken = |sockets: &[SocketAddr]| taken("web", upstream, 21000, sockets).is_some();
    assert!(is_taken(&[upstream]) && is_taken(&[wildcard]));
    assert!(!is_taken(&[other]) && !is_taken(&[upstream, public]));
}

pub fn unreachable(address: SocketAddr, reason: &str) -> Finding {
    if let Some([cause, remedy]) = no_local_port(reason) {
        let summary = format!("connections to the proxy at {address} fail: {cause}");
        return Finding::new(Code::UpstreamUnreachable, summary).fix(remedy);
    }
    let summary = format!("the proxy listens on {address}, but connections to it fail: {reason}");
    Finding::new(Code::UpstreamUnreachable, summary)
        .fix(format!("Remove the firewall rule on this node that blocks TCP to {address}."))
}

pub fn missing_socket(path: &str) -> Finding {
    Finding::new(Code::UpstreamNoSocket, format!("the upstream's socket {path} does not exist"))
}

/// Reports a listener that shares its address with another process through `SO_REUSEPORT`. A proxy
/// opens the same number of sockets for each listener, so if more `sockets` listen on `bound` than
/// on its `public_port`, the extra ones belong to another process.
pub fn shared(bound: SocketAddr, public_port: u16, sockets: &[SocketAddr]) -> Option<Finding> {
    let own = sockets.iter().filter(|it| it.port() == public_port).count();
    (own > 0 && sockets.iter().filter(|it| **it == bound).count() > own).then(|| {
        let summary =
            format!("another process also listens on {bound}, and gets some of the calls");
        Finding::new(Code::UpstreamSharedPort, summary).fix(format!(
            "Stop the other process that `sudo ss -ltnp sport = :{}` shows, or give the upstream \
             another local_bind_port.",
            bound.port()
        ))
    })
}
