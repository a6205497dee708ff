//! Network interface discovery, for address templates and default address selection.

use std::{collections::BTreeSet, fs, net::IpAddr};

use config::{Interface, InterfaceFlags};
use nix::{ifaddrs, net::if_::InterfaceFlags as Flags, sys::socket::SockaddrStorage};

/// Returns all interface addresses in interface order, or none if the OS query fails.
pub fn list_interfaces() -> Vec<Interface> {
    let Ok(rows) = ifaddrs::getifaddrs() else { return Vec::new() };
    let routed = default_route_interfaces(
        &read_or_empty("/proc/net/route"),
        &read_or_empty("/proc/net/ipv6_route"),
    );
    let mut names = Vec::new();
    let mut found = Vec::new();
    for row in rows {
        // Strip the alias suffix: an interface's additional address may be listed under a name such
        // as `eth0:1`.
        let name = row.interface_name.split(':').next().unwrap_or_default().to_owned();
        // The OS lists link-layer entries first, ordered by interface index, so the order of first
        // appearance is the interface order.
        let order = names.iter().position(|seen| *seen == name).unwrap_or_else(|| {
            names.push(name.clone());
            names.len() - 1
        });
        let Some(ip) = row.address.as_ref().and_then(to_ip) else { continue };
        let interface = Interface {
            prefix: row
                .netmask
                .as_ref()
                .and_then(to_ip)
                .map_or_else(|| host_prefix_len(ip), prefix_len),
            ip,
            flags: InterfaceFlags {
                up: row.flags.contains(Flags::IFF_UP),
                loopback: row.flags.contains(Flags::IFF_LOOPBACK),
                broadcast: row.flags.contains(Flags::IFF_BROADCAST),
                point_to_point: row.flags.contains(Flags::IFF_POINTOPOINT),
                multicast: row.flags.contains(Flags::IFF_MULTICAST),
            },
            has_default_route: routed.contains(&name),
            name,
        };
        found.push((order, interface));
    }
    found.sort_by_key(|(order, interface)| (*order, interface.ip.is_ipv6()));
    found.into_iter().map(|(_, interface)| interface).collect()
}

/// Returns the IP addresses of this machine's interfaces.
pub(crate) fn machine_addresses() -> Vec<IpAddr> {
    list_interfaces().into_iter().map(|interface| interface.ip).collect()
}

fn read_or_empty(path: &str) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

fn to_ip(address: &SockaddrStorage) -> Option<IpAddr> {
    match (address.as_sockaddr_in(), address.as_sockaddr_in6()) {
        (Some(v4), _) => Some(v4.ip().into()),
        (_, Some(v6)) => Some(v6.ip().into()),
        _ => None,
    }
}

fn prefix_len(mask: IpAddr) -> u8 {
    let prefix_len = match mask {
        IpAddr::V4(mask) => mask.to_bits().leading_ones(),
        IpAddr::V6(mask) => mask.to_bits().leading_ones(),
    };
    u8::try_from(prefix_len).unwrap_or_default()
}

fn host_prefix_len(ip: IpAddr) -> u8 {
    if ip.is_ipv4() { 32 } else { 128 }
}

/// Returns the interfaces with the lowest-metric IPv4 default route, falling back to IPv6. The
/// arguments are the kernel's routing tables.
fn default_route_interfaces(ipv4: &str, ipv6: &str) -> BTreeSet<String> {
    const UP: u32 = 1;
    const REJECT: u32 = 0x200;
    let number = |text: &str| u32::from_str_radix(text, 16).ok();
    let is_used = |flags: &str| number(flags).is_some_and(|flags| flags & (UP | REJECT) == UP);
    let all_zero = |text: &str| text.bytes().all(|byte| byte == b'0');
    // The columns are: interface, destination, gateway, flags, two counters, metric, mask, and
    // others.
    let ipv4_routes = ipv4.lines().filter_map(|line| {
        let columns: Vec<&str> = line.split_whitespace().collect();
        let [name, destination, _, flags, _, _, metric, mask, ..] = columns.as_slice() else {
            return None;
        };
        let is_default = all_zero(destination) && all_zero(mask) && is_used(flags);
        is_default.then_some((metric.parse::<u32>().ok()?, *name))
    });
    // The columns are: destination, destination prefix length, source, source prefix length, next
    // hop, metric, two counters, flags, interface.
    let ipv6_routes = ipv6.lines().filter_map(|line| {
        let columns: Vec<&str> = line.split_whitespace().collect();
        let [destination, prefix, .., metric, _, _, flags, name] = columns.as_slice() else {
            return None;
        };
        let is_default =
            all_zero(destination) && all_zero(prefix) && is_used(flags) && *name != "lo";
        is_default.then_some((number(metric)?, *name))
    });
    let best = |routes: Vec<(u32, &str)>| {
        let min_metric = routes.iter().map(|(metric, _)| *metric).min();
        let best = routes.into_iter().filter(|(metric, _)| Some(*metric) == min_metric);
        best.map(|(_, name)| name.to_owned()).collect::<BTreeSet<String>>()
    };
    let found = best(ipv4_routes.collect());
    if found.is_empty() { best(ipv6_routes.collect()) } else { found }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    #[test]
    fn finds_loopback_interface() {
        let loopback = list_interfaces()
            .into_iter()
            .find(|interface| interface.ip == Ipv4Addr::LOCALHOST)
            .unwrap();
        assert!(loopback.flags.loopback && loopback.flags.up);
        assert_eq!(loopback.prefix, 8);
    }

    #[test]
    fn lowest_metric_default_route_wins() {
        const IPV4_HEADER: &str =
            "Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT\n";
        const IPV6_ROUTES: &str = "00000000000000000000000000000000 00 00000000000000000000000000000000 00 fe800000000000000000000000000001 00000400 00000001 00000000 00000003     eth2\n\
            00000000000000000000000000000000 00 00000000000000000000000000000000 00 00000000000000000000000000000000 ffffffff 00000001 00000000 00200200       lo\n";
        let line = |name: &str, destination: &str, metric: u32, mask: &str| {
            format!("{name}\t{destination}\t0100000A\t0003\t0\t0\t{metric}\t{mask}\t0\t0\t0\n")
        };
        let names = |v4: &str, v6: &str| Vec::from_iter(default_route_interfaces(v4, v6));
        let wlan = line("wlan0", "00000000", 600, "00000000");
        let eth = line("eth0", "00000000", 100, "00000000");
        let near = line("eth1", "0000000A", 0, "00FFFFFF");
        assert_eq!(names(&format!("{IPV4_HEADER}{wlan}{eth}{near}"), IPV6_ROUTES), ["eth0"]);
        assert_eq!(names(&format!("{IPV4_HEADER}{near}"), IPV6_ROUTES), ["eth2"]);
        assert_eq!(names("", ""), [""; 0]);
    }
}
