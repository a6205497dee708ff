//! Reduces the update of a stored instance to its health and address, if the whole update would
//! exceed a quota. The result never raises the peer's usage.

use std::sync::Arc;

use model::{CheckServiceNode, CheckStatus, HealthCheck, Node, NodeService, catalog::Tags};

use super::import_instance::ImportedInstance;
use crate::{
    Key, Store,
    import_usage::{AGGREGATE_CHECK, Arithmetic, Charged},
};

/// Returns the stored instance with the health and address of `received`, or `None` if the service
/// has no such instance.
pub(super) fn reduce(store: &Store, received: &ImportedInstance<'_>) -> Option<CheckServiceNode> {
    let service_key = received.service_key();
    let service = store.services.get(&service_key)?;
    if !service.service.matches(&received.service.service) {
        return None;
    }
    let node_key = received.node_key();
    let node = store.nodes.get(&node_key)?;
    let moved_node = Node {
        address: received.node.address.clone(),
        tagged_addresses: received.node.tagged_addresses.clone(),
        ..Node::clone(node)
    };
    let mut moved_service = NodeService {
        address: received.service.address.clone(),
        tagged_addresses: received.service.tagged_addresses.clone(),
        socket_path: received.service.socket_path.clone(),
        port: received.service.port,
        ports: received.service.ports.clone(),
        weights: received.service.weights,
        ..NodeService::clone(service)
    };
    moved_service.connect.peer_meta.clone_from(&received.service.connect.peer_meta);
    let moved = CheckServiceNode {
        node: Arc::new(moved_node),
        service: Arc::new(moved_service),
        checks: Vec::new(),
    };
    let checks = received.checks.values();
    let mut reduced = CheckServiceNode {
        node: unless_larger(&node_key, &moved.node, node),
        service: unless_larger(&service_key, &moved.service, service),
        checks: checks.filter_map(|check| with_status_of(store, received, check)).collect(),
    };

    let statuses = received.checks.values().map(|check| check.status.or_critical());
    let mut status = statuses.max().unwrap_or(CheckStatus::Passing);
    // Mark the instance critical if its new address or mesh identity is too large to be stored, so
    // that callers do not use the outdated one.
    if !is_reachable_at(&moved, &reduced) {
        status = status.max(CheckStatus::Critical);
    }
    if reduced.status() < status {
        let id = &reduced.service.id;
        let check_id = format!("{id}:{AGGREGATE_CHECK}").into();
        // Add an aggregate check with the worse status. It replaces an aggregate check that is
        // already in the list, because normalization keeps the last check of each ID.
        reduced.checks.push(Arc::new(HealthCheck {
            name: AGGREGATE_CHECK.into(),
            status: status.as_str().into(),
            service_id: id.clone(),
            ..HealthCheck::new(node.node.clone(), check_id)
        }));
    }
    Some(reduced)
}

fn unless_larger<V: Charged>(key: &Key, updated: &Arc<V>, stored: &Arc<V>) -> Arc<V> {
    if updated.charge(key).fits(stored.charge(key)) { updated.clone() } else { stored.clone() }
}

fn is_reachable_at(actual: &CheckServiceNode, stored: &CheckServiceNode) -> bool {
    [false, true].into_iter().all(|wan| actual.dial_address(wan) == stored.dial_address(wan))
        && actual.service.connect.peer_meta == stored.service.connect.peer_meta
        && actual.service.socket_path == stored.service.socket_path
        && stored.service.ports.iter().all(|port| actual.service.ports.contains(port))
}

/// Returns the stored version of `check`, if any, with the new status.
fn with_status_of(
    store: &Store,
    instance: &ImportedInstance<'_>,
    check: &HealthCheck,
) -> Option<Arc<HealthCheck>> {
    let stored = store.checks.get(&instance.check_key(check))?;
    let status = check.status.or_critical().as_str().into();
    // The store copies the tags from the service, so the log need not repeat them.
    let updated =
        HealthCheck { status, service_tags: Tags::default(), ..HealthCheck::clone(stored) };
    (stored.service_id == check.service_id).then(|| Arc::new(updated))
}
