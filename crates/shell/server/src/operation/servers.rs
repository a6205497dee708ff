//! Raft membership changes and leadership transfer. A single-server cluster supports neither, so
//! both return Consul's errors.

use model::Str;
use serde::{Deserialize, Serialize};

use crate::{RpcError, ServerStatus};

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

pub(super) fn remove_server(
    servers: &[ServerStatus],
    params: &RemoveServer,
) -> Result<(), RpcError> {
    let (is_known, missing) = match params {
        RemoveServer::ById(id) => {
            (servers.iter().any(|server| server.id == *id), format!("id {:?}", &**id))
        }
        RemoveServer::ByAddress(address) => (
            servers.iter().any(|server| server.address == **address),
            format!("address {:?}", &**address),
        ),
    };
    Err(RpcError::InvalidRequest(match is_known {
        true => "need at least one voter in configuration: this is the only server".to_owned(),
        false => format!("{missing} was not found in the Raft configuration"),
    }))
}

pub(super) fn transfer_leadership(
    local_id: &Str,
    params: &TransferLeadership,
) -> Result<(), RpcError> {
    Err(RpcError::InvalidRequest(match &params.to {
        None => "cannot find peer: this is the only server".to_owned(),
        Some(id) if id == local_id => "cannot transfer leadership to itself".to_owned(),
        Some(id) => format!("Could not find address for server id {id}"),
    }))
}
