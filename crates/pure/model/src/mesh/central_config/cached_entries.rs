//! A cache of config entries outside the state store, for agents that fetch them from a server.

use std::{collections::BTreeMap, sync::Arc};

use crate::{ConfigEntry, ServiceName, Str, Tenancy, config_entry::Entries};

/// A snapshot of the `proxy-defaults` and `service-defaults` entries.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CachedEntries(BTreeMap<EntryKey, Arc<ConfigEntry>>);

/// Cache key of an entry: its kind, partition, namespace and lowercased name.
type EntryKey = (String, Str, Str, ServiceName);

impl CachedEntries {
    /// The entry kinds that affect proxy configuration.
    pub const KINDS: [&str; 2] = ["proxy-defaults", "service-defaults"];
}

impl FromIterator<Arc<ConfigEntry>> for CachedEntries {
    fn from_iter<I: IntoIterator<Item = Arc<ConfigEntry>>>(entries: I) -> Self {
        let with_id = |entry: Arc<ConfigEntry>| {
            let tenancy = entry.tenancy();
            let partition = tenancy.partition().clone();
            let namespace = tenancy.namespace().clone();
            let id = (
                entry.kind().to_owned(),
                partition,
                namespace,
                ServiceName::of(entry.name()).folded(),
            );
            (id, entry)
        };
        Self(entries.into_iter().map(with_id).collect())
    }
}

impl Entries for CachedEntries {
    fn entry(&self, tenancy: &Tenancy, kind: &str, name: &str) -> Option<&ConfigEntry> {
        let Tenancy { partition, namespace } = tenancy.clone();
        self.0
            .get(&(kind.to_owned(), partition, namespace, ServiceName::of(name).folded()))
            .map(|entry| &**entry)
    }

    fn entries(&self, kind: &str) -> Vec<&ConfigEntry> {
        self.0.values().map(|entry| &**entry).filter(|entry| entry.kind() == kind).collect()
    }
}
