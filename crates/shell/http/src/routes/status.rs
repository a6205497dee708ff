//! `/v1/status/…`: the Raft leader and voters.

use crate::{call::Call, error::HttpError, response::reply::Reply};

pub(super) async fn leader(call: Call) -> Result<Reply, HttpError> {
    call.require_datacenter()?;
    call.json(&call.cluster().status().await?.leader.unwrap_or_default())
}

pub(super) async fn peers(call: Call) -> Result<Reply, HttpError> {
    call.require_datacenter()?;
    let servers = call.cluster().status().await?.servers;
    let voters = servers.into_iter().filter(|server| server.is_voter);
    call.json(&voters.map(|server| server.address).collect::<Vec<_>>())
}
