//! Reads the catalog rows that the leader maintains for gossip members.

use std::{collections::BTreeSet, sync::Arc};

use model::{
    HealthCheck, Node, NodeName, NodeService, Scope,
    catalog::{CONSUL_SERVICE_NAME, SERF_HEALTH},
    tenancy::DEFAULT,
};

use crate::{
    Key, Store,
    keys::{check_key, fold_case, node_key, service_key},
};

/// Maximum number of changed rows whose nodes are listed. It bounds the time to decode their keys.
const MAX_CHANGED_ROWS: usize = 4096;

/// A local node with the rows that show whether an agent or a server runs on it.
#[derive(Clone, Debug, PartialEq)]
pub struct AgentNode {
    pub node: Arc<Node>,
    pub serf_health: Option<Arc<HealthCheck>>,
    pub consul_service: Option<Arc<NodeService>>,
    /// Set during the node's grace period; see [`crate::awaited_nodes`].
    pub is_awaited: bool,
}

impl Store {
    /// Returns the local node with this case-insensitive name.
    pub fn agent_node(&self, partition: &str, name: &str) -> Option<AgentNode> {
        let scope = Scope::local(partition);
        let key = node_key(&scope, name);
        let service = service_key(&scope, name, DEFAULT, CONSUL_SERVICE_NAME);
        Some(AgentNode {
            node: self.nodes.get(&key)?.clone(),
            serf_health: self.checks.get(&check_key(&scope, name, DEFAULT, SERF_HEALTH)).cloned(),
            consul_service: self.services.get(&service).cloned(),
            is_awaited: self.awaited_nodes.get(&key).is_some(),
        })
    }

    /// Iterates over the local nodes of all partitions that have a `serfHealth` check.
    pub fn agent_nodes(&self) -> impl Iterator<Item = AgentNode> {
        // Comparing the ends of keys spares nodes without an agent any lookup.
        let suffix = Key::of(&[DEFAULT, &fold_case(SERF_HEALTH)]);
        let keys = self.checks.rows.keys().filter(move |key| key.bytes().ends_with(suffix.bytes()));
        keys.filter_map(|key| {
            let [partition, peer, node, namespace, _] = key.parts_exact::<5>()?;
            if !peer.is_empty() || namespace != DEFAULT {
                return None;
            }
            self.agent_node(&partition, &node)
        })
    }
}

impl AgentNode {
    /// Returns those of [`Store::agent_nodes`] that have one of these case-insensitive names.
    pub fn named<'n>(store: &Store, names: impl Iterator<Item = &'n NodeName>) -> Vec<Self> {
        let all = Key::of(&[]);
        let first_keys = store.nodes.groups(&all, 1).filter_map(Key::parts_exact::<3>);
        let partitions: Vec<String> = first_keys.map(|[partition, ..]| partition).collect();
        let mut rows = Vec::new();
        for name in names {
            let found = partitions.iter().filter_map(|partition| store.agent_node(partition, name));
            rows.extend(found.filter(|row| row.serf_health.is_some()));
        }
        rows
    }

    /// Returns the case-folded names of the local nodes whose row, checks or grace period changed
    /// after the store index `index`. Returns `None` if they are too many, or if a restore or a
    /// reaping has made them unknown.
    pub fn changed_since(store: &Store, index: u64) -> Option<BTreeSet<NodeName>> {
        if store.base > index {
            return None;
        }
        let mut keys = store.nodes.changed_since(index)?;
        keys.extend(store.awaited_nodes.changed_since(index)?);
        keys.extend(store.checks.changed_since(index)?);
        keys.retain(Key::has_empty_second_part);
        if keys.len() > MAX_CHANGED_ROWS {
            return None;
        }
        let nodes = keys.iter().filter_map(|key| key.head(3)?.parts_exact::<3>());
        Some(nodes.map(|[_, _, name]| name.into()).collect())
    }
}
