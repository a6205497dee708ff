//! Prepares the rows of a patch, and adds those of new instances.
//!
//! Other commands wait while a large update is published. Staging therefore does all the work that
//! does not depend on the store, and a new instance then costs little more than its insertions.
//! Whether an instance takes this path depends only on the store and the patch, and its effect
//! equals that of [`ImportedInstance::put`].

use std::sync::{Arc, LazyLock};

use model::{HealthCheck, Indexed, Scope};

use super::{
    catalog,
    import_instance::{ImportTarget, ImportedInstance},
    transaction::Transaction,
    virtual_addresses,
};
use crate::{
    Store,
    import_state::prepared::{PatchNames, PreparedCheck, PreparedInstance, PreparedPatch},
    import_usage::{Arithmetic, Charged},
    keys::{IndexKeys, check_key, index_keys, instance_check_key, node_id_key, status_key},
    service_patch::ServicePatch,
};

/// The value of every secondary index entry, shared to save an allocation for each.
pub(super) static INDEX_ENTRY: LazyLock<Arc<()>> = LazyLock::new(Arc::default);

/// Prepares `patch`, which is `last` or a part that is published with it. The last part decides the
/// case of the service's name.
pub(super) fn prepare(
    target: &ImportTarget,
    patch: &ServicePatch,
    last: &ServicePatch,
) -> PreparedPatch {
    let rows = patch.upserts.iter().map(|row| target.normalize(&last.namespace, &last.name, row));
    PreparedPatch {
        names: names_of(target, last),
        upserts: rows.map(prepare_instance).collect(),
        removed: patch.removed.clone(),
        removed_node_checks: patch.removed_node_checks.clone(),
    }
}

pub(super) fn names_of(target: &ImportTarget, patch: &ServicePatch) -> PatchNames {
    PatchNames {
        partition: target.scope.partition.clone(),
        peer: target.peer_name.clone(),
        namespace: patch.namespace.clone(),
        service: patch.name.clone(),
    }
}

fn prepare_instance(instance: ImportedInstance<'_>) -> PreparedInstance {
    let node_key = instance.node_key();
    let service_key = instance.service_key();
    let ImportedInstance { scope, node, service, checks } = instance;
    let is_own =
        |check: &HealthCheck| check.service_id == service.id && check.encoding_hints.is_none();
    let is_self_contained = !scope.is_local()
        && !service.id.is_empty()
        && service.encoding_hints.is_none()
        && checks.values().all(is_own);
    let node_charge = node.charge(&node_key);
    let mut charge = node_charge.plus(service.charge(&service_key));
    let mut prepared_checks = Vec::with_capacity(checks.len());
    for mut check in checks.into_values() {
        if !check.service_id.is_empty() {
            check.service_name = service.service.clone();
            check.service_tags.clone_from(&service.tags);
        }
        let key = check_key(scope, &node.node, &check.namespace, &check.check_id);
        charge = charge.plus(check.charge(&key));
        prepared_checks.push(PreparedCheck {
            key,
            by_instance: instance_check_key(scope, &node.node, &check),
            by_status: status_key(scope, &node.node, &check),
            row: Arc::new(check),
        });
    }
    PreparedInstance {
        index_keys: index_keys(scope, &node.node, &service),
        node_key,
        node_id_key: node_id_key(scope, &node.id, &node.node),
        node: Arc::new(node),
        service_key,
        service: Arc::new(service),
        checks: prepared_checks,
        charge,
        node_charge,
        is_self_contained,
    }
}

/// Converts an instance that [`add`] cannot write.
pub(super) fn into_imported(scope: &Scope, instance: PreparedInstance) -> ImportedInstance<'_> {
    let checks = instance.checks.into_iter().map(|check| Arc::unwrap_or_clone(check.row));
    ImportedInstance {
        scope,
        node: Arc::unwrap_or_clone(instance.node),
        service: Arc::unwrap_or_clone(instance.service),
        checks: checks.map(|check| (check.check_id.to_lowercase(), check)).collect(),
    }
}

/// Returns `true` if writing the instance replaces no row except its node. The secondary indexes
/// need no lookup, because they have entries only for stored rows, and no check outlives its
/// instance.
pub(super) fn is_new(store: &Store, instance: &PreparedInstance) -> bool {
    instance.is_self_contained
        && store.services.get(&instance.service_key).is_none()
        && instance.checks.iter().all(|check| store.checks.get(&check.key).is_none())
}

/// Writes an instance that [`is_new`].
pub(super) fn add(tx: &mut Transaction<'_>, scope: &Scope, mut instance: PreparedInstance) {
    let index = tx.index();
    let mut charge = instance.charge;
    if tx.store.nodes.get(&instance.node_key).is_some() {
        catalog::put_node(tx, scope, Arc::unwrap_or_clone(instance.node));
        charge = charge.minus(instance.node_charge);
    } else {
        Arc::make_mut(&mut instance.node).set_indexes(index, index);
        if let Some(key) = instance.node_id_key {
            tx.put(|store| &mut store.nodes_by_id, key, ());
        }
        tx.put_added(|store| &mut store.nodes, instance.node_key, instance.node);
    }
    tx.store.import_usage.add(scope, charge);

    let service = Arc::make_mut(&mut instance.service);
    virtual_addresses::tag_virtual_addresses(tx, scope, service);
    service.set_indexes(index, index);
    tx.put_added(|store| &mut store.services, instance.service_key, instance.service);

    let entry: &Arc<()> = &INDEX_ENTRY;
    for PreparedCheck { key, mut row, by_instance, by_status } in instance.checks {
        Arc::make_mut(&mut row).set_indexes(index, index);
        tx.put_added(|store| &mut store.checks, key, row);
        tx.put_added(|store| &mut store.checks_by_instance, by_instance, Arc::clone(entry));
        tx.put_added(|store| &mut store.checks_by_status, by_status, Arc::clone(entry));
    }

    // The change feed finds the instance through these entries.
    let IndexKeys { by_name, by_destination, by_kind } = instance.index_keys;
    tx.put(|store| &mut store.services_by_name, by_name, Arc::clone(entry));
    if let Some(key) = by_destination {
        tx.put(|store| &mut store.services_by_destination, key, Arc::clone(entry));
    }
    if let Some(key) = by_kind {
        tx.put(|store| &mut store.services_by_kind, key, Arc::clone(entry));
    }
}
