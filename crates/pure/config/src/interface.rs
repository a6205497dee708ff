//! Host network interfaces and selection of the advertise address.

use std::fmt;
use std::net::IpAddr;

use ipnet::IpNet;

use crate::network::{is_forwardable, is_private, is_special};

/// One address of a network interface. An interface has one entry per address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Interface {
    /// The interface's name, such as `eth0`.
    pub name: String,
    pub ip: IpAddr,
    /// Network prefix length, in bits.
    pub prefix: u8,
    pub flags: InterfaceFlags,
    /// `true` if the host's default route goes through this interface.
    pub has_default_route: bool,
}

/// Interface flags reported by the OS.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct InterfaceFlags {
    pub up: bool,
    pub loopback: bool,
    pub broadcast: bool,
    pub point_to_point: bool,
    pub multicast: bool,
}

impl Interface {
    pub(crate) fn network(&self) -> IpNet {
        IpNet::new(self.ip, self.prefix).unwrap_or_else(|_| self.ip.into())
    }

    /// Returns `true` if other hosts may be able to reach this address.
    fn is_reachable(&self) -> bool {
        let is_link_local = matches!(self.ip, IpAddr::V6(ip) if ip.is_unicast_link_local());
        self.flags.up && !self.flags.loopback && !is_link_local
    }
}

/// Formats as `10.0.0.5 (eth0)`.
impl fmt::Display for Interface {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.ip, self.name)
    }
}

/// Returns local addresses to suggest in place of `requested`, an address that this host does not
/// have. Only addresses of the same IP family are returned. Unreachable addresses, such as
/// loopback, are returned only if no address is reachable.
pub fn suggest_addresses(requested: IpAddr, interfaces: &[Interface]) -> Vec<IpAddr> {
    let same_family =
        || interfaces.iter().filter(|iface| iface.ip.is_ipv4() == requested.is_ipv4());
    let candidates: Vec<IpAddr> =
        same_family().filter(|iface| iface.is_reachable()).map(|iface| iface.ip).collect();
    if candidates.is_empty() { same_family().map(|iface| iface.ip).collect() } else { candidates }
}

/// The advertise address selected for an agent bound to a wildcard address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct AdvertiseSelection<'m> {
    pub(crate) chosen: &'m Interface,
    /// Other candidate addresses, reported in a warning.
    pub(crate) others: Vec<&'m Interface>,
}

/// Selects the address to advertise.
///
/// Prefers private IPv4 or public IPv6 addresses, then any other reachable address, then loopback.
/// Ties go to the interface with the default route, then to addresses that are not link-local.
pub(crate) fn select_advertise_addr(
    is_ipv4: bool,
    interfaces: &[Interface],
) -> Option<AdvertiseSelection<'_>> {
    let is_preferred = |iface: &&Interface| {
        if is_ipv4 { is_private(iface.ip) } else { !is_special(iface.ip) }
    };
    let family: Vec<&Interface> =
        interfaces.iter().filter(|iface| iface.ip.is_ipv4() == is_ipv4 && iface.flags.up).collect();
    let reachable = || family.iter().copied().filter(|iface| iface.is_reachable());
    let mut candidates: Vec<&Interface> = reachable().filter(is_preferred).collect();
    if candidates.is_empty() {
        candidates = reachable().collect();
    }
    if candidates.is_empty() {
        candidates = family.first().copied().into_iter().collect();
    }
    candidates.sort_by_key(|iface| (!iface.has_default_route, !is_forwardable(iface.ip)));
    let (chosen, others) = candidates.split_first()?;
    // Also list the default route's address as an alternative, because the chosen private address
    // may be on a container-only network.
    let default_route_addrs =
        reachable().filter(|iface| iface.has_default_route && !chosen.has_default_route);
    Some(AdvertiseSelection {
        chosen,
        others: others.iter().copied().chain(default_route_addrs).collect(),
    })
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Parses one interface per line, as in `eth0 10.0.0.5/24 default`. The name `lo` denotes
    /// loopback, `default` marks the default route, and `down` marks an inactive interface.
    pub(crate) fn parse_interfaces(text: &str) -> Vec<Interface> {
        let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
        let interface = |line: &str| {
            let words: Vec<&str> = line.split_whitespace().collect();
            let network = crate::network::parse(words[1]).unwrap();
            let loopback = words[0] == "lo";
            Interface {
                name: words[0].into(),
                ip: network.addr(),
                prefix: network.prefix_len(),
                flags: InterfaceFlags {
                    up: !words.contains(&"down"),
                    loopback,
                    broadcast: !loopback,
                    multicast: !loopback,
                    point_to_point: false,
                },
                has_default_route: words.contains(&"default"),
            }
        };
        lines.map(interface).collect()
    }

    fn select_from_interfaces(is_ipv4: bool, text: &str) -> Option<(String, usize)> {
        let interfaces = parse_interfaces(text);
        let candidates = select_advertise_addr(is_ipv4, &interfaces)?;
        Some((candidates.chosen.ip.to_string(), candidates.others.len()))
    }

    #[test]
    fn prefers_private_address_over_default_route() {
        let expected = |ip: &str, others| Some((ip.to_owned(), others));
        let lo = "lo 127.0.0.1/8\nlo ::1\n";
        let v4 = |text: &str| select_from_interfaces(true, &format!("{lo}{text}"));
        // The public address is still listed as an alternative, because the private address may be
        // on a container-only network.
        assert_eq!(v4("eth0 203.0.114.5/24 default\neth1 10.9.0.1/24"), expected("10.9.0.1", 1));
        assert_eq!(v4("eth1 10.9.0.1/24"), expected("10.9.0.1", 0));
        assert_eq!(v4("docker0 172.17.0.1/16\neth0 10.0.0.5/8 default"), expected("10.0.0.5", 1));
        assert_eq!(v4("a 169.254.1.1/16\nb 192.168.1.1/24"), expected("192.168.1.1", 1));
        assert_eq!(v4("eth0 10.0.0.5/8 default down\neth1 10.9.0.1/24"), expected("10.9.0.1", 0));
        // Without a private address, fall back to a public one, then to loopback.
        assert_eq!(v4("eth0 203.0.114.5/24 default"), expected("203.0.114.5", 0));
        assert_eq!(v4(""), expected("127.0.0.1", 0));
        assert_eq!(select_from_interfaces(true, "eth0 2a00::1/64"), None);
        let v6 = |text: &str| select_from_interfaces(false, &format!("{lo}{text}"));
        assert_eq!(v6("eth0 fe80::1/64 default\neth0 2a00::1/64 default"), expected("2a00::1", 0));
        assert_eq!(v6("eth0 fe80::1/64 default\neth0 fd00::1/64 default"), expected("fd00::1", 0));
    }

    #[test]
    fn suggests_local_addresses_for_unknown_address() {
        let suggest = |requested: &str, text: &str| {
            suggest_addresses(requested.parse().unwrap(), &parse_interfaces(text))
                .iter()
                .map(ToString::to_string)
                .collect::<Vec<_>>()
        };
        let text = "lo 127.0.0.1/8\neth0 10.9.0.1/24\neth1 10.8.0.1/24 down\neth0 fe80::1/64";
        assert_eq!(suggest("10.9.0.11", text), ["10.9.0.1"]);
        assert_eq!(suggest("10.9.0.11", "lo 127.0.0.1/8"), ["127.0.0.1"]);
        assert_eq!(suggest("2a00::1", text), ["fe80::1"]);
        assert_eq!(suggest("2a00::1", ""), [""; 0]);
    }
}
