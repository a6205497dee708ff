//! Rebuilds the secondary indexes that are missing from the snapshots of earlier releases.

use model::{NodeService, QualifiedName, Scope};

use crate::{
    Key, Store,
    import_usage::UsageIndex,
    keys::{name_prefix, node_id_key, service_key_from_name_index, status_key},
};

/// Returns a service's name as spelled by its first instance that is neither a proxy nor a gateway.
/// Returns `None` if there is no such instance.
pub(crate) fn typical_service_name(store: &Store, service: &Key) -> Option<QualifiedName> {
    let instances = store.services_by_name.range(service);
    let mut rows =
        instances.filter_map(|(key, _)| store.services.get(&service_key_from_name_index(key)?));
    rows.find(|instance| instance.kind.is_typical()).map(|instance| QualifiedName {
        namespace: instance.namespace.clone(),
        name: instance.service.clone(),
    })
}

/// Builds the secondary indexes that are empty because the store was loaded from a snapshot of an
/// earlier release.
pub(crate) fn fill_derived_indexes(store: &mut Store) {
    store.config_index.refresh(&store.config);
    store.import_usage = count_imports(store);
    store.local_counts =
        crate::local_counts::LocalCounts::of(&store.nodes, &store.services, &store.checks);
    let hosts = store.joined_hosts.rows.iter();
    store.host_keys = hosts.filter_map(|(key, row)| Some((row.value.id?, key.clone()))).collect();
    fill_node_id_index(store);
    if store.checks_by_status.is_unused() {
        // The Raft indexes of earlier deletions are unknown. Set the floor to the latest change of
        // any check, so that no query's index can decrease.
        store.checks_by_status.floor = store.checks.max_index();
        for (key, row) in &store.checks.rows {
            let Some([partition, peer, node, ..]) = key.parts_exact::<5>() else { continue };
            let scope = Scope { partition: partition.into(), peer: peer.into() };
            store.checks_by_status.put(row.index, status_key(&scope, &node, &row.value), ());
        }
    }
    if store.service_names.is_unused() {
        store.service_names.floor = store.services.max_index();
        for (key, row) in &store.services.rows {
            let Some([partition, peer, ..]) = key.parts_exact::<5>() else { continue };
            let NodeService { namespace, service, kind, .. } = &*row.value;
            let key = name_prefix(&Scope::local(&partition), namespace, service);
            if peer.is_empty()
                && kind.is_empty()
                && store.service_names.get(&key).is_none()
                && let Some(name) = typical_service_name(store, &key)
            {
                store.service_names.put(row.index, key, name);
            }
        }
    }
}

pub(crate) fn count_imports(store: &Store) -> UsageIndex {
    let mut usage = UsageIndex::default();
    usage.count(&store.nodes);
    usage.count(&store.services);
    usage.count(&store.checks);
    usage
}

/// Builds `nodes_by_id` after reading a snapshot that was written without it.
fn fill_node_id_index(store: &mut Store) {
    if !store.nodes_by_id.is_unused() {
        return;
    }
    for (key, row) in &store.nodes.rows {
        let Some([partition, peer, name]) = key.parts_exact::<3>() else { continue };
        let scope = Scope { partition: partition.into(), peer: peer.into() };
        if let Some(key) = node_id_key(&scope, &row.value.id, &name) {
            store.nodes_by_id.put(row.index, key, ());
        }
    }
}
