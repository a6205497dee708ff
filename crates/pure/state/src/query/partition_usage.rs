//! The query for the rows and bytes that each partition stores.

use std::collections::BTreeMap;

use model::{
    Str, Tenancy,
    acl::{Access::Read, Permission, Required, Resource},
    tenancy::DEFAULT,
};
use serde::{Deserialize, Serialize};

use super::{Filter, KeyListPolicy, StoreQuery};
use crate::{Key, Reader, apply::peering_history, msgpack, table::Table};

/// Kind of the nodes, instances and checks that come from peers.
const IMPORTED: &str = "imported";

/// Query for the usage of partitions, largest first. It encodes their rows, so for all partitions
/// it costs about as much as a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PartitionUsageList {
    /// The only partition to measure. The default one stands for all, because its operators run the
    /// servers.
    pub partition: Str,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct StoredSize {
    pub rows: u64,
    /// Size of the keys and values as a snapshot encodes them, without indexes.
    pub bytes: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct PartitionUsage {
    pub partition: Str,
    pub total: StoredSize,
    /// The kinds of data that have rows.
    pub kinds: BTreeMap<Str, StoredSize>,
}

impl StoreQuery for PartitionUsageList {
    type Rows = Vec<PartitionUsage>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        let store = reader.store;
        let only = Some(&*self.partition).filter(|partition| *partition != DEFAULT);
        let mut sums = Sums { reader, only, partitions: BTreeMap::new(), buffer: Vec::new() };
        let names = reader.range(&store.partitions, &Key::of(&[]));
        for name in names.iter().map(|(_, row)| &*row.name).chain([DEFAULT]) {
            if sums.covers(name) {
                sums.partitions.entry(name.into()).or_default();
            }
        }
        sums.add_catalog("nodes", &store.nodes);
        sums.add_catalog("service-instances", &store.services);
        sums.add_catalog("checks", &store.checks);
        sums.add_keyed("coordinates", &store.coordinates);
        sums.add_keyed("kv", &store.kv);
        sums.add_keyed("sessions", &store.sessions);
        sums.add_keyed("prepared-queries", &store.prepared_queries);
        sums.add_keyed("config-entries", &store.config);
        sums.add_keyed("config-history", &store.config_history);
        sums.add_keyed("service-exports", &store.service_exports);
        sums.add_keyed("virtual-ips", &store.virtual_addresses);
        sums.add_keyed("namespaces", &store.namespaces);
        sums.add_keyed("acl-tokens", &store.acl_tokens);
        sums.add_keyed("acl-policies", &store.acl_policies);
        sums.add_keyed("acl-roles", &store.acl_roles);
        sums.add_keyed("acl-auth-methods", &store.acl_auth_methods);
        sums.add_keyed("acl-binding-rules", &store.acl_binding_rules);
        sums.add_keyed("peerings", &store.peerings);
        sums.add_keyed("trust-bundles", &store.trust_bundles);
        sums.add_keyed("peer-removals", &store.peer_removals);
        sums.add_keyed("peering-terms", &store.peering_terms);
        sums.add_keyed("former-groups", &store.former_groups);
        sums.add_keyed("hosts", &store.joined_hosts);
        sums.add_keyed("removed-hosts", &store.removals);
        sums.add_keyed("reserved-names", &store.reserved_names);
        sums.add_owned("join-tokens", &store.join_tokens, |_, it| &it.info.partition);
        sums.add_owned("deleted-peerings", &store.farewells, |_, it| &it.row.peering.partition);
        sums.add_owned("peering-history", &store.peering_history, |key, _| {
            peering_history::partition_of(store, key)
        });
        sums.finish()
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Permission::unnamed(Resource::Operator, Read, &Tenancy::of_partition(&self.partition))
    }

    fn filter(&self) -> Filter<Self> {
        Filter::none()
    }
}

impl StoredSize {
    const fn add(&mut self, other: Self) {
        self.rows += other.rows;
        self.bytes += other.bytes;
    }
}

/// The sizes of the tables that were read so far, by partition and kind.
struct Sums<'r, 's> {
    reader: &'r Reader<'s>,
    /// The partition to measure, or `None` for all.
    only: Option<&'r str>,
    partitions: BTreeMap<Str, BTreeMap<Str, StoredSize>>,
    /// Reused to encode each row.
    buffer: Vec<u8>,
}

impl<'s> Sums<'_, 's> {
    fn covers(&self, partition: &str) -> bool {
        self.only.is_none_or(|only| only == partition)
    }

    /// Adds a table whose keys start with the partition.
    fn add_keyed<V: Serialize>(&mut self, kind: &str, table: &Table<V>) {
        self.add_groups(table, 1, |_| kind);
    }

    /// Adds a table whose keys start with the partition and the peer.
    fn add_catalog<V: Serialize>(&mut self, kind: &str, table: &Table<V>) {
        self.add_groups(table, 2, |it| if it.has_empty_second_part() { kind } else { IMPORTED });
    }

    /// Adds each range of keys that share their first `parts` parts.
    fn add_groups<'k, V: Serialize>(
        &mut self,
        table: &Table<V>,
        parts: usize,
        kind: impl Fn(&Key) -> &'k str,
    ) {
        let covered = Key::of(self.only.as_slice());
        self.reader.watch(table, &covered);
        for prefix in table.groups(&covered, parts).filter_map(|key| key.head(parts)) {
            let mut size = StoredSize::default();
            for (key, row) in table.range(&prefix) {
                size.add(self.measure(key, &*row.value));
            }
            if let Some(partition) = prefix.parts().first() {
                self.add(partition, kind(&prefix), size);
            }
        }
    }

    /// Adds a bounded table whose keys lack the partition.
    fn add_owned<V: Serialize>(
        &mut self,
        kind: &str,
        table: &'s Table<V>,
        partition: impl Fn(&Key, &'s V) -> &'s str,
    ) {
        for (key, value) in self.reader.range(table, &Key::of(&[])) {
            let partition = partition(key, value);
            if self.covers(partition) {
                let size = self.measure(key, &**value);
                self.add(partition, kind, size);
            }
        }
    }

    fn measure<V: Serialize>(&mut self, key: &Key, value: &V) -> StoredSize {
        self.buffer.clear();
        // Cannot fail, because snapshots encode the same rows.
        self.buffer = msgpack::write(std::mem::take(&mut self.buffer), value).unwrap_or_default();
        StoredSize { rows: 1, bytes: (key.bytes().len() + self.buffer.len()) as u64 }
    }

    fn add(&mut self, partition: &str, kind: &str, size: StoredSize) {
        let kinds = self.partitions.entry(partition.into()).or_default();
        kinds.entry(kind.into()).or_default().add(size);
    }

    fn finish(self) -> Vec<PartitionUsage> {
        let usage = |(partition, kinds): (Str, BTreeMap<Str, StoredSize>)| {
            let mut total = StoredSize::default();
            kinds.values().for_each(|size| total.add(*size));
            PartitionUsage { partition, total, kinds }
        };
        let mut rows: Vec<PartitionUsage> = self.partitions.into_iter().map(usage).collect();
        rows.sort_by_key(|row| std::cmp::Reverse(row.total.bytes));
        rows
    }
}
