//! IP networks in CIDR notation, such as `10.0.0.0/8`.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// An IP address with a prefix length.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Network {
    pub(crate) ip: IpAddr,
    /// Prefix length, in bits.
    pub(crate) prefix: u8,
}

/// The special-purpose registry of RFC 6890.
const SPECIAL_PURPOSE: &[Network] = &[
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
const NON_FORWARDABLE: &[Network] = &[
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
const PRIVATE: &[Network] = &[
    v4([10, 0, 0, 0], 8),
    v4([100, 64, 0, 0], 10),
    v4([169, 254, 0, 0], 16),
    v4([172, 16, 0, 0], 12),
    v4([192, 0, 0, 0], 24),
    v4([192, 0, 2, 0], 24),
    v4([192, 168, 0, 0], 16),
];

const fn v4([a, b, c, d]: [u8; 4], prefix: u8) -> Network {
    Network { ip: IpAddr::V4(Ipv4Addr::new(a, b, c, d)), prefix }
}

const fn v6([a, b, c, d, e, f, g, h]: [u16; 8], prefix: u8) -> Network {
    Network { ip: IpAddr::V6(Ipv6Addr::new(a, b, c, d, e, f, g, h)), prefix }
}

/// Returns the ranges reserved by an RFC, or `None` if the RFC is not supported.
pub(crate) fn rfc_ranges(number: &str) -> Option<&'static [Network]> {
    const SHARED_ADDRESS_SPACE: &[Network] = &[v4([100, 64, 0, 0], 10)];
    const LINK_LOCAL: &[Network] = &[v4([169, 254, 0, 0], 16)];
    const UNIQUE_LOCAL: &[Network] = &[v6([0xfc00, 0, 0, 0, 0, 0, 0, 0], 7)];
    const THIS_NETWORK_AND_LOOPBACK: &[Network] = &[v4([0, 0, 0, 0], 8), v4([127, 0, 0, 0], 8)];
    const PRIVATE_USE: &[Network] =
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

impl Network {
    /// Parses CIDR notation. A bare address is a single-host network.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (ip, prefix) = text.split_once('/').map_or((text, None), |(ip, p)| (ip, Some(p)));
        let ip: IpAddr = ip.parse().ok()?;
        let width = address_bits(ip);
        let prefix = prefix.map_or(Some(width), |prefix| prefix.parse().ok())?;
        (prefix <= width).then_some(Self { ip, prefix })
    }

    /// Returns `true` if `other` lies entirely within this network.
    pub(crate) fn contains(self, other: Self) -> bool {
        let same_family = self.ip.is_ipv4() == other.ip.is_ipv4();
        same_family
            && self.first_addr() <= other.first_addr()
            && self.last_addr() >= other.last_addr()
    }

    /// Returns `true` if routers may forward packets to this address.
    pub(crate) fn is_forwardable(self) -> bool {
        !NON_FORWARDABLE.iter().any(|local| local.contains(self.host()))
    }

    /// Returns `true` if the address is in a special-purpose range (RFC 6890). Private networks
    /// count as special-purpose.
    pub(crate) fn is_special(self) -> bool {
        SPECIAL_PURPOSE.iter().any(|special| special.contains(self.host()))
    }

    /// Returns `true` if the address is in [`PRIVATE`], the ranges preferred for the advertise
    /// address.
    pub(crate) fn is_private(self) -> bool {
        PRIVATE.iter().any(|private| private.contains(self.host()))
    }

    fn host(self) -> Self {
        Self { prefix: address_bits(self.ip), ..self }
    }

    /// Returns the network's first address as an integer.
    pub(crate) fn first_addr(self) -> u128 {
        ip_to_u128(self.ip) & !self.host_mask()
    }

    /// Returns the network's last address as an integer.
    pub(crate) fn last_addr(self) -> u128 {
        self.first_addr() | self.host_mask()
    }

    /// Returns the host mask, which is also the highest host number.
    pub(crate) fn host_mask(self) -> u128 {
        let host_bits = u32::from(address_bits(self.ip).saturating_sub(self.prefix));
        1_u128.checked_shl(host_bits).map_or(u128::MAX, |size| size - 1)
    }

    /// Returns a copy with the given address. For IPv4, `address` is truncated to 32 bits.
    pub(crate) fn with_address(self, address: u128) -> Self {
        let ip = match self.ip {
            IpAddr::V4(_) => IpAddr::V4(Ipv4Addr::from_bits(address as u32)),
            IpAddr::V6(_) => IpAddr::V6(Ipv6Addr::from_bits(address)),
        };
        Self { ip, ..self }
    }
}

/// Formats as `10.0.0.5/24`, omitting the prefix length for a single host.
impl std::fmt::Display for Network {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if self.prefix == address_bits(self.ip) {
            write!(f, "{}", self.ip)
        } else {
            write!(f, "{}/{}", self.ip, self.prefix)
        }
    }
}

/// Returns the address width of the IP family, in bits.
pub(crate) fn address_bits(ip: IpAddr) -> u8 {
    if ip.is_ipv4() { 32 } else { 128 }
}

/// Converts an address to an integer.
pub(crate) fn ip_to_u128(ip: IpAddr) -> u128 {
    match ip {
        IpAddr::V4(ip) => ip.to_bits().into(),
        IpAddr::V6(ip) => ip.to_bits(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn network(text: &str) -> Network {
        Network::parse(text).unwrap()
    }

    #[test]
    fn contains_only_subnets_of_same_family() {
        assert!(network("10.0.0.0/8").contains(network("10.1.2.3/24")));
        assert!(network("0.0.0.0/0").contains(network("255.255.255.255")));
        assert!(network("::/0").contains(network("fe80::1/64")));
        assert!(!network("10.1.0.0/16").contains(network("10.1.2.3/8")));
        assert!(!network("::/0").contains(network("10.0.0.1")));
        assert!(
            ["10.0.0.0/33", "10.0.0/8", "", "::/129", "1.1.1.1/"]
                .iter()
                .all(|text| Network::parse(text).is_none())
        );
    }

    #[test]
    fn classifies_private_special_and_forwardable() {
        let kinds = |text: &str| {
            let ip = network(text);
            (ip.is_private(), ip.is_special(), ip.is_forwardable())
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
