//! Maintains the index of nodes by ID, and handles node renames. A node is identified by its ID
//! rather than its name.
//!
//! Earlier releases could store the same ID under several node names. Such duplicates remain until
//! the ID is registered under a new name, so the index allows several nodes per ID.

use std::{collections::BTreeMap, sync::Arc};

use model::{Node, NodeName, Scope, Str};

use super::transaction::Transaction;
use crate::{
    Store,
    apply_version::NODE_RENAMES_VERSION,
    keys::{fold_case, node_id_key, node_id_prefix, node_key, node_key_from_id_index},
};

/// Updates `nodes_by_id` when a node changes from `before` to `now`. `None` means that the node
/// does not exist.
pub(super) fn index_node_id(
    tx: &mut Transaction<'_>,
    scope: &Scope,
    before: Option<&Node>,
    now: Option<&Node>,
) {
    let key = |node: &Node| node_id_key(scope, &node.id, &node.node);
    let old = before.and_then(key);
    let new = now.and_then(key);
    if old == new {
        return;
    }
    if let Some(old) = old {
        tx.remove(|store| &mut store.nodes_by_id, &old);
    }
    if let Some(new) = new {
        tx.put(|store| &mut store.nodes_by_id, new, ());
    }
}

/// Returns the nodes that must be removed because `node` takes over their ID. Returns no nodes if
/// the cluster's apply version predates node renames.
pub(super) fn nodes_removed_by_rename(store: &Store, scope: &Scope, node: &Node) -> Vec<Arc<Node>> {
    if store.apply_version < NODE_RENAMES_VERSION {
        return Vec::new();
    }
    nodes_replaced_by(store, scope, node)
}

/// Returns the nodes that have the ID of `node` under another name.
pub fn other_nodes_with_id(store: &Store, scope: &Scope, node: &Node) -> Vec<Arc<Node>> {
    if node_id_key(scope, &node.id, &node.node).is_none() {
        return Vec::new();
    }
    let prefix = node_id_prefix(scope, &node.id);
    let this_key = node_key(scope, &node.node);
    let keys = store.nodes_by_id.range(&prefix).filter_map(|(key, _)| node_key_from_id_index(key));
    keys.filter(|key| *key != this_key).filter_map(|key| store.nodes.get(&key).cloned()).collect()
}

/// Returns the nodes that have the ID of `node` under another name, and that `node` therefore
/// replaces. Returns no nodes if `node` is already stored with this name and ID.
pub(crate) fn nodes_replaced_by(store: &Store, scope: &Scope, node: &Node) -> Vec<Arc<Node>> {
    if node.id.is_empty() {
        return Vec::new();
    }
    let stored = store.nodes.get(&node_key(scope, &node.node));
    if stored.is_some_and(|stored| fold_case(&stored.id) == fold_case(&node.id)) {
        return Vec::new();
    }
    other_nodes_with_id(store, scope, node)
}

/// Returns the names of local nodes that share an ID, by partition and ID.
pub fn duplicate_node_ids(store: &Store) -> BTreeMap<(Str, Str), Vec<NodeName>> {
    let mut names: BTreeMap<(Str, Str), Vec<NodeName>> = BTreeMap::new();
    let nodes = store.nodes.rows.values().map(|row| &row.value);
    for node in nodes.filter(|node| node.peer_name.is_local() && !node.id.is_empty()) {
        let id = (node.partition.clone(), Str::from(&*fold_case(&node.id)));
        names.entry(id).or_default().push(node.node.clone());
    }
    names.retain(|_, names| names.len() > 1);
    names
}
