//! Writes nodes, service instances and checks, both local and imported.

use std::sync::Arc;

use model::{
    CheckStatus, HealthCheck, Node, NodeService, Scope,
    catalog::{Deregistration, EncodingHints, Registration, SERF_HEALTH},
};

use super::{
    changes,
    checks::{self, is_critical, unknown_service_error},
    coordinates, derived_indexes, node_ids, reserved_names, session, tenancy,
    transaction::{RowChange, Transaction},
    virtual_addresses,
};
use crate::{
    ApplyError, Key, Reply, Store,
    apply_version::ENCODING_HINTS_VERSION,
    keys::{
        IndexKeys, check_key, check_key_from_instance_index, fold_case, index_keys,
        instance_checks_prefix, mesh_destination, node_key, service_key,
    },
};

/// Time for which a removed host's name cannot be registered, unless a host joins under it.
pub(super) const REMOVAL_HOLD_MILLIS: u64 = 10_000;

pub(super) fn register(
    tx: &mut Transaction<'_>,
    mut registration: Registration,
) -> Result<Reply, ApplyError> {
    registration.normalize().map_err(|error| ApplyError::Registration(error.to_string()))?;
    let Registration { scope, node, skip_node_update, service, checks } = registration;
    tx.store.require_partition(&scope.partition)?;
    let namespaces = service.iter().map(|service| &service.namespace);
    for namespace in namespaces.chain(checks.iter().map(|check| &check.namespace)) {
        tenancy::require_namespace(tx.store, &scope.partition, namespace)?;
    }
    let name = node.node.clone();
    let stored = tx.store.nodes.get(&node_key(&scope, &name));
    // A registration that leaves the node unchanged is allowed without `node:write`. Keep the
    // stored node in that case, so that such a registration cannot alter the row.
    let is_node_written =
        stored.is_none_or(|stored| !skip_node_update && !stored.is_unchanged_by(&node));
    if is_node_written {
        ensure_node_name_available(tx.store, &scope, &node)?;
    }
    ensure_check_services_exist(tx.store, &scope, &name, service.as_ref(), &checks)?;
    if is_node_written {
        put_or_rename_node(tx, &scope, node);
    }
    if let Some(service) = service {
        put_service(tx, &scope, &name, service);
    }
    for check in checks {
        put_check(tx, &scope, &name, check)?;
    }
    Ok(Reply::Bool(true))
}

/// Rejects service checks whose instance is neither stored nor part of this registration.
fn ensure_check_services_exist(
    store: &Store,
    scope: &Scope,
    node: &str,
    new: Option<&NodeService>,
    checks: &[HealthCheck],
) -> Result<(), ApplyError> {
    for check in checks.iter().filter(|check| !check.service_id.is_empty()) {
        let id = fold_case(&check.service_id);
        if new.is_some_and(|new| new.namespace == check.namespace && fold_case(&new.id) == id) {
            continue;
        }
        let key = service_key(scope, node, &check.namespace, &check.service_id);
        if store.services.get(&key).is_none() {
            return Err(unknown_service_error(check));
        }
    }
    Ok(())
}

pub(super) fn deregister(
    tx: &mut Transaction<'_>,
    deregistration: &Deregistration,
) -> Result<Reply, ApplyError> {
    let Deregistration { scope, node, namespace, service_id, check_id } = deregistration;
    if !service_id.is_empty() {
        remove_service(tx, scope, node, namespace, service_id);
    } else if !check_id.is_empty() {
        remove_check(tx, scope, node, &check_key(scope, node, namespace, check_id));
    } else {
        remove_node(tx, scope, node);
    }
    Ok(Reply::Bool(true))
}

/// Rejects a registration whose node name is held by a live node with another ID.
pub(super) fn ensure_node_name_available(
    store: &Store,
    scope: &Scope,
    node: &Node,
) -> Result<(), ApplyError> {
    let Some(stored) = store.nodes.get(&node_key(scope, &node.node)) else {
        return ensure_not_just_removed(store, scope, node);
    };
    // A live node that has no ID may be assigned one, unless that ID belongs to another node.
    let gains_id =
        stored.id.is_empty() && node_ids::nodes_removed_by_rename(store, scope, node).is_empty();
    if gains_id || node.id.is_empty() || stored.id == node.id {
        return Ok(());
    }
    let serf_health = check_key(scope, &node.node, model::tenancy::DEFAULT, SERF_HEALTH);
    // The existing node came from a restored snapshot and its agent has not joined yet, so a new
    // node may take its name.
    if store.awaited_nodes.get(&node_key(scope, &node.node)).is_some() {
        return Ok(());
    }
    let alive =
        store.checks.get(&serf_health).is_some_and(|check| check.status != CheckStatus::Critical);
    if !alive {
        return Ok(());
    }
    Err(ApplyError::NodeNameTaken {
        node: node.node.clone().into(),
        id: stored.id.clone(),
        address: stored.address.clone(),
    })
}

/// Rejects the node of a host that was just removed. Its registration may have been authorized
/// before the removal, and nothing would deregister it again.
fn ensure_not_just_removed(store: &Store, scope: &Scope, node: &Node) -> Result<(), ApplyError> {
    if store.removals.rows.is_empty() {
        return Ok(());
    }
    let key = node_key(scope, &node.node);
    let is_recent = store.removals.range(&key).any(|(_, row)| {
        row.value.is_denied && row.value.log_time.abs_diff(store.now) < REMOVAL_HOLD_MILLIS
    });
    if is_recent && store.joined_hosts.get(&key).is_none() {
        return Err(ApplyError::Registration(format!(
            "the host {:?} was just removed; join it again, or retry in a few seconds",
            node.node.as_str()
        )));
    }
    Ok(())
}

pub(super) fn put_node(tx: &mut Transaction<'_>, scope: &Scope, node: Node) {
    let key = node_key(scope, &node.node);
    if let Some(RowChange { before, after }) =
        tx.put_catalog_row(|store| &mut store.nodes, &key, node)
    {
        node_ids::index_node_id(tx, scope, before.as_deref(), Some(&after));
    }
}

/// Writes a local node. If the node's ID is stored under another name, that old node is removed
/// together with its services, checks and sessions.
pub(super) fn put_or_rename_node(tx: &mut Transaction<'_>, scope: &Scope, node: Node) {
    for former in node_ids::nodes_removed_by_rename(tx.store, scope, &node) {
        remove_node(tx, scope, &former.node);
    }
    put_node(tx, scope, node);
}

pub(super) fn put_service(
    tx: &mut Transaction<'_>,
    scope: &Scope,
    node: &str,
    mut service: NodeService,
) {
    if tx.store.apply_version < ENCODING_HINTS_VERSION {
        service.encoding_hints = EncodingHints::NONE;
    }
    service.fill_default_port();
    virtual_addresses::tag_virtual_addresses(tx, scope, &mut service);
    let key = service_key(scope, node, &service.namespace, &service.id);
    let written = tx.put_catalog_row(|store| &mut store.services, &key, service);
    let Some(RowChange { before, after: service }) = written else { return };
    changes::note_instance(tx, scope, node, before.as_deref(), Some(&*service));
    let keys = index_keys(scope, node, &service);
    let renamed = before.clone().filter(|before| before.service != service.service);
    let superseded = before.clone().filter(|before| {
        before.service != service.service || mesh_destination(before) != mesh_destination(&service)
    });
    if let Some(before) = before {
        // Remove only the secondary index entries that no longer apply. Entries that still apply
        // must keep their Raft index.
        remove_service_indexes(tx, &index_keys(scope, node, &before), Some(&keys));
        if before.service != service.service || before.tags != service.tags {
            update_check_service_fields(tx, scope, node, &service);
        }
        if before.service != service.service && before.service.matches(&service.service) {
            // Rewrite the entry to wake blocking queries. Its key is case-insensitive and has not
            // changed, but listings and exports show the name's original casing.
            tx.put(|store| &mut store.services_by_name, keys.by_name.clone(), ());
        }
    }
    put_service_indexes(tx, keys);
    for changed in renamed.iter().chain([&service]) {
        derived_indexes::index_service_name(tx, scope, changed);
    }
    if let Some(superseded) = superseded {
        virtual_addresses::free_instance_addresses(tx, scope, &superseded);
    }
}

fn put_service_indexes(tx: &mut Transaction<'_>, keys: IndexKeys) {
    if tx.store.services_by_name.get(&keys.by_name).is_none() {
        tx.put(|store| &mut store.services_by_name, keys.by_name, ());
    }
    if let Some(key) = keys.by_destination
        && tx.store.services_by_destination.get(&key).is_none()
    {
        tx.put(|store| &mut store.services_by_destination, key, ());
    }
    if let Some(key) = keys.by_kind
        && tx.store.services_by_kind.get(&key).is_none()
    {
        tx.put(|store| &mut store.services_by_kind, key, ());
    }
}

fn remove_service_indexes(tx: &mut Transaction<'_>, old: &IndexKeys, next: Option<&IndexKeys>) {
    if next.is_none_or(|next| next.by_name != old.by_name) {
        tx.remove(|store| &mut store.services_by_name, &old.by_name);
    }
    if let Some(key) = &old.by_destination
        && next.is_none_or(|next| next.by_destination != old.by_destination)
    {
        tx.remove(|store| &mut store.services_by_destination, key);
    }
    if let Some(key) = &old.by_kind
        && next.is_none_or(|next| next.by_kind != old.by_kind)
    {
        tx.remove(|store| &mut store.services_by_kind, key);
        tx.remove(|store| &mut store.unverified_gateways, key);
        tx.remove(|store| &mut store.gateway_tunnels, key);
    }
}

/// Updates the service name and tags that are denormalized into an instance's checks.
fn update_check_service_fields(
    tx: &mut Transaction<'_>,
    scope: &Scope,
    node: &str,
    service: &NodeService,
) {
    for key in instance_check_keys(tx.store, scope, node, &service.namespace, &service.id) {
        let Some(check) = tx.store.checks.get(&key) else { continue };
        let mut check = HealthCheck::clone(check);
        check.service_name = service.service.clone();
        check.service_tags = service.tags.clone();
        tx.put_catalog_row(|store| &mut store.checks, &key, check);
    }
}

/// Writes a check. If it is critical, the sessions that depend on it are invalidated.
pub(super) fn put_check(
    tx: &mut Transaction<'_>,
    scope: &Scope,
    node: &str,
    mut check: HealthCheck,
) -> Result<(), ApplyError> {
    if tx.store.apply_version < ENCODING_HINTS_VERSION {
        check.encoding_hints = EncodingHints::NONE;
    }
    if let Some(check) = checks::write(tx, scope, node, check)?.filter(|check| is_critical(check)) {
        session::invalidate_check_sessions(tx, scope, node, &check);
    }
    Ok(())
}

/// Deletes a check and invalidates the sessions that depend on it.
pub(super) fn remove_check(tx: &mut Transaction<'_>, scope: &Scope, node: &str, key: &Key) {
    if let Some(check) = checks::delete(tx, scope, node, key) {
        session::invalidate_check_sessions(tx, scope, node, &check);
    }
}

pub(super) fn remove_service(
    tx: &mut Transaction<'_>,
    scope: &Scope,
    node: &str,
    namespace: &str,
    id: &str,
) {
    let key = service_key(scope, node, namespace, id);
    let Some(service) = remove_service_rows(tx, scope, node, &key) else { return };
    virtual_addresses::free_instance_addresses(tx, scope, &service);
    remove_instance_checks(tx, scope, node, namespace, id);
}

/// Removes an instance and its index entries, but neither its checks nor its virtual IP.
pub(super) fn remove_service_rows(
    tx: &mut Transaction<'_>,
    scope: &Scope,
    node: &str,
    key: &Key,
) -> Option<Arc<NodeService>> {
    let service = tx.remove_catalog_row(|store| &mut store.services, key)?;
    changes::note_instance(tx, scope, node, Some(&*service), None);
    remove_service_indexes(tx, &index_keys(scope, node, &service), None);
    derived_indexes::index_service_name(tx, scope, &service);
    Some(service)
}

pub(super) fn remove_instance_checks(
    tx: &mut Transaction<'_>,
    scope: &Scope,
    node: &str,
    namespace: &str,
    id: &str,
) {
    for check in instance_check_keys(tx.store, scope, node, namespace, id) {
        remove_check(tx, scope, node, &check);
    }
}

/// Removes a node that has no service instances.
pub(super) fn remove_node_if_unused(tx: &mut Transaction<'_>, scope: &Scope, node: &str) {
    let key = node_key(scope, node);
    if tx.store.nodes.get(&key).is_some() && tx.store.services.range(&key).next().is_none() {
        remove_node(tx, scope, node);
    }
}

pub(super) fn remove_node(tx: &mut Transaction<'_>, scope: &Scope, node: &str) {
    session::invalidate_node_sessions(tx, scope, node);
    let services: Vec<Arc<NodeService>> = services_on_node(tx.store, scope, node);
    for service in services {
        remove_service(tx, scope, node, &service.namespace, &service.id);
    }
    let prefix = node_key(scope, node);
    let checks: Vec<Key> = tx.store.checks.range(&prefix).map(|(k, _)| k.clone()).collect();
    for check in checks {
        remove_check(tx, scope, node, &check);
    }
    coordinates::remove_coordinates(tx, scope, node);
    let removed = tx.remove_catalog_row(|store| &mut store.nodes, &node_key(scope, node));
    node_ids::index_node_id(tx, scope, removed.as_deref(), None);
    if let Some(removed) = removed {
        reserved_names::reserve(tx, node_key(scope, node), &removed);
    }
}

/// Returns the service instances on a node.
pub(crate) fn services_on_node(store: &Store, scope: &Scope, node: &str) -> Vec<Arc<NodeService>> {
    store.services.range(&node_key(scope, node)).map(|(_, row)| row.value.clone()).collect()
}

/// Returns the keys of an instance's checks, or of the node-level checks if `service_id` is empty.
pub(crate) fn instance_check_keys(
    store: &Store,
    scope: &Scope,
    node: &str,
    namespace: &str,
    service_id: &str,
) -> Vec<Key> {
    store
        .checks_by_instance
        .range(&instance_checks_prefix(scope, node, namespace, service_id))
        .filter_map(|(key, _)| check_key_from_instance_index(key))
        .collect()
}
