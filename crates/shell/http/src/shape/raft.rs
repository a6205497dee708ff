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
        // A follower knows only its own index, which is a lower bound for the leader's. Consul's
        // CLI subtracts each index from the leader's, and would print an underflow.
        let highest = status.servers.iter().map(|server| server.last_index).max().unwrap_or(0);
        let row = |server: ServerStatus| RaftServer {
            id: server.id,
            node: server.node,
            address: server.address,
            leader: server.is_leader,
            protocol_version: "3",
            voter: server.is_voter,
            last_index: if server.is_leader { highest } else { server.last_index },
        };
        Self { servers: status.servers.into_iter().map(row).collect(), index: 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_server_is_ahead_of_the_leader() {
        let server = |is_leader, last_index| ServerStatus {
            id: Str::default(),
            node: Str::default(),
            address: String::new(),
            is_leader,
            is_voter: true,
            last_index,
        };
        let servers = vec![server(true, 0), server(false, 299), server(false, 7)];
        let shown = RaftConfiguration::from(ClusterStatus { servers, ..ClusterStatus::default() });
        assert_eq!(shown.servers.iter().map(|it| it.last_index).collect::<Vec<_>>(), [299, 299, 7]);
    }
}
