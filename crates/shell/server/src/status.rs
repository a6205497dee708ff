//! The state of the cluster, as the answering server sees it.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use model::{Str, Timestamp};
use serde::{Deserialize, Serialize};

use crate::{
    initial_state::InitialState, membership::Membership, peers::PeeringManager, replica::Replica,
};

/// The cluster as a whole.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterStatus {
    /// The `ip:port` of the leader, if there is one.
    pub leader: Option<String>,
    /// The servers of the cluster.
    pub servers: Vec<ServerStatus>,
    /// Whether peering is on.
    pub peering: bool,
    /// The index of the last command that the answering server has applied.
    pub index: u64,
}

/// One server of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerStatus {
    /// The node's UUID.
    pub id: Str,
    /// The node's name.
    pub node: Str,
    /// The `ip:port` at which other servers reach it.
    pub address: String,
    /// Whether it leads.
    pub is_leader: bool,
    /// Whether its vote counts.
    pub is_voter: bool,
}

/// One server of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerHealth {
    /// Who it is, and what it is to the others.
    pub server: ServerStatus,
    /// The official release that it is compatible with.
    pub version: Str,
    /// The metadata of its node.
    pub meta: BTreeMap<Str, Str>,
    /// Whether the leader has heard from it lately, and it is not far behind.
    pub is_healthy: bool,
    /// Since when that is so.
    pub stable_since: Timestamp,
    /// How long ago it and the leader have heard from each other.
    pub last_contact: Duration,
    /// The term of the last entry of its log.
    pub last_term: u64,
    /// The index of the last entry of its log.
    pub last_index: u64,
}

/// Reports the servers of the cluster, their roles and their health.
#[derive(Clone, Debug)]
pub(crate) struct StatusReporter {
    replica: Replica,
    initial_state: Arc<InitialState>,
    membership: Membership,
    peerings: PeeringManager,
}

impl StatusReporter {
    pub(crate) const fn new(
        replica: Replica,
        initial_state: Arc<InitialState>,
        membership: Membership,
        peerings: PeeringManager,
    ) -> Self {
        Self { replica, initial_state, membership, peerings }
    }

    /// The state of the cluster, which consists of one server.
    pub(crate) fn status(&self) -> ClusterStatus {
        let (options, store) = (self.replica.options(), self.replica.store());
        let leader = self
            .replica
            .consensus()
            .leader_address()
            .filter(|_| self.initial_state.is_initialised());
        let own = ServerStatus {
            id: options.node_id.clone(),
            node: options.node_name.clone(),
            address: options.server_address(),
            is_leader: leader.is_some() && self.replica.is_leader(),
            is_voter: true,
        };
        ClusterStatus {
            leader,
            servers: vec![own],
            peering: self.peerings.peering_enabled(),
            index: store.index(),
        }
    }

    /// The health of all servers. The only one is well as long as it answers and leads.
    pub(crate) fn health(&self) -> Vec<ServerHealth> {
        let status = self.status();
        let (meta, stable_since) = (self.membership.own_node().meta, self.replica.leads_since());
        let last_term = self.replica.consensus().leadership().borrow().term;
        let health = |server: ServerStatus| ServerHealth {
            is_healthy: server.is_leader,
            server,
            version: self.replica.options().version.into(),
            meta: BTreeMap::clone(&meta),
            stable_since,
            last_contact: Duration::ZERO,
            last_term,
            last_index: status.index,
        };
        status.servers.into_iter().map(health).collect()
    }
}
