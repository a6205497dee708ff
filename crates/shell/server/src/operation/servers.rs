//! Changing which servers there are, and which one leads. A cluster of one server has nothing to
//! change: it says so in the official words.

use model::Str;
use serde::{Deserialize, Serialize};

use crate::{RpcError, ServerStatus};

/// Take a server out of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RemoveServer {
    /// The one with this id.
    ById(Str),
    /// The one with this address, `ip:port`.
    ByAddress(Str),
}

/// Have another server lead.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransferLeadership {
    /// Which one; any if it is `None`.
    pub to: Option<Str>,
}

pub(super) fn remove_server(
    servers: &[ServerStatus],
    wanted: &RemoveServer,
) -> Result<(), RpcError> {
    let (is_known, missing) = match wanted {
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
    own_id: &Str,
    wanted: &TransferLeadership,
) -> Result<(), RpcError> {
    Err(RpcError::InvalidRequest(match &wanted.to {
        None => "cannot find peer: this is the only server".to_owned(),
        Some(id) if id == own_id => "cannot transfer leadership to itself".to_owned(),
        Some(id) => format!("Could not find address for server id {id}"),
    }))
}
