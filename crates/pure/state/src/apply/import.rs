//! Starts import epochs, and replaces whole imported services, as leaders do until the apply
//! version has patches. All writes use the peer's scope and cannot affect local rows.

use std::collections::{BTreeMap, BTreeSet};

use model::{NodeName, QualifiedName, Scope, ServiceList, Str, tenancy::DEFAULT};

use super::{
    catalog, import_budget, import_instance::ImportTarget, import_staging, peering,
    transaction::Transaction,
};
use crate::{
    ApplyError, ImportedService, Key, Reply, Store,
    apply_version::IMPORT_PATCHES_VERSION,
    import_state::ImportState,
    keys::{instance_key, name_prefix},
};

/// Maximum encoded size of an import log entry, in bytes. The proposer splits larger imports.
pub const MAX_IMPORT_BYTES: usize = 512 * 1024;

pub(super) fn begin(
    tx: &mut Transaction<'_>,
    id: &Str,
    peer_id: Option<&Str>,
) -> Result<Reply, ApplyError> {
    let peering = peering::get_by_id(tx.store, id)?.peering;
    if !peering.state.is_live() {
        return Err(ApplyError::MarkedForDeletion);
    }
    if peer_id.is_some_and(|peer_id| *peer_id != peering.peer_id) {
        return Err(ApplyError::StaleEpoch);
    }
    let epoch = tx.index();
    import_staging::discard(tx.store, id);
    if tx.store.apply_version >= IMPORT_PATCHES_VERSION {
        // Release the peering's charges against the fixed budget, because patches would not keep
        // them current.
        import_budget::release_peering(tx, id);
    }
    let bytes = import_budget::imported_bytes(tx.store, id);
    let state = ImportState { epoch, bytes, sequence: None };
    tx.put(|store| &mut store.imports, Key::of(&[id]), state);
    Ok(Reply::Index(epoch))
}

pub(super) fn replace_imported(
    tx: &mut Transaction<'_>,
    id: &Str,
    epoch: u64,
    services: &[ImportedService],
) -> Result<Reply, ApplyError> {
    let peering = peering::require_epoch(tx.store, id, epoch)?.peering;
    let target = ImportTarget::of(&peering);
    for service in services {
        import_budget::charge_service(tx, id, service)?;
        replace_service(tx, &target, service)?;
    }
    Ok(Reply::Done)
}

pub(super) fn retain_imported(
    tx: &mut Transaction<'_>,
    id: &Str,
    epoch: u64,
    services: &[QualifiedName],
) -> Result<Reply, ApplyError> {
    let peering = peering::require_epoch(tx.store, id, epoch)?.peering;
    let scope = Scope::peer(&peering.partition, &peering.name);
    let list: ServiceList = services.iter().collect();
    let stored = tx.store.imported_names(&peering.partition, &peering.name);
    for QualifiedName { namespace, name } in stored {
        if list.should_retain(&namespace, &name) {
            continue;
        }
        for instance in stored_instances(tx.store, &name_prefix(&scope, &namespace, &name)) {
            remove_instance(tx, &scope, &instance);
        }
        import_budget::release_service(tx, id, &namespace, &name);
    }
    Ok(Reply::Done)
}

/// Replaces a service's instances. New instances are written before old ones are removed, so that a
/// node keeps its row when its only instance changes ID.
fn replace_service(
    tx: &mut Transaction<'_>,
    target: &ImportTarget,
    service: &ImportedService,
) -> Result<(), ApplyError> {
    let scope = &target.scope;
    for instance in &service.instances {
        target.normalize(&service.namespace, &service.name, instance).put(tx)?;
    }
    remove_stale_node_checks(tx, scope, service);
    let written: BTreeSet<(String, String)> = service
        .instances
        .iter()
        .map(|instance| (instance.node.node.key().into_owned(), instance.service.id.to_lowercase()))
        .collect();
    for stored in instances_in_range(tx.store, scope, service) {
        if !written.contains(&(stored.node.clone(), stored.id.clone())) {
            remove_instance(tx, scope, &stored);
        }
    }
    Ok(())
}

/// Removes node-level checks that the peer no longer sends. The peer sends all of a node's checks
/// with every instance on that node, so a missing check has been deleted.
fn remove_stale_node_checks(tx: &mut Transaction<'_>, scope: &Scope, service: &ImportedService) {
    let mut sent: BTreeMap<&NodeName, BTreeSet<String>> = BTreeMap::new();
    for instance in &service.instances {
        let checks = sent.entry(&instance.node.node).or_default();
        let node_checks = instance.checks.iter().filter(|check| check.service_id.is_empty());
        checks.extend(node_checks.map(|check| check.check_id.to_lowercase()));
    }
    for (node, checks) in sent {
        for stored in catalog::instance_check_keys(tx.store, scope, node, DEFAULT, "") {
            if stored.parts().last().is_none_or(|id| !checks.contains(id.as_str())) {
                catalog::remove_check(tx, scope, node, &stored);
            }
        }
    }
}

/// Removes an imported instance. Also removes its node if no other service instance remains on the
/// node.
fn remove_instance(tx: &mut Transaction<'_>, scope: &Scope, instance: &StoredInstance) {
    let StoredInstance { namespace, node, id, .. } = instance;
    catalog::remove_service(tx, scope, node, namespace, id);
    catalog::remove_node_if_unused(tx, scope, node);
}

/// Returns the stored instances of the service between the bounds `service.from` and
/// `service.until`. Only that key range is scanned, because it may be a small part of a large
/// service.
fn instances_in_range(
    store: &Store,
    scope: &Scope,
    service: &ImportedService,
) -> Vec<StoredInstance> {
    let ImportedService { namespace, name, from, until, .. } = service;
    let prefix = name_prefix(scope, namespace, name);
    let bound = |(node, id): &(Str, Str)| instance_key(scope, namespace, name, node, id);
    let from = from.as_ref().map_or_else(|| prefix.clone(), bound);
    let until = until.as_ref().map(bound);
    let rows = store.services_by_name.range_from(&prefix, from);
    rows.map(|(key, _)| key)
        .take_while(|key| until.as_ref().is_none_or(|until| *key < until))
        .filter_map(StoredInstance::from_key)
        .collect()
}

fn stored_instances(store: &Store, prefix: &Key) -> Vec<StoredInstance> {
    let rows = store.services_by_name.range(prefix);
    rows.filter_map(|(key, _)| StoredInstance::from_key(key)).collect()
}

/// Identity of an instance as stored in index keys. The node and ID are lowercase.
struct StoredInstance {
    namespace: String,
    node: String,
    id: String,
}

impl StoredInstance {
    fn from_key(key: &Key) -> Option<Self> {
        let [_, _, namespace, _, node, id] = key.parts_exact::<6>()?;
        Some(Self { namespace, node, id })
    }
}
