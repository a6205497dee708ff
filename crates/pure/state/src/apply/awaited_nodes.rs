//! Tracks awaited nodes: nodes whose agents have not joined this cluster since a snapshot was
//! restored or the whole cluster restarted. An awaited node is kept for a grace period, together
//! with its services, checks, sessions and locks.
//!
//! An awaited node is *unverified* if `cluster init -restore` kept it for a host of the lost
//! cluster. That host has no credentials here, so its node only keeps its instances reachable, and
//! gives way to a join or a removal.

use model::{
    Node, NodeName, Scope, Str,
    catalog::{CONSUL_SERVICE_NAME, SERF_HEALTH},
    join::{Removal, RemovalKind},
    tenancy::DEFAULT,
};

use super::{catalog, transaction::Transaction};
use crate::{
    Key, Reply, Store, TableId,
    apply_version::UNVERIFIED_HOSTS_VERSION,
    keys::{check_key, name_prefix, node_key},
    table::Table,
};

/// Maximum number of nodes removed by one command, so that other writes can interleave.
const EXPIRY_BATCH_SIZE: usize = 16;

/// Starts a grace period of `grace` milliseconds for the agents of restored nodes.
pub(super) fn start_grace_period(tx: &mut Transaction<'_>, grace: u64) {
    // Discard stale deadlines from an archive that was itself taken during a grace period.
    tx.store.awaited_nodes = Table::new(TableId::AwaitedNodes);
    let deadline = tx.store.now.saturating_add(grace);
    for node in client_agent_nodes(tx.store) {
        tx.put(|store| &mut store.awaited_nodes, node, deadline);
    }
}

/// Starts a grace period of `grace` milliseconds for each of `nodes` that has an agent and is not
/// yet awaited.
pub(super) fn await_nodes(
    tx: &mut Transaction<'_>,
    nodes: &[(Str, NodeName)],
    grace: u64,
) -> Reply {
    let deadline = tx.store.now.saturating_add(grace);
    for (partition, node) in nodes {
        let scope = Scope::local(partition);
        let key = node_key(&scope, node);
        if tx.store.checks.get(&check_key(&scope, node, DEFAULT, SERF_HEALTH)).is_some()
            && tx.store.awaited_nodes.get(&key).is_none()
        {
            tx.put(|store| &mut store.awaited_nodes, key, deadline);
        }
    }
    Reply::Done
}

/// Removes a batch of nodes whose grace period has ended. Replies `Bool(true)` if more remain.
pub(super) fn expire(tx: &mut Transaction<'_>) -> Reply {
    let now = tx.store.now;
    let rows = tx.store.awaited_nodes.rows.iter();
    let mut overdue = rows.filter(|(_, row)| *row.value <= now).map(|(node, _)| node.clone());
    let batch: Vec<Key> = overdue.by_ref().take(EXPIRY_BATCH_SIZE).collect();
    let has_more = overdue.next().is_some();
    for key in batch {
        tx.remove(|store| &mut store.awaited_nodes, &key);
        if let Some([partition, _, node]) = key.parts_exact::<3>() {
            catalog::remove_node(tx, &Scope::local(&partition), &node);
        }
    }
    Reply::Bool(has_more)
}

/// Removes an awaited node. Replies `Bool(false)` if the node is not awaited.
pub(super) fn force_leave(tx: &mut Transaction<'_>, partition: &str, node: &str) -> Reply {
    let scope = Scope::local(partition);
    let is_awaited = tx.store.awaited_nodes.get(&node_key(&scope, node)).is_some();
    if is_awaited {
        catalog::remove_node(tx, &scope, node);
    }
    Reply::Bool(is_awaited)
}

/// Returns the record of the omitted host for which an unverified node is kept.
pub(super) fn unverified<'s>(store: &'s Store, partition: &str, node: &str) -> Option<&'s Removal> {
    let key = node_key(&Scope::local(partition), node);
    // The restore clears the node's ID, so a node that has one belongs to a later agent.
    let is_kept = store.apply_version >= UNVERIFIED_HOSTS_VERSION
        && store.awaited_nodes.get(&key).is_some()
        && store.nodes.get(&key).is_some_and(|row| row.id.is_empty());
    let records = store.removals.range(&key).map(|(_, row)| &*row.value);
    records.filter(|_| is_kept).find(|record| record.kind == RemovalKind::Omitted)
}

/// Removes a node with its instances if it is unverified.
pub(super) fn drop_unverified(tx: &mut Transaction<'_>, partition: &str, node: &str) {
    if unverified(tx.store, partition, node).is_some() {
        catalog::remove_node(tx, &Scope::local(partition), node);
    }
}

/// Returns the unverified nodes of all partitions.
pub fn unverified_nodes(store: &Store) -> impl Iterator<Item = &Node> {
    let nodes = store.awaited_nodes.rows.keys().filter_map(|key| store.nodes.get(key));
    nodes
        .map(|node| &**node)
        .filter(|node| unverified(store, &node.partition, &node.node).is_some())
}

/// Returns the earliest deadline of an awaited node, in milliseconds on the leader's clock.
pub fn next_node_deadline(store: &Store) -> Option<u64> {
    store.awaited_nodes.rows.values().map(|row| *row.value).min()
}

/// Returns the nodes whose agents have not joined by `now`, in milliseconds on the leader's clock.
pub fn overdue_nodes(store: &Store, now: u64) -> Vec<NodeName> {
    let rows = store.awaited_nodes.rows.iter().filter(|(_, row)| *row.value <= now);
    rows.filter_map(|(key, _)| Some(store.nodes.get(key)?.node.clone())).collect()
}

/// Returns the local non-server nodes that have a `serfHealth` check.
pub(super) fn client_agent_nodes(store: &Store) -> Vec<Key> {
    let server_names = server_node_names(store);
    let has_agent = |key: &Key| {
        let Some([partition, peer, node]) = key.parts_exact::<3>() else { return false };
        let health = check_key(&Scope::local(&partition), &node, DEFAULT, SERF_HEALTH);
        let is_server = partition == DEFAULT && server_names.contains(&node);
        peer.is_empty() && !is_server && store.checks.get(&health).is_some()
    };
    store.nodes.rows.keys().filter(|key| has_agent(key)).cloned().collect()
}

/// Returns the lowercase names of the server nodes.
pub(super) fn server_node_names(store: &Store) -> Vec<String> {
    let instances = name_prefix(&Scope::default(), DEFAULT, CONSUL_SERVICE_NAME);
    let rows = store.services_by_name.range(&instances);
    rows.filter_map(|(key, _)| key.parts_exact::<6>()).map(|[_, _, _, _, node, _]| node).collect()
}
