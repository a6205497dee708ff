//! Indexes that the first releases did not have, so that questions cost what their answers are
//! long: checks by status, and the names of services. Snapshots of those releases do not hold them.

use model::{HealthCheck, NodeService, QualifiedName, Scope};

use super::{node_ids, transaction::Transaction};
use crate::{
    Key, Store,
    keys::{instance_of_name_index, name_prefix, status_key},
};

/// Keeps `checks_by_status` when a check becomes `now` (absent: it is removed).
pub(super) fn list_status(
    tx: &mut Transaction<'_>,
    scope: &Scope,
    node: &str,
    before: Option<&HealthCheck>,
    now: Option<&HealthCheck>,
) {
    let [old, new] = [before, now].map(|check| Some(status_key(scope, node, check?)));
    if let Some(old) = old.filter(|old| Some(old) != new.as_ref()) {
        tx.remove(|store| &mut store.checks_by_status, &old);
    }
    // Also if the status stays: the row's index is that of its check.
    if let Some(new) = new {
        tx.put(|store| &mut store.checks_by_status, new, ());
    }
}

/// Keeps `service_names` after a change of an instance, which may have been the first or the
/// last of its name.
pub(super) fn list_service_name(tx: &mut Transaction<'_>, scope: &Scope, changed: &NodeService) {
    if !scope.peer.is_empty() {
        return;
    }
    let key = name_prefix(scope, &changed.namespace, &changed.service);
    let listed = tx.store.service_names.get(&key);
    // A proxy that comes or goes says nothing about the others, which may be many.
    if listed.is_none() && !changed.kind.is_empty() {
        return;
    }
    let name = typical_name(tx.store, &key);
    if listed.map(|listed| &**listed) == name.as_ref() {
        return;
    }
    match name {
        Some(name) => tx.put(|store| &mut store.service_names, key, name),
        None => drop(tx.remove(|store| &mut store.service_names, &key)),
    }
}

/// The name of a service as its first typical instance, which is one without a kind, spells it.
fn typical_name(store: &Store, service: &Key) -> Option<QualifiedName> {
    let instances = store.services_by_name.range(service);
    let mut rows =
        instances.filter_map(|(key, _)| store.services.get(&instance_of_name_index(key)?));
    rows.find(|instance| instance.kind.is_empty()).map(|instance| QualifiedName {
        namespace: instance.namespace.clone(),
        name: instance.service.clone(),
    })
}

/// Fills the tables of this file if they are empty, as after a snapshot of an earlier release.
pub(crate) fn fill_later_indexes(store: &mut Store) {
    store.config_index.refresh(&store.config);
    node_ids::fill_node_id_index(store);
    if store.checks_by_status.is_new() {
        // What went before is not known one by one, so that the index of every answer is that
        // of the newest change.
        store.checks_by_status.floor = store.checks.newest();
        for (key, row) in &store.checks.rows {
            let Some([partition, peer, node, ..]) = key.parts_exact::<5>() else { continue };
            let scope = Scope { partition: partition.into(), peer: peer.into() };
            store.checks_by_status.put(row.index, status_key(&scope, &node, &row.value), ());
        }
    }
    if store.service_names.is_new() {
        store.service_names.floor = store.services.newest();
        for (key, row) in &store.services.rows {
            let Some([partition, peer, ..]) = key.parts_exact::<5>() else { continue };
            let NodeService { namespace, service, kind, .. } = &*row.value;
            let key = name_prefix(&Scope::local(&partition), namespace, service);
            if peer.is_empty()
                && kind.is_empty()
                && store.service_names.get(&key).is_none()
                && let Some(name) = typical_name(store, &key)
            {
                store.service_names.put(row.index, key, name);
            }
        }
    }
}
