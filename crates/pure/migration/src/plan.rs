//! One attempt to form a cluster from one of Consul's snapshots.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

/// The agreement between the standbys that form the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// The coordinator's Raft ID, which it uses for only one plan.
    pub id: u64,
    pub coordinator: SocketAddr,
    /// Consul's last leader.
    pub source: SocketAddr,
    /// Raft index of the snapshot.
    pub index: u64,
    /// A majority of Consul's voters, and the first voters of the new cluster.
    pub participants: Vec<Participant>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Participant {
    pub node: String,
    pub node_id: String,
    pub address: SocketAddr,
    /// The server's Raft ID in the new cluster. A standby takes another whenever it abandons a
    /// plan or starts without a seal, so an unchanged ID shows that Consul has not run there since.
    pub raft_id: u64,
}
