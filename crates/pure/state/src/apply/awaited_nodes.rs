//! Nodes that came with an archive, and whose agents have not joined this cluster yet. They are
//! kept for a while with all that is on them: services, checks, sessions and locks.

use model::{
    Scope, Str,
    catalog::{CONSUL, SERF_HEALTH},
    tenancy::DEFAULT,
};

use super::{catalog, transaction::Transaction};
use crate::{
    Key, Reply, Store, TableId,
    keys::{check_key, name_prefix, node_key},
    table::Table,
};

/// Number of nodes that one command removes, so that other writes find their way in between.
const BATCH: usize = 16;

/// Gives the agents of restored nodes `grace` milliseconds from now.
pub(super) fn await_agents(tx: &mut Transaction<'_>, grace: u64) {
    // An archive of a cluster that waited itself has rows, which count from another day.
    tx.store.awaited_nodes = Table::new(TableId::AwaitedNodes);
    let until = tx.store.now.saturating_add(grace);
    for node in nodes_of_absent_agents(tx.store) {
        tx.put(|store| &mut store.awaited_nodes, node, until);
    }
}

/// Removes nodes whose agents did not come in time. Replies `Bool(true)` while there are more.
pub(super) fn expire(tx: &mut Transaction<'_>) -> Reply {
    let now = tx.store.now;
    let rows = tx.store.awaited_nodes.rows.iter();
    let mut overdue = rows.filter(|(_, row)| *row.value <= now).map(|(node, _)| node.clone());
    let batch: Vec<Key> = overdue.by_ref().take(BATCH).collect();
    let has_more = overdue.next().is_some();
    for key in batch {
        tx.remove(|store| &mut store.awaited_nodes, &key);
        if let Some([partition, _, node]) = key.parts_exact::<3>() {
            catalog::remove_node(tx, &Scope::local(&partition), &node);
        }
    }
    Reply::Bool(has_more)
}

/// Removes a node that waits for its agent; `Bool(false)` if there is none of this name.
pub(super) fn force_leave(tx: &mut Transaction<'_>, partition: &str, node: &str) -> Reply {
    let scope = Scope::local(partition);
    let is_awaited = tx.store.awaited_nodes.get(&node_key(&scope, node)).is_some();
    if is_awaited {
        catalog::remove_node(tx, &scope, node);
    }
    Reply::Bool(is_awaited)
}

/// When the first of the nodes goes whose agents are awaited, by the leader's clock, in
/// milliseconds.
pub fn next_node_end(store: &Store) -> Option<u64> {
    store.awaited_nodes.rows.values().map(|row| *row.value).min()
}

/// The nodes whose agents did not join until `now`, by the leader's clock, in milliseconds.
pub fn overdue_nodes(store: &Store, now: u64) -> Vec<Str> {
    let rows = store.awaited_nodes.rows.iter().filter(|(_, row)| *row.value <= now);
    rows.filter_map(|(key, _)| Some(store.nodes.get(key)?.node.clone())).collect()
}

/// Nodes with an agent, none of which is a server.
pub(super) fn nodes_of_absent_agents(store: &Store) -> Vec<Key> {
    let servers = servers(store);
    let has_agent = |key: &Key| {
        let Some([partition, peer, node]) = key.parts_exact::<3>() else { return false };
        let health = check_key(&Scope::local(&partition), &node, DEFAULT, SERF_HEALTH);
        let is_server = partition == DEFAULT && servers.contains(&node);
        peer.is_empty() && !is_server && store.checks.get(&health).is_some()
    };
    store.nodes.rows.keys().filter(|key| has_agent(key)).cloned().collect()
}

/// The names of the nodes that are servers, in lower case.
pub(super) fn servers(store: &Store) -> Vec<String> {
    let instances = name_prefix(&Scope::default(), DEFAULT, CONSUL);
    let rows = store.services_by_name.range(&instances);
    rows.filter_map(|(key, _)| key.parts_exact::<6>()).map(|[_, _, _, _, node, _]| node).collect()
}
