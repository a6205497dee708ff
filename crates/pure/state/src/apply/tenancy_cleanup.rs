//! Emptying partitions and namespaces that are marked for deletion, step by step.

use model::{Scope, Str};

use super::Transaction;
use crate::{
    Key, Reply,
    keys::{namespace_prefix, scope_prefix},
    table::Table,
};

/// Number of rows that one cleanup command removes from each table.
const CLEANUP_ROWS: usize = 256;

impl Transaction<'_> {
    /// One step. What is not marked is left alone, so a late command does no harm.
    pub(super) fn tenancy_cleanup(&mut self, partition: &str, namespace: Option<&str>) -> Reply {
        let more = match namespace {
            Some(namespace) => self.namespace_cleanup(partition, namespace),
            None => self.partition_cleanup(partition),
        };
        Reply::Bool(more)
    }

    fn namespace_cleanup(&mut self, partition: &str, namespace: &str) -> bool {
        let key = Key::of(&[partition, namespace]);
        if self.store.namespaces.get(&key).is_none_or(|row| row.deleted_at.is_none()) {
            return false;
        }
        if self.remove_rows(&key) | self.remove_instances(partition, namespace) {
            return true;
        }
        self.end_exports_of(partition, namespace);
        self.remove(|store| &mut store.namespaces, &key);
        false
    }

    fn partition_cleanup(&mut self, partition: &str) -> bool {
        let key = Key::of(&[partition]);
        if self.store.partitions.get(&key).is_none_or(|row| row.deleted_at.is_none()) {
            return false;
        }
        let scope = Scope::local(partition);
        let nodes: Vec<Str> = self
            .store
            .nodes
            .range(&scope_prefix(&scope))
            .take(CLEANUP_ROWS)
            .map(|(_, row)| row.value.node.clone())
            .collect();
        for node in &nodes {
            self.remove_node(&scope, node);
        }
        let more = self.remove_rows(&key) | self.remove_prepared_queries(&key);
        // A peering ends as if an operator had deleted it; its row goes when what it brought is
        // gone.
        let peerings: Vec<Str> = self
            .store
            .peerings
            .range(&key)
            .map(|(_, row)| row.value.peering.name.clone())
            .collect();
        for name in &peerings {
            self.peering_delete(partition, name);
        }
        if more || !nodes.is_empty() || !peerings.is_empty() {
            // Peerings take their own time: the next step follows when one of them has gone.
            return more || !nodes.is_empty();
        }
        let namespaces: Vec<Key> =
            self.store.namespaces.range(&key).map(|(key, _)| key.clone()).collect();
        for namespace in namespaces {
            self.remove(|store| &mut store.namespaces, &namespace);
        }
        self.remove(|store| &mut store.partitions, &key);
        false
    }

    /// Removes all that is below `prefix` in tables whose rows are in namespaces; whether there may
    /// be more.
    fn remove_rows(&mut self, prefix: &Key) -> bool {
        let keys = some_keys(&self.store.kv, prefix);
        for key in &keys {
            self.remove_entry(key);
        }
        let entries = some_keys(&self.store.config, prefix);
        let mut concern_gateways = false;
        for key in &entries {
            let Some(removed) = self.remove_config_row(key) else { continue };
            self.follow_entry(Some(&removed), None);
            concern_gateways |= removed.concerns_gateways();
        }
        if concern_gateways {
            self.settle_gateways();
        }
        let exports = some_keys(&self.store.service_exports, prefix);
        for key in &exports {
            self.remove(|store| &mut store.service_exports, key);
        }
        let more = self.remove_acl_rows(prefix);
        let sessions = some_keys(&self.store.sessions, prefix);
        for key in &sessions {
            self.end_session(key);
        }
        more || [keys, entries, exports, sessions].iter().any(|removed| !removed.is_empty())
    }

    /// Removes prepared queries, which a whole partition shares; whether there may be more.
    fn remove_prepared_queries(&mut self, partition: &Key) -> bool {
        let queries = some_keys(&self.store.prepared_queries, partition);
        for key in &queries {
            self.remove_prepared_query(key);
        }
        !queries.is_empty()
    }

    /// Removes instances and checks of a namespace; whether there may be more.
    fn remove_instances(&mut self, partition: &str, namespace: &str) -> bool {
        let scope = Scope::local(partition);
        let services: Vec<(String, String)> = self
            .store
            .services_by_name
            .range(&namespace_prefix(&scope, namespace))
            .take(CLEANUP_ROWS)
            .filter_map(|(key, _)| {
                let [_, _, _, _, node, id] = key.parts_exact::<6>()?;
                Some((node, id))
            })
            .collect();
        for (node, id) in &services {
            self.remove_service(&scope, node, namespace, id);
        }
        !services.is_empty()
    }
}

/// The keys of the rows that one step removes from a table.
pub(super) fn some_keys<V>(table: &Table<V>, prefix: &Key) -> Vec<Key> {
    table.range(prefix).take(CLEANUP_ROWS).map(|(key, _)| key.clone()).collect()
}
