//! IP networks in CIDR notation, such as `10.0.0.0/8`.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::IpNet;

/// The special-purpose registry of RFC 6890.
const SPECIAL_PURPOSE: &[IpNet] = &[
    v4([0, 0, 0, 0], 8),
    v4([10, 0, 0, 0], 8),
    v4([100, 64, 0, 0], 10),
    v4([127, 0, 0, 0], 8),
    v4([169, 254, 0, 0], 16),
    v4([172, 16, 0, 0], 12),
    v4([192, 0, 0, 0], 24),
    v4([192, 0, 2, 0], 24),
    v4([192, 88, 99, 0], 24),
    v4([192, 168, 0, 0], 16),
    v4([198, 18, 0, 0], 15),
    v4([198, 51, 100, 0], 24),
    v4([203, 0, 113, 0], 24),
    v4([240, 0, 0, 0], 4),
    v6([0; 8], 127),
    v6([0x64, 0xff9b, 0, 0, 0, 0, 0, 0], 96),
    v6([0x100, 0, 0, 0, 0, 0, 0, 0], 64),
    v6([0x2001, 0, 0, 0, 0, 0, 0, 0], 16),
    v6([0x2002, 0, 0, 0, 0, 0, 0, 0], 16),
    v6([0xfc00, 0, 0, 0, 0, 0, 0, 0], 7),
    v6([0xfe80, 0, 0, 0, 0, 0, 0, 0], 10),
];

/// The subset of [`SPECIAL_PURPOSE`] that routers do not forward.
const NON_FORWARDABLE: &[IpNet] = &[
    v4([0, 0, 0, 0], 8),
    v4([127, 0, 0, 0], 8),
    v4([169, 254, 0, 0], 16),
    v4([192, 0, 0, 0], 24),
    v4([192, 0, 2, 0], 24),
    v4([198, 51, 100, 0], 24),
    v4([203, 0, 113, 0], 24),
    v4([240, 0, 0, 0], 4),
    v6([0; 8], 127),
    v6([0x2001, 0xdb8, 0, 0, 0, 0, 0, 0], 32),
    v6([0x2001, 0x10, 0, 0, 0, 0, 0, 0], 28),
    v6([0xfe80, 0, 0, 0, 0, 0, 0, 0], 10),
];

/// IPv4 ranges preferred for the advertise address: private and link-local networks, and two ranges
/// used in test environments.
const PRIVATE: &[IpNet] = &[
    v4([10, 0, 0, 0], 8),
    v4([100, 64, 0, 0], 10),
    v4([169, 254, 0, 0], 16),
    v4([172, 16, 0, 0], 12),
    v4([192, 0, 0, 0], 24),
    v4([192, 0, 2, 0], 24),
    v4([192, 168, 0, 0], 16),
];

const fn v4([a, b, c, d]: [u8; 4], prefix: u8) -> IpNet {
    IpNet::new_assert(IpAddr::V4(Ipv4Addr::new(a, b, c, d)), prefix)
}

const fn v6([a, b, c, d, e, f, g, h]: [u16; 8], prefix: u8) -> IpNet {
    IpNet::new_assert(IpAddr::V6(Ipv6Addr::new(a, b, c, d, e, f, g, h)), prefix)
}

/// Returns the ranges reserved by an RFC, or `None` if the RFC is not supported.
pub(crate) fn rfc_ranges(number: &str) -> Option<&'static [IpNet]> {
    const SHARED_ADDRESS_SPACE: &[IpNet] = &[v4([100, 64, 0, 0], 10)];
    const LINK_LOCAL: &[IpNet] = &[v4([169, 254, 0, 0], 16)];
    const UNIQUE_LOCAL: &[IpNet] = &[v6([0xfc00, 0, 0, 0, 0, 0, 0, 0], 7)];
    const THIS_NETWORK_AND_LOOPBACK: &[IpNet] = &[v4([0, 0, 0, 0], 8), v4([127, 0, 0, 0], 8)];
    const PRIVATE_USE: &[IpNet] =
        &[v4([10, 0, 0, 0], 8), v4([172, 16, 0, 0], 12), v4([192, 168, 0, 0], 16)];
    Some(match number {
        "1122" => THIS_NETWORK_AND_LOOPBACK,
        "1918" => PRIVATE_USE,
        "3927" => LINK_LOCAL,
        "4193" => UNIQUE_LOCAL,
        "6598" => SHARED_ADDRESS_SPACE,
        "6890" => SPECIAL_PURPOSE,
        _ => return None,
    })
}

/// Parses CIDR notation. A bare address is a single-host network.
pub(crate) fn parse(text: &str) -> Option<IpNet> {
    // `IpNet`'s own parser rejects a prefix such as `/008`, which a configuration may have.
    match text.split_once('/') {
        Some((ip, prefix)) => IpNet::new(ip.parse().ok()?, prefix.parse().ok()?).ok(),
        None => text.parse::<IpAddr>().ok().map(IpNet::from),
    }
}

/// Formats as `10.0.0.5/24`, omitting the prefix length for a single host.
pub(crate) fn format(network: IpNet) -> String {
    let is_host = network.prefix_len() == network.max_prefix_len();
    if is_host { network.addr().to_string() } else { network.to_string() }
}

/// Returns `true` if routers may forward packets to this address.
pub(crate) fn is_forwardable(ip: IpAddr) -> bool {
    !NON_FORWARDABLE.iter().any(|local| local.contains(&ip))
}

/// Returns `true` if the address is in [`SPECIAL_PURPOSE`], which includes the private networks.
pub(crate) fn is_special(ip: IpAddr) -> bool {
    SPECIAL_PURPOSE.iter().any(|special| special.contains(&ip))
}

pub(crate) fn is_private(ip: IpAddr) -> bool {
    PRIVATE.iter().any(|private| private.contains(&ip))
}

/// Adds `delta` to an address. Only the bits after the first `fixed_bits` change, and wrap around.
pub(crate) fn wrapping_add(ip: IpAddr, delta: i128, fixed_bits: u8) -> IpAddr {
    let mask = IpNet::new(ip, fixed_bits).map_or(0, |network| ip_to_u128(network.hostmask()));
    let sum = (ip_to_u128(ip) & !mask) | (ip_to_u128(ip).wrapping_add_signed(delta) & mask);
    if ip.is_ipv4() { IpAddr::V4((sum as u32).into()) } else { IpAddr::V6(sum.into()) }
}

pub(crate) fn ip_to_u128(ip: IpAddr) -> u128 {
    match ip {
        IpAddr::V4(ip) => ip.to_bits().into(),
        IpAddr::V6(ip) => ip.to_bits(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn network(text: &str) -> IpNet {
        parse(text).unwrap()
    }

    #[test]
    fn contains_only_subnets_of_same_family() {
        assert!(network("10.0.0.0/8").contains(&network("10.1.2.3/24")));
        assert!(network("0.0.0.0/0").contains(&network("255.255.255.255")));
        assert!(network("::/0").contains(&network("fe80::1/64")));
        assert!(!network("10.1.0.0/16").contains(&network("10.1.2.3/8")));
        assert!(!network("::/0").contains(&network("10.0.0.1")));
        assert!(
            ["10.0.0.0/33", "10.0.0/8", "", "::/129", "1.1.1.1/", "010.0.0.0/8"]
                .iter()
                .all(|text| parse(text).is_none())
        );
    }

    #[test]
    fn classifies_private_special_and_forwardable() {
        let kinds = |text: &str| {
            let ip = network(text).addr();
            (is_private(ip), is_special(ip), is_forwardable(ip))
        };
        assert_eq!(kinds("10.0.0.5/24"), (true, true, true));
        assert_eq!(kinds("100.100.1.1"), (true, true, true));
        assert_eq!(kinds("169.254.7.7/16"), (true, true, false));
        assert_eq!(kinds("127.0.0.1/8"), (false, true, false));
        assert_eq!(kinds("8.8.8.8"), (false, false, true));
        assert_eq!(kinds("fd00::1/64"), (false, true, true));
        assert_eq!(kinds("::1"), (false, true, false));
        assert_eq!(kinds("2a00::1/64"), (false, false, true));
    }
}
