//! Data for the global search.

use model::{PeerName, Str};
use serde::{Deserialize, Serialize};
use state::{Reader, query};
use troubleshoot::topology::Health;

use super::{PeerRow, Tenancies, catalog};
use crate::page::{ListOptions, Page};

/// Maximum number of results of one kind.
pub(crate) const MAX_HITS_PER_KIND: usize = 1_000;

/// The objects that match the search text, ordered by kind.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct SearchResults {
    pub hits: Vec<Hit>,
    /// `true` if hits were omitted, because one kind of object has more than `MAX_HITS_PER_KIND`.
    pub is_truncated: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hit {
    pub kind: HitKind,
    pub name: Str,
    /// The peer that a service or node was imported from; empty if local.
    pub peer: PeerName,
    /// The tag, address or ID that matched, if the name did not.
    pub matched: Str,
    /// Health of a service or node.
    pub status: Option<Health>,
    /// `true` if the hit is a service with a healthy instance. Always `false` for a node.
    #[serde(default)]
    pub has_healthy_instance: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HitKind {
    Service,
    Node,
    Peer,
    Partition,
    Namespace,
    Key,
}

impl HitKind {
    pub(crate) const fn label(self) -> &'static str {
        match self {
            Self::Service => "Service",
            Self::Node => "Node",
            Self::Peer => "Peer",
            Self::Partition => "Partition",
            Self::Namespace => "Namespace",
            Self::Key => "Key",
        }
    }
}

impl SearchResults {
    pub(super) fn read(
        reader: &Reader<'_>,
        page: &Page,
        peers: &[PeerRow],
        tenancies: &Tenancies,
        includes_keys: bool,
    ) -> Self {
        let (mut results, list) = (Self::default(), &page.list);
        if list.text.is_empty() {
            return results;
        }
        results.add(catalog::services(reader, page).into_iter().filter_map(|row| {
            let others = row.tags.iter().chain(&row.matched_instance);
            let hit = find(list, HitKind::Service, row.name.as_shared(), others)?;
            Some(Hit {
                peer: row.peer,
                status: Some(row.status),
                has_healthy_instance: row.healthy > 0,
                ..hit
            })
        }));
        results.add(catalog::nodes(reader, page).into_iter().filter_map(|row| {
            let hit = find(list, HitKind::Node, row.name.as_shared(), [&row.address])?;
            Some(Hit { peer: row.peer, status: Some(row.status), ..hit })
        }));
        let find_peer = |peer: &PeerRow| {
            find(list, HitKind::Peer, peer.name.as_shared(), [&peer.datacenter, &peer.id])
        };
        results.add(peers.iter().filter_map(find_peer));
        for (kind, names) in [
            (HitKind::Partition, &tenancies.partitions),
            (HitKind::Namespace, &tenancies.namespaces),
        ] {
            results.add(names.iter().filter_map(|name| find(list, kind, name, [])));
        }
        if includes_keys {
            let tenancy = page.location.tenancy.clone();
            let keys = reader.query(&query::KvList { tenancy, prefix: "".into() });
            results.add(keys.iter().filter_map(|entry| find(list, HitKind::Key, &entry.key, [])));
        }
        results
    }

    fn add(&mut self, mut hits: impl Iterator<Item = Hit>) {
        self.hits.extend(hits.by_ref().take(MAX_HITS_PER_KIND));
        self.is_truncated |= hits.next().is_some();
    }
}

/// Returns a hit if the search text is in `name` or in one of `others`.
fn find<'o>(
    list: &ListOptions,
    kind: HitKind,
    name: &Str,
    others: impl IntoIterator<Item = &'o Str>,
) -> Option<Hit> {
    let matched = if list.matches_text(name) {
        "".into()
    } else {
        others.into_iter().find(|text| list.matches_text(text))?.clone()
    };
    Some(Hit {
        kind,
        name: name.clone(),
        peer: "".into(),
        matched,
        status: None,
        has_healthy_instance: false,
    })
}
