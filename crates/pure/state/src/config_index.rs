//! Index of config entries by kind and by the services they reference.
//!
//! The index is derived from the `config` table and is not stored. It tracks which version of the
//! table it describes, so writing the table directly only causes a rebuild.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::Arc,
};

use imbl::OrdMap;
use model::{
    ConfigEntry,
    mesh::{config_graph::linked_services, discovery_chain::ServiceId},
};

use crate::{
    Key,
    key_map::KeyMap,
    table::{Row, Table, visits},
};

/// In-memory secondary index of config entries. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct ConfigIndex(Arc<Contents>);

#[derive(Clone, Default)]
struct Contents {
    /// The version of the `config` table's rows from which this index was built.
    rows: KeyMap<Row<ConfigEntry>>,
    /// Config entries, keyed by a group key and their key in the table. Each entry is in the group
    /// of its kind. It is also in one group per service that it references, keyed by kind,
    /// partition, namespace and lowercase service name.
    groups: OrdMap<(Key, Key), Arc<ConfigEntry>>,
    /// Number of entries of each kind.
    counts: BTreeMap<&'static str, usize>,
}

impl ConfigIndex {
    /// Returns `true` if the index matches this version of the table.
    pub(crate) fn is_current(&self, table: &Table<ConfigEntry>) -> bool {
        self.0.rows.ptr_eq(&table.rows)
    }

    /// Rebuilds the index if it is stale.
    pub(crate) fn refresh(&mut self, table: &Table<ConfigEntry>) {
        if self.is_current(table) {
            return;
        }
        let mut contents = Contents { rows: table.rows.clone(), ..Contents::default() };
        for (key, row) in &table.rows {
            visits::record();
            contents.insert(key, &row.value);
        }
        self.0 = Arc::new(contents);
    }

    /// Updates the index after `key` was written or removed. The index must have been up to date
    /// before that change.
    pub(crate) fn update(&mut self, table: &Table<ConfigEntry>, key: &Key) {
        let contents = Arc::make_mut(&mut self.0);
        let before = std::mem::replace(&mut contents.rows, table.rows.clone());
        for group in before.get(key).map(|row| entry_groups(&row.value)).unwrap_or_default() {
            contents.groups.remove(&(group, key.clone()));
        }
        if let Some(row) = before.get(key) {
            contents.counts.entry(row.value.kind()).and_modify(|count| *count -= 1);
        }
        if let Some(entry) = table.get(key) {
            contents.insert(key, entry);
        }
    }

    /// Returns the number of entries of each kind that has any.
    pub(crate) fn counts(&self) -> BTreeMap<&'static str, usize> {
        let mut counts = self.0.counts.clone();
        counts.retain(|_, count| *count > 0);
        counts
    }

    /// Returns all config entries of a kind, in key order.
    pub(crate) fn entries_of_kind(&self, kind: &str) -> Vec<&ConfigEntry> {
        self.group_entries(&Key::of(&[kind]))
    }

    /// Returns the config entries of a kind that reference `service`, in key order.
    pub(crate) fn entries_referencing(&self, kind: &str, service: &ServiceId) -> Vec<&ConfigEntry> {
        self.group_entries(&reference_group_key(kind, service))
    }

    fn group_entries(&self, group: &Key) -> Vec<&ConfigEntry> {
        let from = self.0.groups.range((group.clone(), Key::of(&[]))..);
        let entries = from.take_while(|((of, _), _)| of == group).inspect(|_| visits::record());
        entries.map(|(_, entry)| &**entry).collect()
    }
}

impl Contents {
    fn insert(&mut self, key: &Key, entry: &Arc<ConfigEntry>) {
        *self.counts.entry(entry.kind()).or_default() += 1;
        for group in entry_groups(entry) {
            self.groups.insert((group, key.clone()), Arc::clone(entry));
        }
    }
}

impl fmt::Debug for ConfigIndex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConfigIndex").finish_non_exhaustive()
    }
}

fn entry_groups(entry: &ConfigEntry) -> Vec<Key> {
    // Many routes can lead to one service, and each key copies its name.
    let services: BTreeSet<ServiceId> = linked_services(entry).into_iter().collect();
    let links = services.iter().map(|service| reference_group_key(entry.kind(), service));
    links.chain([Key::of(&[entry.kind()])]).collect()
}

fn reference_group_key(kind: &str, ServiceId { tenancy, name }: &ServiceId) -> Key {
    Key::of(&[kind, &tenancy.partition, &tenancy.namespace, &name.key()])
}
