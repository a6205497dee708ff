//! Reads the catalog rows that the leader maintains for gossip members.

use std::sync::Arc;

use model::{
    HealthCheck, Node, NodeService, Scope,
    catalog::{CONSUL_SERVICE_NAME, SERF_HEALTH},
    tenancy::DEFAULT,
};

use crate::{
    Store,
    keys::{check_key, node_key, service_key},
};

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
        let nodes = self.nodes.rows.values().map(|row| &row.value);
        let local = nodes.filter(|node| node.peer_name.is_local());
        local
            .filter_map(|node| self.agent_node(&node.partition, &node.node))
            .filter(|row| row.serf_health.is_some())
    }
}
