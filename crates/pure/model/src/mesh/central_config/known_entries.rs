//! Entries outside of the store, for an agent that keeps what a server told it.

use std::{collections::BTreeMap, sync::Arc};

use crate::{ConfigEntry, Str, Tenancy, config_entry::Entries};

/// The entries about proxies and their services, as somebody knew them last.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KnownEntries(BTreeMap<Id, Arc<ConfigEntry>>);

/// Kind, partition, namespace and, as case makes no difference, the name in lower case.
type Id = (String, Str, Str, String);

impl KnownEntries {
    /// The kinds that matter.
    pub const KINDS: [&str; 2] = ["proxy-defaults", "service-defaults"];
}

impl FromIterator<Arc<ConfigEntry>> for KnownEntries {
    fn from_iter<I: IntoIterator<Item = Arc<ConfigEntry>>>(entries: I) -> Self {
        let with_id = |entry: Arc<ConfigEntry>| {
            let place = entry.tenancy();
            let (partition, namespace) = (place.partition().clone(), place.namespace().clone());
            let id = (entry.kind().to_owned(), partition, namespace, entry.name().to_lowercase());
            (id, entry)
        };
        Self(entries.into_iter().map(with_id).collect())
    }
}

impl Entries for KnownEntries {
    fn entry(&self, tenancy: &Tenancy, kind: &str, name: &str) -> Option<&ConfigEntry> {
        let Tenancy { partition, namespace } = tenancy.clone();
        self.0
            .get(&(kind.to_owned(), partition, namespace, name.to_lowercase()))
            .map(|entry| &**entry)
    }

    fn entries(&self, kind: &str) -> Vec<&ConfigEntry> {
        self.0.values().map(|entry| &**entry).filter(|entry| entry.kind() == kind).collect()
    }
}
