//! Parses the suffix after the lookup keyword: namespace, partition, and datacenter or peer.

/// Keyword that follows a port name.
const PORT: &str = "port";

/// Partition, namespace and cluster that a name refers to, in the client's letter case.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Place {
    /// Partition; `None` means the agent's.
    pub partition: Option<String>,
    /// Namespace; `None` means the default one.
    pub namespace: Option<String>,
    pub cluster: Cluster,
}

/// The cluster that a name refers to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Cluster {
    /// Unspecified: the local datacenter.
    #[default]
    Here,
    /// A named datacenter.
    Datacenter(String),
    /// The data imported from a named peer.
    Peer(String),
}

/// Keyword that qualifies the preceding label.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Word {
    Namespace,
    Partition,
    Datacenter,
    Peer,
}

impl Word {
    fn parse(label: &str) -> Option<Self> {
        const WORDS: [(&str, Word); 4] = [
            ("ns", Word::Namespace),
            ("ap", Word::Partition),
            ("dc", Word::Datacenter),
            ("peer", Word::Peer),
        ];
        WORDS.iter().find(|(word, _)| word.eq_ignore_ascii_case(label)).map(|(_, word)| *word)
    }
}

impl Place {
    /// Parses an empty suffix, a bare `<datacenter>`, or any of `<namespace>.ns`, `<partition>.ap`
    /// and either `<datacenter>.dc` or `<peer>.peer`, in any order. Returns `None` if the suffix is
    /// invalid.
    pub(crate) fn parse(suffix: &[&str]) -> Option<Self> {
        let mut place = Self::default();
        if let [datacenter] = suffix {
            place.cluster = Cluster::Datacenter((*datacenter).to_owned());
            return Some(place);
        }
        for pair in suffix.chunks(2) {
            let [name, word] = pair else { return None };
            let name = (*name).to_owned();
            match Word::parse(word)? {
                Word::Namespace => set(&mut place.namespace, name)?,
                Word::Partition => set(&mut place.partition, name)?,
                _ if place.cluster != Cluster::Here => return None,
                Word::Datacenter => place.cluster = Cluster::Datacenter(name),
                Word::Peer => place.cluster = Cluster::Peer(name),
            }
        }
        Some(place)
    }

    /// Like [`Self::parse`], but also accepts a `<port>.port` pair and returns the port name.
    pub(crate) fn parse_with_port(suffix: &[&str]) -> Option<(Option<String>, Self)> {
        let (mut port, mut rest) = (None, Vec::new());
        for pair in suffix.chunks(2) {
            match pair {
                [name, word] if word.eq_ignore_ascii_case(PORT) => {
                    set(&mut port, (*name).to_owned())?;
                }
                other => rest.extend_from_slice(other),
            }
        }
        Some((port, Self::parse(&rest)?))
    }

    /// Returns `true` if the suffix is a keyword with no label before it. It may still be a
    /// datacenter of that name.
    pub(crate) fn is_lone_word(suffix: &[&str]) -> bool {
        matches!(suffix, [word] if Word::parse(word).is_some() || word.eq_ignore_ascii_case(PORT))
    }

    /// Replaces a peer with the local cluster.
    pub(crate) fn never_peer(mut self) -> Self {
        if let Cluster::Peer(_) = self.cluster {
            self.cluster = Cluster::Here;
        }
        self
    }

    /// Parses the suffix after `virtual`. A bare label is a peer here, because virtual IPs do not
    /// cross datacenters.
    pub(crate) fn parse_of_virtual(suffix: &[&str]) -> Option<Self> {
        let mut place = Self::parse(suffix)?;
        place.cluster = match (suffix, place.cluster) {
            ([peer], _) => Cluster::Peer((*peer).to_owned()),
            (_, Cluster::Peer(peer)) => Cluster::Peer(peer),
            _ => Cluster::Here,
        };
        Some(place)
    }
}

/// Sets `field`, returning `None` if it was already set.
fn set(field: &mut Option<String>, name: String) -> Option<()> {
    field.replace(name).is_none().then_some(())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn place(text: &str) -> Option<Place> {
        let labels: Vec<&str> = text.split('.').filter(|label| !label.is_empty()).collect();
        Place::parse(&labels)
    }

    #[test]
    fn accepts_each_part_once_in_any_order() {
        let whole = |cluster| {
            let (partition, namespace) = (Some("team".to_owned()), Some("dev".to_owned()));
            Some(Place { partition, namespace, cluster })
        };
        let (dc, peer) = (Cluster::Datacenter("dc1".into()), Cluster::Peer("east".into()));
        assert_eq!(place(""), Some(Place::default()));
        assert_eq!(place("dev.ns.team.ap"), whole(Cluster::Here));
        assert_eq!(place("dev.ns.team.ap.dc1.dc"), whole(dc.clone()));
        assert_eq!(place("dc1.DC.team.Ap.dev.NS"), whole(dc));
        assert_eq!(place("team.ap.east.peer.dev.ns"), whole(peer));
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
            assert_eq!(place(bad), None, "{bad}");
        }
    }

    proptest! {
        #[test]
        fn parsed_parts_come_from_the_input(labels in prop::collection::vec("[a-z]{1,3}|ns|ap|dc|peer", 0..10)) {
            let labels: Vec<&str> = labels.iter().map(String::as_str).collect();
            if let Some(Place { partition, namespace, cluster }) = Place::parse(&labels) {
                let other = match cluster {
                    Cluster::Here => None,
                    Cluster::Datacenter(name) | Cluster::Peer(name) => Some(name),
                };
                let said: Vec<String> = [partition, namespace, other].into_iter().flatten().collect();
                prop_assert_eq!(said.len(), labels.len().div_ceil(2));
                prop_assert!(said.iter().all(|name| labels.contains(&&**name)));
            }
        }
    }
}
