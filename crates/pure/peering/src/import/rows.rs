//! Collects the instances of one imported service in the store's order.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::{CheckServiceNode, Node, NodeName};

/// Lowercase node name and ID of an instance. Both are case-insensitive in the store.
pub(crate) type InstanceKey = (NodeName, String);

pub(crate) fn instance_key(node: &NodeName, id: &str) -> InstanceKey {
    (node.folded(), id.to_lowercase())
}

/// Instances with distinct keys, of which those on the same node share one node row.
#[derive(Debug, Default)]
pub(crate) struct InstanceRows {
    nodes: BTreeMap<NodeName, Arc<Node>>,
    rows: BTreeMap<InstanceKey, CheckServiceNode>,
}

impl InstanceRows {
    /// Adds an instance, and returns the row that has its key. For duplicate instances or
    /// conflicting node data the first entry wins, as in Consul.
    pub(crate) fn insert(&mut self, mut row: CheckServiceNode) -> &CheckServiceNode {
        let key = instance_key(&row.node.node, &row.service.id);
        row.node = self.nodes.entry(key.0.clone()).or_insert(row.node).clone();
        self.rows.entry(key).or_insert(row)
    }

    pub(crate) fn into_sorted(self) -> Vec<CheckServiceNode> {
        self.rows.into_values().collect()
    }
}
