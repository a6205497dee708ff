//! The agent's address, and the checks of its ports that precede any change.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, UdpSocket};
use std::time::Duration;

use config::{AgentConfig, Interface, ListenAddr};
use model::join::UDP_TEST_PREFIX;
use tokio::net::{TcpSocket, TcpStream};

use crate::host::Host;
use crate::input::describe_io_error;
use crate::report::Failure;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Prefixes of the interfaces that lead only to the host's own containers and virtual machines.
const LOCAL_BRIDGES: [&str; 6] = ["docker", "br-", "virbr", "cni", "podman", "lxdbr"];

/// Returns the addresses that other hosts may reach. IPv6 counts only on a host without IPv4.
fn candidates(interfaces: &[Interface]) -> Vec<&Interface> {
    let is_usable = |it: &&Interface| {
        let is_link_local = match it.ip {
            IpAddr::V4(ip) => ip.is_link_local(),
            IpAddr::V6(ip) => ip.is_unicast_link_local(),
        };
        let is_bridge = LOCAL_BRIDGES.iter().any(|prefix| it.name.starts_with(prefix));
        it.flags.up && !it.flags.loopback && !is_link_local && (it.has_default_route || !is_bridge)
    };
    let (v4, v6): (Vec<_>, Vec<_>) =
        interfaces.iter().filter(is_usable).partition(|it| it.ip.is_ipv4());
    if v4.is_empty() { v6 } else { v4 }
}

fn choices(interfaces: &[Interface]) -> String {
    let flags: Vec<_> = candidates(interfaces).iter().map(|it| format!("-bind {it}")).collect();
    if flags.is_empty() {
        return "-bind 127.0.0.1 (for a cluster of one host)".to_owned();
    }
    flags.join(" or ")
}

/// Parses `-bind`, which is an address of this host or the name of an interface.
pub(super) fn parse_bind(flag: &str, interfaces: &[Interface]) -> Result<Option<IpAddr>, Failure> {
    if flag.is_empty() {
        return Ok(None);
    }
    let is_local = |ip: &IpAddr| ip.is_loopback() || interfaces.iter().any(|it| it.ip == *ip);
    let named: Vec<_> = interfaces.iter().filter(|it| it.name == flag).cloned().collect();
    match flag.parse().ok().filter(is_local).or_else(|| only_address(&named).ok()) {
        Some(address) => Ok(Some(address)),
        None => Err(Failure::new(format!(
            "-bind {flag} does not name one address of this host; use {}",
            choices(interfaces)
        ))),
    }
}

/// Returns the host's address. Fails if it has several, because a wrong guess would end up in every
/// join token.
pub(super) fn only_address(interfaces: &[Interface]) -> Result<IpAddr, Failure> {
    let cause = match candidates(interfaces)[..] {
        [only] => return Ok(only.ip),
        [] => "This host has no network address; connect it to a network, or add",
        _ => "This host has several addresses; choose the one that the other hosts reach:",
    };
    Err(Failure::new(format!("{cause} {}", choices(interfaces))))
}

/// Returns the address from which this host reaches `server`. No packet is sent.
pub(super) fn source_address(server: SocketAddr) -> io::Result<IpAddr> {
    let any: IpAddr =
        if server.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0))?;
    socket.connect(server)?;
    Ok(socket.local_addr()?.ip())
}

/// Connects from the agent's address, which also shows that `target` has a route back to it.
pub(super) async fn connect(source: IpAddr, target: SocketAddr) -> io::Result<TcpStream> {
    let socket = if source.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.bind((source, 0).into())?;
    socket.set_nodelay(true)?;
    tokio::time::timeout(CONNECT_TIMEOUT, socket.connect(target)).await?
}

/// Fails unless at least one of `servers` accepts a connection on its gossip port. One suffices,
/// because the other servers may be down.
pub(super) async fn check_gossip(source: IpAddr, servers: &[String]) -> Result<(), Failure> {
    let mut result = Ok(());
    for server in servers.iter().filter_map(|server| server.parse::<SocketAddr>().ok()) {
        let Err(error) = connect(source, server).await else { return Ok(()) };
        result = Err(Failure::new(format!(
            "Cannot reach the gossip port at {server}: {}; allow TCP and UDP port {} between all \
             hosts in the firewall, and repeat the command",
            describe_io_error(&error),
            server.port()
        )));
    }
    result
}

/// Echoes the datagrams with which a server tests that UDP reaches this host's gossip port. Returns
/// only on an error.
pub(super) async fn echo_udp_tests(gossip: SocketAddr) -> io::Result<()> {
    let receiver = tokio::net::UdpSocket::bind(gossip).await?;
    // Echo from another port, so that the test also covers the way back. A stateful firewall that
    // blocks new packets would still pass a reply from the gossip port.
    let sender = tokio::net::UdpSocket::bind((gossip.ip(), 0)).await?;
    let mut buffer = [0; 64];
    loop {
        let (len, server) = receiver.recv_from(&mut buffer).await?;
        if let Some(packet) = buffer.get(..len).filter(|it| it.starts_with(UDP_TEST_PREFIX)) {
            // Ignore a failure to send: the server then misses the echo and reports that.
            let _ = sender.send_to(packet, server).await;
        }
    }
}

fn tcp_addresses(listeners: &[ListenAddr]) -> Vec<SocketAddr> {
    let tcp = |listener: &ListenAddr| match listener {
        ListenAddr::Tcp(address) => Some(*address),
        ListenAddr::Unix(_) => None,
    };
    listeners.iter().filter_map(tcp).collect()
}

/// Returns the address at which this command reaches the agent's HTTP API.
pub(super) fn http_address(config: &AgentConfig) -> Result<SocketAddr, Failure> {
    let local = |address: SocketAddr| match address.ip() {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => (Ipv4Addr::LOCALHOST, address.port()).into(),
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => (Ipv6Addr::LOCALHOST, address.port()).into(),
        _ => address,
    };
    let addresses = tcp_addresses(&config.listeners.http).into_iter().map(local);
    addresses.min_by_key(|address| !address.ip().is_loopback()).ok_or_else(|| {
        Failure::new(
            "The configuration has no TCP listener for HTTP, which this command needs; remove \
             ports.http and addresses.http from it",
        )
    })
}

/// Binds every port of the agent, and returns the TCP listeners.
pub(super) fn reserve_ports(
    config: &AgentConfig,
    host: &Host,
) -> Result<Vec<TcpListener>, Failure> {
    let AgentConfig { listeners, cluster, .. } = config;
    let ports = [
        ("http", tcp_addresses(&listeners.http), false),
        ("https", tcp_addresses(&listeners.https), false),
        ("grpc", tcp_addresses(&listeners.grpc), false),
        ("grpc_tls", tcp_addresses(&listeners.grpc_tls), false),
        ("dns", listeners.dns.clone(), true),
        ("serf_lan", vec![cluster.serf_lan_bind], true),
        ("server", Vec::from_iter(config.server.then_some(cluster.rpc_bind)), false),
    ];
    let mut reserved = Vec::new();
    for (name, addresses, has_udp) in ports {
        // Skip the IPv6 wildcard if the port has other addresses, because binding it would collide
        // with the IPv4 wildcard.
        let is_repeat = |it: &&SocketAddr| it.ip() == Ipv6Addr::UNSPECIFIED && addresses.len() > 1;
        for address in addresses.iter().filter(|it| !is_repeat(it)) {
            let udp = has_udp.then(|| UdpSocket::bind(address)).transpose();
            reserved.push(udp.and_then(|_| TcpListener::bind(address)).map_err(|error| {
                Failure::new(format!(
                    "The agent cannot listen on {address}: {error}; stop the agent or other \
                     program that uses the port, or set ports.{name} in a new file in {}",
                    host.config.path().display()
                ))
            })?);
        }
    }
    Ok(reserved)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn interfaces(rows: &[(&str, &str)]) -> Vec<Interface> {
        let interface = |&(name, ip): &(&str, &str)| Interface {
            name: name.to_owned(),
            ip: ip.parse().unwrap(),
            prefix: 24,
            flags: config::InterfaceFlags {
                up: true,
                loopback: name == "lo",
                ..Default::default()
            },
            has_default_route: false,
        };
        rows.iter().map(interface).collect()
    }

    #[test]
    fn ignores_addresses_that_other_hosts_cannot_reach() {
        let mut rows = vec![("lo", "127.0.0.1"), ("docker0", "172.17.0.1"), ("eth0", "fe80::1")];
        let failure = only_address(&interfaces(&rows)).unwrap_err().to_string();
        assert!(failure.contains("-bind 127.0.0.1"), "{failure}");
        for address in ["fd00::1", "10.0.0.1"] {
            rows.push(("eth0", address));
            assert_eq!(only_address(&interfaces(&rows)).unwrap().to_string(), address);
        }
    }

    #[test]
    fn bind_must_name_one_local_address() {
        let host = interfaces(&[("eth0", "10.0.0.1"), ("eth1", "10.1.0.1"), ("eth1", "10.1.0.2")]);
        for flag in ["eth0", "10.0.0.1"] {
            assert_eq!(parse_bind(flag, &host), Ok(Some([10, 0, 0, 1].into())));
        }
        for flag in ["eth1", "eth2", "0.0.0.0", "10.0.0.2", "10.0.0.1:8301"] {
            assert!(parse_bind(flag, &host).is_err(), "{flag}");
        }
    }
}
