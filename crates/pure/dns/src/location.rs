//! Parses the suffix after the lookup keyword: namespace, partition, sameness group, and
//! datacenter or peer.

use state::query::GroupMode;

/// Keyword that follows a port name.
const PORT_KEYWORD: &str = "port";

/// Partition, namespace and cluster that a name refers to, in the client's letter case.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Location {
    /// Partition named in the query, or `None` to use the agent's partition.
    pub partition: Option<String>,
    /// Namespace named in the query, or `None` to use the default namespace.
    pub namespace: Option<String>,
    pub cluster: Cluster,
    /// Set only in a `service` lookup that names no peer.
    pub group: Option<Group>,
}

/// The sameness group that a name refers to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group {
    pub name: String,
    pub mode: GroupMode,
}

/// The cluster that a name refers to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Cluster {
    /// The name specifies no datacenter or peer, so it refers to the local datacenter.
    #[default]
    Local,
    /// The datacenter with this name.
    Datacenter(String),
    /// The cluster peer with this name.
    Peer(String),
}

/// Keyword that qualifies the preceding label.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SuffixKeyword {
    Namespace,
    Partition,
    Datacenter,
    Peer,
    Group(GroupMode),
}

impl SuffixKeyword {
    fn parse(label: &str) -> Option<Self> {
        const KEYWORDS: [(&str, SuffixKeyword); 6] = [
            ("ns", SuffixKeyword::Namespace),
            ("ap", SuffixKeyword::Partition),
            ("dc", SuffixKeyword::Datacenter),
            ("peer", SuffixKeyword::Peer),
            ("sg", SuffixKeyword::Group(GroupMode::Failover)),
            ("sg-all", SuffixKeyword::Group(GroupMode::AllMembers)),
        ];
        KEYWORDS
            .iter()
            .find(|(keyword, _)| keyword.eq_ignore_ascii_case(label))
            .map(|(_, keyword)| *keyword)
    }
}

impl Location {
    /// Parses the locality suffix of a name. Returns `None` if the suffix is invalid.
    ///
    /// The suffix is empty, a bare `<datacenter>`, or a sequence of these pairs in any order:
    /// `<namespace>.ns`, `<partition>.ap`, and either `<datacenter>.dc` or `<peer>.peer`.
    pub(crate) fn parse(suffix: &[&str]) -> Option<Self> {
        Self::parse_with_group(suffix).filter(|location| location.group.is_none())
    }

    fn parse_with_group(suffix: &[&str]) -> Option<Self> {
        let mut location = Self::default();
        if let [datacenter] = suffix {
            location.cluster = Cluster::Datacenter((*datacenter).to_owned());
            return Some(location);
        }
        for pair in suffix.chunks(2) {
            let [name, keyword] = pair else { return None };
            let name = (*name).to_owned();
            match SuffixKeyword::parse(keyword)? {
                SuffixKeyword::Namespace => set_once(&mut location.namespace, name)?,
                SuffixKeyword::Partition => set_once(&mut location.partition, name)?,
                SuffixKeyword::Group(mode) => set_once(&mut location.group, Group { name, mode })?,
                _ if location.cluster != Cluster::Local => return None,
                SuffixKeyword::Datacenter => location.cluster = Cluster::Datacenter(name),
                SuffixKeyword::Peer => location.cluster = Cluster::Peer(name),
            }
        }
        let names_peer = matches!(location.cluster, Cluster::Peer(_));
        (!names_peer || location.group.is_none()).then_some(location)
    }

    /// Parses the suffix of a `service` lookup, which may also have `<group>.sg` or
    /// `<group>.sg-all`, and `<port>.port`. Returns the port name with the location.
    pub(crate) fn parse_service(suffix: &[&str]) -> Option<(Option<String>, Self)> {
        let mut port = None;
        let mut rest = Vec::new();
        for pair in suffix.chunks(2) {
            match pair {
                [name, keyword] if keyword.eq_ignore_ascii_case(PORT_KEYWORD) => {
                    set_once(&mut port, (*name).to_owned())?;
                }
                other => rest.extend_from_slice(other),
            }
        }
        Some((port, Self::parse_with_group(&rest)?))
    }

    /// Returns `true` if the suffix consists of a single keyword, such as `peer` or `port`. Such a
    /// suffix can still be parsed as the name of a datacenter.
    pub(crate) fn is_bare_keyword(suffix: &[&str]) -> bool {
        matches!(suffix, [keyword] if SuffixKeyword::parse(keyword).is_some() || keyword.eq_ignore_ascii_case(PORT_KEYWORD))
    }

    /// Returns the location with any peer replaced by the local cluster.
    pub(crate) fn without_peer(mut self) -> Self {
        if let Cluster::Peer(_) = self.cluster {
            self.cluster = Cluster::Local;
        }
        self
    }

    /// Parses the suffix of a `virtual` lookup. A bare label names a peer and not a datacenter,
    /// because virtual IPs do not cross datacenters.
    pub(crate) fn parse_virtual(suffix: &[&str]) -> Option<Self> {
        let mut location = Self::parse(suffix)?;
        location.cluster = match (suffix, location.cluster) {
            ([peer], _) => Cluster::Peer((*peer).to_owned()),
            (_, Cluster::Peer(peer)) => Cluster::Peer(peer),
            _ => Cluster::Local,
        };
        Some(location)
    }
}

/// Sets `field`, returning `None` if it was already set.
fn set_once<T>(field: &mut Option<T>, value: T) -> Option<()> {
    field.replace(value).is_none().then_some(())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn parse_location(text: &str) -> Option<Location> {
        let labels: Vec<&str> = text.split('.').filter(|label| !label.is_empty()).collect();
        Location::parse(&labels)
    }

    #[test]
    fn accepts_each_part_once_in_any_order() {
        let full = |cluster| {
            let partition = Some("team".to_owned());
            let namespace = Some("dev".to_owned());
            Some(Location { partition, namespace, cluster, group: None })
        };
        let dc = Cluster::Datacenter("dc1".into());
        let peer = Cluster::Peer("east".into());
        assert_eq!(parse_location(""), Some(Location::default()));
        assert_eq!(parse_location("dev.ns.team.ap"), full(Cluster::Local));
        assert_eq!(parse_location("dev.ns.team.ap.dc1.dc"), full(dc.clone()));
        assert_eq!(parse_location("dc1.DC.team.Ap.dev.NS"), full(dc));
        assert_eq!(parse_location("team.ap.east.peer.dev.ns"), full(peer));
        for bad in [
            "dev.ns.dev.ns",
            "team.ap.other.ap",
            "dc1.dc.dc1.dc",
            "east.peer.dc1.dc",
            "dev.ns.dc1",
            "dc1.dev.ns",
            "group.sg",
            "dev.ns.group.sg",
        ] {
            assert_eq!(parse_location(bad), None, "{bad}");
        }
    }

    proptest! {
        #[test]
        fn parsed_parts_come_from_the_input(labels in prop::collection::vec("[a-z]{1,3}|ns|ap|dc|peer", 0..10)) {
            let labels: Vec<&str> = labels.iter().map(String::as_str).collect();
            if let Some(Location { partition, namespace, cluster, .. }) = Location::parse(&labels) {
                let other = match cluster {
                    Cluster::Local => None,
                    Cluster::Datacenter(name) | Cluster::Peer(name) => Some(name),
                };
                let parts: Vec<String> = [partition, namespace, other].into_iter().flatten().collect();
                prop_assert_eq!(parts.len(), labels.len().div_ceil(2));
                prop_assert!(parts.iter().all(|name| labels.contains(&&**name)));
            }
        }
    }
}
