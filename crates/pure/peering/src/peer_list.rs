//! Immutable, structurally shared list of the services that a peer exports. Cloning is O(1), and
//! the cost of comparing two versions is proportional to their differences.

use imbl::{OrdMap, ordmap::DiffItem};
use model::{QualifiedName, ServiceName, Str, catalog::SIDECAR_SUFFIX, tenancy::DEFAULT};

/// One version of a peer's service list. The catalog is case-insensitive, so lookups take names
/// that are already lowercased with [`QualifiedName::case_folded`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PeerList {
    /// Number of occurrences of each entry. A name stays listed until its last occurrence is
    /// removed.
    entries: OrdMap<Entry, u32>,
}

/// A service name on the list. Entries that differ only in letter case sort next to each other.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Entry {
    folded: QualifiedName,
    /// The name as the peer spelled it, if that differs from the lowercase form.
    spelling: Option<ServiceName>,
}

impl From<QualifiedName> for Entry {
    fn from(name: QualifiedName) -> Self {
        let folded = name.case_folded();
        Self { spelling: (folded.name != name.name).then_some(name.name), folded }
    }
}

impl PeerList {
    /// Returns the names in the peer's spelling (`web` or `team/web`), sorted by namespace and
    /// name.
    pub fn display_names(&self) -> Vec<Str> {
        let mut names: Vec<(&Str, &ServiceName)> = self
            .entries
            .keys()
            .map(|Entry { folded, spelling }| {
                (&folded.namespace, spelling.as_ref().unwrap_or(&folded.name))
            })
            .collect();
        names.sort();
        let display_name = |(namespace, name): (&Str, &ServiceName)| match &**namespace {
            DEFAULT => name.clone().into(),
            _ => format!("{namespace}/{name}").into(),
        };
        names.into_iter().map(display_name).collect()
    }

    pub(crate) fn shares_entries_with(&self, other: &Self) -> bool {
        (self.entries.is_empty() && other.entries.is_empty()) || self.entries.ptr_eq(&other.entries)
    }

    /// Iterates over the lowercased names. A name that is listed in several spellings is yielded
    /// once for each.
    pub(crate) fn names(&self) -> impl Iterator<Item = &QualifiedName> {
        self.entries.keys().map(|entry| &entry.folded)
    }

    /// Returns `true` if the list names this service. The sidecar proxy of a listed service does
    /// not count as listed.
    pub(crate) fn contains(&self, folded: &QualifiedName) -> bool {
        let first = Entry { folded: folded.clone(), spelling: None };
        self.entries.get_next(&first).is_some_and(|(entry, _)| entry.folded == *folded)
    }

    /// Returns `true` if a stored service should be kept when this list is applied. A service is
    /// kept if it is listed or is the sidecar proxy of a listed service, because lists never name
    /// proxies.
    pub(crate) fn retains(&self, folded: &QualifiedName) -> bool {
        let service =
            |name: &str| QualifiedName { namespace: folded.namespace.clone(), name: name.into() };
        let proxied = || folded.name.strip_suffix(SIDECAR_SUFFIX).map(service);
        self.contains(folded) || proxied().is_some_and(|service| self.contains(&service))
    }

    /// Iterates over the lowercased names of the entries that are in only one of the two lists.
    pub(crate) fn difference<'a>(
        &'a self,
        other: &'a Self,
    ) -> impl Iterator<Item = &'a QualifiedName> {
        self.entries.diff(&other.entries).filter_map(|item| match item {
            DiffItem::Add(entry, _) | DiffItem::Remove(entry, _) => Some(&entry.folded),
            DiffItem::Update { .. } => None,
        })
    }

    /// Adds one occurrence of `name`, preserving its case.
    pub(crate) fn insert(&mut self, name: QualifiedName) {
        let entry = Entry::from(name);
        if let Some(count) = self.entries.insert(entry.clone(), 1) {
            self.entries.insert(entry, count.saturating_add(1));
        }
    }

    /// Removes one occurrence of `name` with exactly this case.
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
        /// The result must match `ServiceList`, which is used to replay Raft logs written by
        /// earlier releases.
        #[test]
        fn agrees_with_service_list(names in collection::vec(name(), 0..8), lookup in name()) {
            let reference: ServiceList = names.iter().collect();
            let list: PeerList = names.into_iter().collect();
            let QualifiedName { namespace, name } = &lookup;
            prop_assert_eq!(list.contains(&lookup.case_folded()), reference.contains(namespace, name));
            prop_assert_eq!(list.retains(&lookup.case_folded()), reference.should_retain(namespace, name));
        }

        #[test]
        fn difference_finds_all_changes_despite_sharing(
            toggled in collection::btree_set(0..1_200_u32, 0..40),
        ) {
            let name = |number: u32| QualifiedName::in_default_namespace(&format!("{number:04}"));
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
