//! Response of `/v1/operator/raft/configuration`.

use model::Str;
use serde::Serialize;
use server::{ClusterStatus, ServerStatus};

/// The servers in the Raft configuration.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct RaftConfiguration {
    servers: Vec<RaftServer>,
    index: u64,
}

#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct RaftServer {
    #[serde(rename = "ID")]
    id: Str,
    node: Str,
    address: String,
    leader: bool,
    protocol_version: &'static str,
    voter: bool,
    last_index: u64,
}

impl From<ClusterStatus> for RaftConfiguration {
    fn from(status: ClusterStatus) -> Self {
        let row = |server: ServerStatus| RaftServer {
            id: server.id,
            node: server.node,
            address: server.address,
            leader: server.is_leader,
            protocol_version: "3",
            voter: server.is_voter,
            last_index: server.last_index,
        };
        Self { servers: status.servers.into_iter().map(row).collect(), index: 0 }
    }
}
