//! An operator's changes to the Raft configuration, leadership transfer and state comparison.

use model::{Str, comparison::Comparison};
use raft::ServerInfo;
use serde::{Deserialize, Serialize};

use crate::{RpcError, membership::autopilot::Autopilot, replica::Replica};

/// A request to remove a server from the Raft configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RemoveServer {
    /// Selects the server by node ID.
    ById(Str),
    /// Selects the server by `ip:port`.
    ByAddress(Str),
}

/// A request to transfer leadership.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransferLeadership {
    /// ID of the target server; any server if `None`.
    pub to: Option<Str>,
}

/// A request to compare the state of all servers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompareState {}

pub(super) async fn compare_state(replica: &Replica) -> Result<Comparison, RpcError> {
    replica.wait_ready().await?;
    Ok(replica.consensus().comparisons().compare().await?)
}

pub(super) async fn remove_server(
    replica: &Replica,
    autopilot: &Autopilot,
    params: &RemoveServer,
) -> Result<(), RpcError> {
    let (matches, missing) = match params {
        RemoveServer::ById(id) => {
            (find(replica, |server| server.node_id == *id), format!("id {:?}", &**id))
        }
        RemoveServer::ByAddress(address) => (
            find(replica, |server| server.address == **address),
            format!("address {:?}", &**address),
        ),
    };
    match matches.last() {
        None => Err(invalid(format!("{missing} was not found in the Raft configuration"))),
        Some(_) if replica.consensus().configuration().len() == 1 => {
            Err(invalid("need at least one voter in configuration: this is the only server"))
        }
        Some(server) => autopilot.remove_server(server).await,
    }
}

pub(super) async fn transfer_leadership(
    replica: &Replica,
    params: &TransferLeadership,
) -> Result<(), RpcError> {
    let target = match &params.to {
        None if replica.consensus().configuration().len() == 1 => {
            return Err(invalid("cannot find peer: this is the only server"));
        }
        None => None,
        Some(id) => match find(replica, |server| server.node_id == *id).first() {
            None => return Err(invalid(format!("Could not find address for server id {id}"))),
            Some(server) => Some(server.raft_id),
        },
    };
    Ok(replica.consensus().transfer_leadership(target).await?)
}

/// Returns the matching servers, the one with the most recent contact first. A dead server can
/// share its node ID or its address with its replacement.
fn find(replica: &Replica, is_match: impl Fn(&ServerInfo) -> bool) -> Vec<ServerInfo> {
    let mut servers = replica.consensus().replication();
    servers.retain(|progress| is_match(&progress.server));
    servers.sort_by_key(|progress| (progress.last_contact.is_none(), progress.last_contact));
    servers.into_iter().map(|progress| progress.server).collect()
}

fn invalid(message: impl Into<String>) -> RpcError {
    RpcError::InvalidRequest(message.into())
}
