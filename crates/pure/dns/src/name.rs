//! Parses the labels of a name within a zone into a lookup.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use model::tenancy::DEFAULT;

use crate::location::{Cluster, Location};

/// The lookup that a DNS name requests. Service, node and query names keep the client's letter
/// case.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ParsedName {
    /// Lookup of a service's instances, optionally filtered by tag.
    Service {
        name: String,
        /// Restricts the result to instances with this tag.
        tag: Option<String>,
        /// Name of a service port. Only instances that have this port are returned, and SRV records
        /// carry its number.
        port: Option<String>,
        location: Location,
    },
    /// Lookup of the instances that accept mesh connections for a service. A peer suffix is parsed
    /// but ignored.
    Connect {
        name: String,
        /// Partition, namespace and datacenter of the lookup. The cluster is never a peer.
        location: Location,
    },
    /// Lookup of a service's virtual IP.
    Virtual {
        name: String,
        /// The label before the name, which may be the name of a port.
        port: Option<String>,
        /// Partition, namespace and cluster of the lookup. The cluster is local or a peer, never a
        /// named datacenter.
        location: Location,
    },
    /// Lookup of the ingress gateways that expose a service.
    Ingress {
        name: String,
        /// Partition, namespace and datacenter of the lookup. The cluster is never a peer.
        location: Location,
    },
    Node {
        /// Node name, which may contain dots.
        name: String,
        /// Partition and cluster of the node. The namespace is either absent or `default`.
        location: Location,
    },
    PreparedQuery {
        /// Query ID or name, which may contain dots.
        name: String,
        /// Partition and datacenter of the prepared query. A peer or namespace cannot be specified.
        location: Location,
    },
    /// An IP address encoded in hexadecimal.
    Address(IpAddr),
}

/// The keyword label that selects the type of lookup.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LookupKind {
    Service,
    Connect,
    Virtual,
    Ingress,
    Node,
    Query,
    Addr,
}

impl LookupKind {
    fn parse(label: &str) -> Option<Self> {
        const KEYWORDS: [(&str, LookupKind); 7] = [
            ("service", LookupKind::Service),
            ("connect", LookupKind::Connect),
            ("virtual", LookupKind::Virtual),
            ("ingress", LookupKind::Ingress),
            ("node", LookupKind::Node),
            ("query", LookupKind::Query),
            ("addr", LookupKind::Addr),
        ];
        KEYWORDS
            .iter()
            .find(|(keyword, _)| keyword.eq_ignore_ascii_case(label))
            .map(|(_, kind)| *kind)
    }
}

impl ParsedName {
    /// Returns the locality of the lookup, or `None` for an address lookup.
    pub const fn location(&self) -> Option<&Location> {
        match self {
            Self::Service { location, .. }
            | Self::Connect { location, .. }
            | Self::Virtual { location, .. }
            | Self::Ingress { location, .. }
            | Self::Node { location, .. }
            | Self::PreparedQuery { location, .. } => Some(location),
            Self::Address(_) => None,
        }
    }
}

/// One candidate split of a name around a keyword.
struct NameSplit<'l> {
    /// Labels to the left of the lookup keyword.
    parts: &'l [&'l str],
    kind: LookupKind,
    /// Labels to the right of the keyword.
    suffix: &'l [&'l str],
}

/// Parses the labels that precede the zone suffix. Returns `None` if they do not form a valid
/// lookup.
///
/// `srv` is `true` for SRV questions. In those, the keyword `service` may be omitted after a label
/// that starts with `_`.
///
/// The name is split at its rightmost keyword. If that leaves an invalid suffix, the next keyword
/// to the left is tried. A partition, namespace or peer can therefore be named like a keyword, such
/// as the partition `node` in `n1.node.node.ap`.
pub fn parse(labels: &[&str], srv: bool) -> Option<ParsedName> {
    let has_complete_suffix = |split: &NameSplit<'_>| !Location::is_bare_keyword(split.suffix);
    let first = candidate_splits(labels, srv)
        .filter(has_complete_suffix)
        .find_map(|split| split.to_lookup());
    first
        .or_else(|| candidate_splits(labels, srv).find_map(|split| split.to_lookup()))
        // This form has no keywords, so it must not displace any other reading of the name.
        .or_else(|| candidate_splits(labels, srv).find_map(|split| split.to_positional_lookup()))
}

/// Iterates over all candidate splits, starting at the rightmost keyword.
fn candidate_splits<'l>(labels: &'l [&'l str], srv: bool) -> impl Iterator<Item = NameSplit<'l>> {
    let protocol = labels.iter().rposition(|label| srv && label.starts_with('_'));
    let kind = |index: usize| labels.get(index).and_then(|label| LookupKind::parse(label));
    // Imply the `service` keyword after the `_protocol` label unless the name already has it there.
    let implicit =
        protocol.map(|index| index + 1).filter(|index| kind(*index) != Some(LookupKind::Service));
    (0..=labels.len()).rev().flat_map(move |index| {
        let explicit = kind(index).map(|kind| (kind, index + 1));
        let implicit = (implicit == Some(index)).then_some((LookupKind::Service, index));
        [explicit, implicit].into_iter().flatten().filter_map(move |(kind, right)| {
            Some(NameSplit { parts: labels.get(..index)?, kind, suffix: labels.get(right..)? })
        })
    })
}

impl NameSplit<'_> {
    /// Parses a suffix of the form `<namespace>.<datacenter>`, as Consul Enterprise does.
    fn to_positional_lookup(&self) -> Option<ParsedName> {
        let Self { parts, kind, suffix } = *self;
        let &[namespace, datacenter] = suffix else { return None };
        if !matches!(kind, LookupKind::Service | LookupKind::Connect | LookupKind::Ingress)
            || suffix.chunks(1).any(Location::is_bare_keyword)
        {
            return None;
        }
        NameSplit { parts, kind, suffix: &[namespace, "ns", datacenter, "dc"] }.to_lookup()
    }

    fn to_lookup(&self) -> Option<ParsedName> {
        let Self { parts, kind, suffix } = *self;
        let last = (*parts.last()?).to_owned();
        let location = || Location::parse(suffix);
        match kind {
            LookupKind::Service => parse_service(parts, suffix),
            LookupKind::Connect => {
                Some(ParsedName::Connect { name: last, location: location()?.without_peer() })
            }
            LookupKind::Ingress => {
                Some(ParsedName::Ingress { name: last, location: location()?.without_peer() })
            }
            LookupKind::Virtual => {
                let port = parts.iter().nth_back(1).map(|label| (*label).to_owned());
                Some(ParsedName::Virtual {
                    name: last,
                    port,
                    location: Location::parse_virtual(suffix)?,
                })
            }
            LookupKind::Node => parse_node(parts, location()?),
            LookupKind::Query => parse_prepared_query(parts, location()?),
            LookupKind::Addr => match parts {
                [hex] => parse_hex_address(hex).map(ParsedName::Address),
                _ => None,
            },
        }
    }
}

/// Builds a node lookup. The namespace must be absent or `default`.
fn parse_node(parts: &[&str], location: Location) -> Option<ParsedName> {
    let is_default = |namespace: &String| namespace.eq_ignore_ascii_case(DEFAULT);
    let has_other_namespace =
        location.namespace.as_ref().is_some_and(|namespace| !is_default(namespace));
    (!has_other_namespace).then(|| ParsedName::Node { name: parts.join("."), location })
}

/// Parses `_web._tcp`, `_web._tag` (RFC 2782), `web` or `tag.web`. The tag may contain dots.
fn parse_service(parts: &[&str], suffix: &[&str]) -> Option<ParsedName> {
    let (port, location) = Location::parse_service(suffix)?;
    if let [name, tag] = parts
        && let (Some(name), Some(tag)) = (name.strip_prefix('_'), tag.strip_prefix('_'))
    {
        let tag = (!tag.eq_ignore_ascii_case("tcp") && !tag.is_empty()).then(|| tag.to_owned());
        return Some(ParsedName::Service { name: name.to_owned(), tag, port, location });
    }
    let (name, tags) = parts.split_last()?;
    let tag = (!tags.is_empty()).then(|| tags.join("."));
    Some(ParsedName::Service { name: (*name).to_owned(), tag, port, location })
}

/// Parses `name`, `name.with.dots` or `_name._tcp`. The protocol label is ignored.
fn parse_prepared_query(parts: &[&str], location: Location) -> Option<ParsedName> {
    if location.namespace.is_some() || matches!(location.cluster, Cluster::Peer(_)) {
        return None;
    }
    let name = match parts {
        [first, middle @ .., last] if first.starts_with('_') && last.starts_with('_') => {
            let name: Vec<&str> =
                std::iter::once(&first[1..]).chain(middle.iter().copied()).collect();
            name.join(".")
        }
        parts => parts.join("."),
    };
    Some(ParsedName::PreparedQuery { name, location })
}

/// Parses an IPv4 address from 8 hex digits, or an IPv6 address from 32.
fn parse_hex_address(hex: &str) -> Option<IpAddr> {
    // `from_str_radix` would accept a leading sign.
    if !hex.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return None;
    }
    match hex.len() {
        8 => u32::from_str_radix(hex, 16).ok().map(|bits| Ipv4Addr::from_bits(bits).into()),
        32 => u128::from_str_radix(hex, 16).ok().map(|bits| Ipv6Addr::from_bits(bits).into()),
        _ => None,
    }
}

/// Formats an IP address as the hex digits that [`parse_hex_address`] parses.
pub(crate) fn to_hex(ip: IpAddr) -> String {
    match ip {
        IpAddr::V4(ip) => format!("{:08x}", ip.to_bits()),
        IpAddr::V6(ip) => format!("{:032x}", ip.to_bits()),
    }
}

#[cfg(test)]
mod tests;
