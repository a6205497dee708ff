//! Cluster status and server health, as seen by the responding server.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use model::{Str, Timestamp};
use serde::{Deserialize, Serialize};

use crate::{
    initial_state::InitialState, membership::Membership, peers::PeeringManager, replica::Replica,
};

/// The leader and servers of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterStatus {
    /// The `ip:port` of the leader, if there is one.
    pub leader: Option<String>,
    pub servers: Vec<ServerStatus>,
    pub peering: bool,
    /// Index of the last command applied by the responding server.
    pub index: u64,
}

/// Identity and Raft role of a server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerStatus {
    /// The node's UUID.
    pub id: Str,
    pub node: Str,
    /// The `ip:port` at which other servers reach this server.
    pub address: String,
    pub is_leader: bool,
    pub is_voter: bool,
}

/// Autopilot health of a server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerHealth {
    pub server: ServerStatus,
    /// Consul version with which the server is compatible.
    pub version: Str,
    /// Metadata of the server's node.
    pub meta: BTreeMap<Str, Str>,
    /// Set if the server has had recent contact with the leader and its log is not far behind.
    pub is_healthy: bool,
    /// Time at which the server's health last changed.
    pub stable_since: Timestamp,
    /// Time since the last contact with the leader.
    pub last_contact: Duration,
    /// Term of the last entry in the server's Raft log.
    pub last_term: u64,
    /// Index of the last entry in the server's Raft log.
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

    /// Returns the status of the single-server cluster.
    pub(crate) fn status(&self) -> ClusterStatus {
        let (options, store) = (self.replica.options(), self.replica.store());
        let leader = self
            .replica
            .consensus()
            .leader_address()
            .filter(|_| self.initial_state.is_initialized());
        let local = ServerStatus {
            id: options.node_id.clone(),
            node: options.node_name.clone(),
            address: options.server_address(),
            is_leader: leader.is_some() && self.replica.is_leader(),
            is_voter: true,
        };
        ClusterStatus {
            leader,
            servers: vec![local],
            peering: self.peerings.peering_enabled(),
            index: store.index(),
        }
    }

    /// Returns the health of all servers. The sole server is healthy while it is the leader.
    pub(crate) fn health(&self) -> Vec<ServerHealth> {
        let status = self.status();
        let (meta, stable_since) = (self.membership.local_node().meta, self.replica.leader_since());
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
