//! Parses the labels of a name within a zone into a lookup.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use model::tenancy::DEFAULT;

use crate::place::{Cluster, Place};

/// The lookup that a name denotes. Names keep the client's case.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Asked {
    /// Instances of a service, optionally filtered by tag.
    Service {
        name: String,
        /// Restricts the result to instances with this tag.
        tag: Option<String>,
        /// Restricts the result to instances with this named port, which SRV records then carry.
        port: Option<String>,
        place: Place,
    },
    /// Instances that accept mesh connections for a service. A peer suffix is parsed but ignored.
    Connect {
        name: String,
        /// Locality of the lookup; never a peer.
        place: Place,
    },
    /// The virtual IP of a service.
    Virtual {
        name: String,
        /// Locality of the lookup: local or a peer, never another datacenter.
        place: Place,
    },
    /// Ingress gateways that expose a service.
    Ingress {
        name: String,
        /// Locality of the lookup; never a peer.
        place: Place,
    },
    Node {
        /// Node name, which may contain dots.
        name: String,
        /// Locality of the lookup. Nodes exist only in the default namespace.
        place: Place,
    },
    PreparedQuery {
        /// Query ID or name, which may contain dots.
        name: String,
        /// Locality of the query; never a peer or a namespace.
        place: Place,
    },
    /// An IP address encoded in hexadecimal.
    Address(IpAddr),
}

/// The keyword label that selects the type of lookup.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Service,
    Connect,
    Virtual,
    Ingress,
    Node,
    Query,
    Addr,
}

impl Kind {
    fn parse(label: &str) -> Option<Self> {
        const WORDS: [(&str, Kind); 7] = [
            ("service", Kind::Service),
            ("connect", Kind::Connect),
            ("virtual", Kind::Virtual),
            ("ingress", Kind::Ingress),
            ("node", Kind::Node),
            ("query", Kind::Query),
            ("addr", Kind::Addr),
        ];
        WORDS.iter().find(|(word, _)| word.eq_ignore_ascii_case(label)).map(|(_, kind)| *kind)
    }
}

impl Asked {
    /// Returns the locality of the lookup, or `None` for an address lookup.
    pub const fn place(&self) -> Option<&Place> {
        match self {
            Self::Service { place, .. }
            | Self::Connect { place, .. }
            | Self::Virtual { place, .. }
            | Self::Ingress { place, .. }
            | Self::Node { place, .. }
            | Self::PreparedQuery { place, .. } => Some(place),
            Self::Address(_) => None,
        }
    }
}

/// One candidate split of a name around a keyword.
struct Reading<'l> {
    /// Labels to the left of the keyword.
    parts: &'l [&'l str],
    kind: Kind,
    /// Labels to the right of the keyword.
    suffix: &'l [&'l str],
}

/// Parses the labels to the left of the zone. Returns `None` if they do not form a valid name.
///
/// `srv` is `true` for SRV questions, in which a label starting with `_` implies the keyword
/// `service` after it.
///
/// The rightmost keyword wins, unless that leaves an invalid suffix: a locality may be named like a
/// keyword, as the partition is in `n1.node.node.ap`.
pub fn parse(labels: &[&str], srv: bool) -> Option<Asked> {
    let whole = |reading: &Reading<'_>| !Place::is_lone_word(reading.suffix);
    let first = readings(labels, srv).filter(whole).find_map(|reading| reading.asked());
    first.or_else(|| readings(labels, srv).find_map(|reading| reading.asked()))
}

/// Iterates over all candidate splits, starting at the rightmost keyword.
fn readings<'l>(labels: &'l [&'l str], srv: bool) -> impl Iterator<Item = Reading<'l>> {
    let protocol = labels.iter().rposition(|label| srv && label.starts_with('_'));
    let kind = |at: usize| labels.get(at).and_then(|label| Kind::parse(label));
    // Do not imply `service` where it is written explicitly.
    let implicit = protocol.map(|at| at + 1).filter(|at| kind(*at) != Some(Kind::Service));
    (0..=labels.len()).rev().flat_map(move |at| {
        let explicit = kind(at).map(|kind| (kind, at + 1));
        let implicit = (implicit == Some(at)).then_some((Kind::Service, at));
        [explicit, implicit].into_iter().flatten().filter_map(move |(kind, right)| {
            Some(Reading { parts: labels.get(..at)?, kind, suffix: labels.get(right..)? })
        })
    })
}

impl Reading<'_> {
    fn asked(&self) -> Option<Asked> {
        let Self { parts, kind, suffix } = *self;
        let last = (*parts.last()?).to_owned();
        let place = || Place::parse(suffix);
        match kind {
            Kind::Service => service(parts, suffix),
            Kind::Connect => Some(Asked::Connect { name: last, place: place()?.never_peer() }),
            Kind::Ingress => Some(Asked::Ingress { name: last, place: place()?.never_peer() }),
            Kind::Virtual => {
                Some(Asked::Virtual { name: last, place: Place::parse_of_virtual(suffix)? })
            }
            Kind::Node => node(parts, place()?),
            Kind::Query => prepared_query(parts, place()?),
            Kind::Addr => match parts {
                [hex] => address(hex).map(Asked::Address),
                _ => None,
            },
        }
    }
}

/// Builds a node lookup. The namespace must be absent or `default`.
fn node(parts: &[&str], place: Place) -> Option<Asked> {
    let default = |namespace: &String| namespace.eq_ignore_ascii_case(DEFAULT);
    let namespaced = place.namespace.as_ref().is_some_and(|namespace| !default(namespace));
    (!namespaced).then(|| Asked::Node { name: parts.join("."), place })
}

/// Parses `_web._tcp`, `_web._tag` (RFC 2782), `web` or `tag.web`. The tag may contain dots.
fn service(parts: &[&str], suffix: &[&str]) -> Option<Asked> {
    let (port, place) = Place::parse_with_port(suffix)?;
    if let [name, tag] = parts
        && let (Some(name), Some(tag)) = (name.strip_prefix('_'), tag.strip_prefix('_'))
    {
        let tag = (!tag.eq_ignore_ascii_case("tcp") && !tag.is_empty()).then(|| tag.to_owned());
        return Some(Asked::Service { name: name.to_owned(), tag, port, place });
    }
    let (name, tags) = parts.split_last()?;
    let tag = (!tags.is_empty()).then(|| tags.join("."));
    Some(Asked::Service { name: (*name).to_owned(), tag, port, place })
}

/// Parses `name`, `name.with.dots` or `_name._tcp`. The protocol label is ignored.
fn prepared_query(parts: &[&str], place: Place) -> Option<Asked> {
    if place.namespace.is_some() || matches!(place.cluster, Cluster::Peer(_)) {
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
    Some(Asked::PreparedQuery { name, place })
}

/// Parses an IPv4 address from 8 hex digits, or an IPv6 address from 32.
fn address(hex: &str) -> Option<IpAddr> {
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

/// Formats an IP address as the hex digits that [`address`] parses.
pub(crate) fn hexadecimal(ip: IpAddr) -> String {
    match ip {
        IpAddr::V4(ip) => format!("{:08x}", ip.to_bits()),
        IpAddr::V6(ip) => format!("{:032x}", ip.to_bits()),
    }
}

#[cfg(test)]
mod tests;
