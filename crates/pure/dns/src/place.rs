//! Whose rows a name means: what stands right of the word that names the kind.

/// The label after the name of a port.
const PORT: &str = "port";

/// Whose rows are meant. Names are in the client's spelling.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Place {
    /// The partition; `None`: the agent's.
    pub partition: Option<String>,
    /// The namespace; `None`: the default one.
    pub namespace: Option<String>,
    /// The cluster.
    pub cluster: Cluster,
}

/// Which cluster's rows are meant.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Cluster {
    /// Nothing was said: this datacenter.
    #[default]
    Here,
    /// A datacenter, in the client's spelling.
    Datacenter(String),
    /// What was imported from a peer, in the client's spelling.
    Peer(String),
}

/// The word after a name that says what it is the name of.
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
    /// Reads nothing, a bare `<datacenter>`, or `<namespace>.ns`, `<partition>.ap` and one of
    /// `<datacenter>.dc` and `<peer>.peer` in any order. `None`: no such place can exist.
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

    /// Like [`Self::parse`], with `<port>.port` as one more pair; returns the port's name too.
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

    /// Whether the suffix is a word without the name that belongs to it. It may be
    /// a datacenter that is called so.
    pub(crate) fn is_lone_word(suffix: &[&str]) -> bool {
        matches!(suffix, [word] if Word::parse(word).is_some() || word.eq_ignore_ascii_case(PORT))
    }

    /// The same place, but in this cluster if it was at a peer.
    pub(crate) fn never_peer(mut self) -> Self {
        if let Cluster::Peer(_) = self.cluster {
            self.cluster = Cluster::Here;
        }
        self
    }

    /// As it is meant right of `virtual`, where a bare label is a peer: virtual
    /// addresses do not cross datacenters.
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

/// Sets a part of the place; `None` when it was set before.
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
    fn each_part_once_and_in_any_order() {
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
        fn what_is_read_was_said(labels in prop::collection::vec("[a-z]{1,3}|ns|ap|dc|peer", 0..10)) {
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
