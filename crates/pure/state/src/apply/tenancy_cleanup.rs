//! Incrementally empties partitions and namespaces that are marked for deletion.

use model::{NodeName, PeerName, Scope};

use super::{
    acl, catalog, config_rows, former_groups, join, kv, peering, peering_terms, prepared_query,
    removals, service_exports, session, transaction::Transaction, virtual_address_sync,
};
use crate::{
    Key, Reply,
    keys::{namespace_prefix, scope_prefix},
    table::Table,
};

/// Maximum number of rows that one cleanup command removes from each table.
const CLEANUP_BATCH_SIZE: usize = 256;

/// Removes one batch of rows from a partition or namespace that is marked for deletion. Does
/// nothing if it is not marked, so a delayed command is harmless.
pub(super) fn run_step(
    tx: &mut Transaction<'_>,
    partition: &str,
    namespace: Option<&str>,
) -> Reply {
    let has_more = match namespace {
        Some(namespace) => clean_up_namespace(tx, partition, namespace),
        None => clean_up_partition(tx, partition),
    };
    Reply::Bool(has_more)
}

fn clean_up_namespace(tx: &mut Transaction<'_>, partition: &str, namespace: &str) -> bool {
    let key = Key::of(&[partition, namespace]);
    if tx.store.namespaces.get(&key).is_none_or(|row| row.deleted_at.is_none()) {
        return false;
    }
    if remove_rows(tx, &key) | remove_instances(tx, partition, namespace) {
        return true;
    }
    service_exports::remove_namespace_exports(tx, partition, namespace);
    tx.remove(|store| &mut store.namespaces, &key);
    false
}

fn clean_up_partition(tx: &mut Transaction<'_>, partition: &str) -> bool {
    let key = Key::of(&[partition]);
    if tx.store.partitions.get(&key).is_none_or(|row| row.deleted_at.is_none()) {
        return false;
    }
    let scope = Scope::local(partition);
    let nodes: Vec<NodeName> = tx
        .store
        .nodes
        .range(&scope_prefix(&scope))
        .take(CLEANUP_BATCH_SIZE)
        .map(|(_, row)| row.value.node.clone())
        .collect();
    for node in &nodes {
        catalog::remove_node(tx, &scope, node);
    }
    let has_more = remove_rows(tx, &key) | remove_prepared_queries(tx, &key);
    // Mark the partition's peerings for deletion, as an operator would. Peering cleanup removes
    // each peering after its imported data.
    let peerings: Vec<PeerName> =
        tx.store.peerings.range(&key).map(|(_, row)| row.value.peering.name.clone()).collect();
    for name in &peerings {
        peering::delete(tx, partition, name);
    }
    if has_more || !nodes.is_empty() || !peerings.is_empty() {
        // Do not report more work if only peerings remain. They are cleaned up by separate
        // commands, and the removal of a peering triggers the next step of this cleanup.
        return has_more || !nodes.is_empty();
    }
    let namespaces: Vec<Key> =
        tx.store.namespaces.range(&key).map(|(key, _)| key.clone()).collect();
    for namespace in namespaces {
        tx.remove(|store| &mut store.namespaces, &namespace);
    }
    removals::remove_hosts_of(tx, partition);
    join::remove_partition(tx, partition);
    peering_terms::remove_partition(tx, partition);
    former_groups::remove_partition(tx, partition);
    tx.remove(|store| &mut store.partitions, &key);
    false
}

/// Removes a batch of rows under `prefix` from the namespaced tables. Returns `true` if more may
/// remain.
fn remove_rows(tx: &mut Transaction<'_>, prefix: &Key) -> bool {
    let keys = next_batch(&tx.store.kv, prefix);
    for key in &keys {
        kv::remove_entry(tx, key);
    }
    let entries = next_batch(&tx.store.config, prefix);
    let mut affects_gateways = false;
    for key in &entries {
        let Some(removed) = config_rows::remove_row(tx, key) else { continue };
        virtual_address_sync::on_config_change(tx, Some(&removed), None);
        affects_gateways |= removed.affects_gateway_status();
    }
    if affects_gateways {
        config_rows::reconcile_gateways(tx);
    }
    let exports = next_batch(&tx.store.service_exports, prefix);
    for key in &exports {
        tx.remove(|store| &mut store.service_exports, key);
    }
    let has_more = remove_acl_rows(tx, prefix);
    let sessions = next_batch(&tx.store.sessions, prefix);
    for key in &sessions {
        session::invalidate_session(tx, key);
    }
    has_more || [keys, entries, exports, sessions].iter().any(|removed| !removed.is_empty())
}

/// Removes a batch of ACL objects under `prefix`. Returns `true` if more may remain.
fn remove_acl_rows(tx: &mut Transaction<'_>, prefix: &Key) -> bool {
    let tokens = next_batch(&tx.store.acl_tokens, prefix);
    let policies = next_batch(&tx.store.acl_policies, prefix);
    let roles = next_batch(&tx.store.acl_roles, prefix);
    let methods = next_batch(&tx.store.acl_auth_methods, prefix);
    let rules = next_batch(&tx.store.acl_binding_rules, prefix);
    for key in &tokens {
        acl::tokens::remove(tx, key);
    }
    for key in &policies {
        // Cannot fail: the key was just listed.
        let _ = acl::delete_policy(tx, key);
    }
    for key in &roles {
        let _ = acl::delete_role(tx, key);
    }
    for key in &methods {
        tx.remove(|store| &mut store.acl_auth_methods, key);
    }
    for key in &rules {
        tx.remove(|store| &mut store.acl_binding_rules, key);
    }
    [tokens, policies, roles, methods, rules].iter().any(|keys| !keys.is_empty())
}

/// Removes a batch of the partition's prepared queries. Returns `true` if more may remain.
fn remove_prepared_queries(tx: &mut Transaction<'_>, partition: &Key) -> bool {
    let queries = next_batch(&tx.store.prepared_queries, partition);
    for key in &queries {
        prepared_query::remove_prepared_query(tx, key);
    }
    !queries.is_empty()
}

/// Removes a batch of the namespace's instances and their checks. Returns `true` if more may
/// remain.
fn remove_instances(tx: &mut Transaction<'_>, partition: &str, namespace: &str) -> bool {
    let scope = Scope::local(partition);
    let services: Vec<(String, String)> = tx
        .store
        .services_by_name
        .range(&namespace_prefix(&scope, namespace))
        .take(CLEANUP_BATCH_SIZE)
        .filter_map(|(key, _)| {
            let [_, _, _, _, node, id] = key.parts_exact::<6>()?;
            Some((node, id))
        })
        .collect();
    for (node, id) in &services {
        catalog::remove_service(tx, &scope, node, namespace, id);
    }
    !services.is_empty()
}

/// Returns the next batch of keys under `prefix` to remove from `table`.
fn next_batch<V>(table: &Table<V>, prefix: &Key) -> Vec<Key> {
    table.range(prefix).take(CLEANUP_BATCH_SIZE).map(|(key, _)| key.clone()).collect()
}
