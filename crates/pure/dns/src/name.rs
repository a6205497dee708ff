//! The forms of names inside a zone: labels → what is asked.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use model::tenancy::DEFAULT;

use crate::place::{Cluster, Place};

/// What a name asks for. Names are in the client's spelling.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Asked {
    /// Instances of a service, all or those with a tag.
    Service {
        /// The service.
        name: String,
        /// Only instances with this tag.
        tag: Option<String>,
        /// Only instances with a port of this name, which SRV records then carry.
        port: Option<String>,
        /// Where the service is looked up.
        place: Place,
    },
    /// Instances that accept calls through the mesh for a service. Peers have none here:
    /// their suffix is read and ignored.
    Connect {
        /// The service.
        name: String,
        /// Where the service is looked up; never at a peer.
        place: Place,
    },
    /// The virtual address of a service.
    Virtual {
        /// The service.
        name: String,
        /// Where the service is looked up: here or at a peer, never in another datacenter.
        place: Place,
    },
    /// Ingress gateways that expose a service.
    Ingress {
        /// The service.
        name: String,
        /// Where the service is looked up; never at a peer.
        place: Place,
    },
    /// A node.
    Node {
        /// Its name, which may contain dots.
        name: String,
        /// Where the node is looked up: nodes are in the default namespace only.
        place: Place,
    },
    /// A prepared query.
    PreparedQuery {
        /// Its id or a name that it answers, which may contain dots.
        name: String,
        /// Where the query is; never at a peer, and in no namespace.
        place: Place,
    },
    /// An address that is spelled out in hexadecimal.
    Address(IpAddr),
}

/// The word that says what kind of thing is asked for.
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
    /// Where rows are looked up; `None` for names that say nothing of it.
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

/// One way to read a name.
struct Reading<'l> {
    /// The labels left of the word that names the kind.
    parts: &'l [&'l str],
    kind: Kind,
    /// The labels right of that word.
    suffix: &'l [&'l str],
}

/// Reads the labels left of the zone. `srv`: the question is for SRV records, for which a label
/// that begins with `_` stands for itself and the word `service`. `None`: no such name can exist.
///
/// The rightmost word that names a kind counts, unless that leaves a suffix that is none: places
/// may be called like kinds, as the partition in `n1.node.node.ap`.
pub fn parse(labels: &[&str], srv: bool) -> Option<Asked> {
    let whole = |reading: &Reading<'_>| !Place::is_lone_word(reading.suffix);
    let first = readings(labels, srv).filter(whole).find_map(|reading| reading.asked());
    first.or_else(|| readings(labels, srv).find_map(|reading| reading.asked()))
}

/// Every way to read the labels, beginning with the rightmost word.
fn readings<'l>(labels: &'l [&'l str], srv: bool) -> impl Iterator<Item = Reading<'l>> {
    let protocol = labels.iter().rposition(|label| srv && label.starts_with('_'));
    let kind = |at: usize| labels.get(at).and_then(|label| Kind::parse(label));
    // Where the word `service` is written out, it is not added.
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

/// A node is found without a namespace, or in the default one.
fn node(parts: &[&str], place: Place) -> Option<Asked> {
    let default = |namespace: &String| namespace.eq_ignore_ascii_case(DEFAULT);
    let namespaced = place.namespace.as_ref().is_some_and(|namespace| !default(namespace));
    (!namespaced).then(|| Asked::Node { name: parts.join("."), place })
}

/// `_web._tcp`, `_web._tag` (RFC 2782), `web` or `tag.web`, where the tag may contain dots.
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

/// `name`, `name.with.dots`, or `_name._tcp`, whose protocol means nothing.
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

/// 8 hexadecimal digits of an IPv4 address, or 32 of an IPv6 one.
fn address(hex: &str) -> Option<IpAddr> {
    // A sign would be read as part of a number.
    if !hex.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return None;
    }
    match hex.len() {
        8 => u32::from_str_radix(hex, 16).ok().map(|bits| Ipv4Addr::from_bits(bits).into()),
        32 => u128::from_str_radix(hex, 16).ok().map(|bits| Ipv6Addr::from_bits(bits).into()),
        _ => None,
    }
}

/// The digits that [`address`] reads.
pub(crate) fn hexadecimal(ip: IpAddr) -> String {
    match ip {
        IpAddr::V4(ip) => format!("{:08x}", ip.to_bits()),
        IpAddr::V6(ip) => format!("{:032x}", ip.to_bits()),
    }
}

#[cfg(test)]
mod tests;
