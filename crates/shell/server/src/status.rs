//! The state of the cluster, as the answering server sees it.

use model::Str;
use serde::{Deserialize, Serialize};

use crate::Server;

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

impl Server {
    /// The state of the cluster, which consists of one server.
    pub(crate) fn status(&self) -> ClusterStatus {
        let (options, store) = (self.options(), self.store());
        let leader = self.leader_address().filter(|_| self.is_initialised());
        let own = ServerStatus {
            id: options.node_id.clone(),
            node: options.node_name.clone(),
            address: options.server_address(),
            is_leader: leader.is_some() && self.is_leader(),
            is_voter: true,
        };
        ClusterStatus {
            leader,
            servers: vec![own],
            peering: self.peering_enabled(),
            index: store.index(),
        }
    }
}
