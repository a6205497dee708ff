//! The list of services that a peer exports. Its versions share what they have in common: a copy
//! costs nothing, and comparing two costs what differs.

use imbl::{OrdMap, ordmap::DiffItem};
use model::{QualifiedName, Str, catalog::SIDECAR_SUFFIX, tenancy::DEFAULT};

/// One version of a peer's list. The catalog ignores the case of names, so services are asked for
/// by their [folded](QualifiedName::folded) names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PeerList {
    /// How often the peer wrote each entry: a name stays until its last entry goes.
    entries: OrdMap<Entry, u32>,
}

/// A listed name. Spellings of one service sort together.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Entry {
    folded: QualifiedName,
    /// The name as the peer wrote it, unless that is the folded one.
    spelling: Option<Str>,
}

impl From<QualifiedName> for Entry {
    fn from(name: QualifiedName) -> Self {
        let folded = name.folded();
        Self { spelling: (folded.name != name.name).then_some(name.name), folded }
    }
}

impl PeerList {
    /// The names as the peer spells them, `web` or `team/web`; sorted by namespace and name.
    pub fn texts(&self) -> Vec<Str> {
        let mut names: Vec<(&Str, &Str)> = self
            .entries
            .keys()
            .map(|Entry { folded, spelling }| {
                (&folded.namespace, spelling.as_ref().unwrap_or(&folded.name))
            })
            .collect();
        names.sort();
        let text = |(namespace, name): (&Str, &Str)| match &**namespace {
            DEFAULT => name.clone(),
            _ => format!("{namespace}/{name}").into(),
        };
        names.into_iter().map(text).collect()
    }

    /// The listed services, folded; one that has several spellings comes once for each.
    pub(crate) fn names(&self) -> impl Iterator<Item = &QualifiedName> {
        self.entries.keys().map(|entry| &entry.folded)
    }

    /// Whether the service itself is on the list.
    pub(crate) fn contains(&self, folded: &QualifiedName) -> bool {
        let first = Entry { folded: folded.clone(), spelling: None };
        self.entries.get_next(&first).is_some_and(|(entry, _)| entry.folded == *folded)
    }

    /// Whether a stored service outlives this list: it is on the list, or it is the sidecar proxy
    /// of a service that is. Lists never name the proxies.
    pub(crate) fn keeps(&self, folded: &QualifiedName) -> bool {
        let service =
            |name: &str| QualifiedName { namespace: folded.namespace.clone(), name: name.into() };
        let proxied = || folded.name.strip_suffix(SIDECAR_SUFFIX).map(service);
        self.contains(folded) || proxied().is_some_and(|service| self.contains(&service))
    }

    /// The services of which a spelling is on only one of the two lists, folded.
    pub(crate) fn difference<'a>(
        &'a self,
        other: &'a Self,
    ) -> impl Iterator<Item = &'a QualifiedName> {
        self.entries.diff(&other.entries).filter_map(|item| match item {
            DiffItem::Add(entry, _) | DiffItem::Remove(entry, _) => Some(&entry.folded),
            DiffItem::Update { .. } => None,
        })
    }

    /// Adds one entry, as the peer spells it.
    pub(crate) fn insert(&mut self, name: QualifiedName) {
        let entry = Entry::from(name);
        if let Some(count) = self.entries.insert(entry.clone(), 1) {
            self.entries.insert(entry, count.saturating_add(1));
        }
    }

    /// Removes one entry, as the peer spells it.
    pub(crate) fn remove(&mut self, name: QualifiedName) {
        let entry = Entry::from(name);
        if let Some(count @ 2..) = self.entries.remove(&entry) {
            self.entries.insert(entry, count - 1);
        }
    }
}

impl FromIterator<QualifiedName> for PeerList {
    fn from_iter<I: IntoIterator<Item = QualifiedName>>(names: I) -> Self {
        let mut list = Self::default();
        names.into_iter().for_each(|name| list.insert(name));
        list
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use model::ServiceList;
    use proptest::{collection, prelude::*};

    use super::*;

    fn name() -> impl Strategy<Value = QualifiedName> {
        ("default|team", "[abAB](-sidecar-proxy|-Sidecar-Proxy){0,2}").prop_map(
            |(namespace, name)| QualifiedName { namespace: namespace.into(), name: name.into() },
        )
    }

    proptest! {
        /// `ServiceList` is the rule by which logs of earlier releases are replayed.
        #[test]
        fn it_keeps_what_a_whole_list_kept(names in collection::vec(name(), 0..8), asked in name()) {
            let whole: ServiceList = names.iter().collect();
            let list: PeerList = names.into_iter().collect();
            let QualifiedName { namespace, name } = &asked;
            prop_assert_eq!(list.contains(&asked.folded()), whole.contains(namespace, name));
            prop_assert_eq!(list.keeps(&asked.folded()), whole.keeps(namespace, name));
        }

        #[test]
        fn no_difference_hides_behind_what_versions_share(
            toggled in collection::btree_set(0..1_200_u32, 0..40),
        ) {
            let name = |number: u32| QualifiedName::plain(&format!("{number:04}"));
            let before: PeerList = (0..1_200).step_by(2).map(name).collect();
            let mut list = before.clone();
            for &number in &toggled {
                if number % 2 == 0 { list.remove(name(number)) } else { list.insert(name(number)) }
            }
            let found: BTreeSet<QualifiedName> = before.difference(&list).cloned().collect();
            prop_assert_eq!(found, toggled.into_iter().map(name).collect::<BTreeSet<_>>());
        }
    }
}
