//! The `Status` methods, which need no token.

use consul_format::GoValue;
use server::RpcError;

use crate::{
    call::Call,
    error::Error,
    method::{Method, methods},
    reply::Reply,
};

pub(crate) const METHODS: &[Method] = methods! { Method:
    Exempt "Status.Ping" => ping,
    Exempt "Status.Leader" => leader,
    Exempt "Status.Peers" => peers,
    Exempt "Status.RaftStats" => raft_stats,
};

async fn ping(_: &Call) -> Result<Reply, Error> {
    Ok(Reply::empty())
}

/// Fails always. Only Consul's servers ask, and they must not count this one as a healthy peer.
async fn raft_stats(_: &Call) -> Result<Reply, Error> {
    Err(RpcError::NoLeader.into())
}

async fn leader(call: &Call) -> Result<Reply, Error> {
    Ok(Reply::value(call.cluster().status().await?.leader.unwrap_or_default()))
}

async fn peers(call: &Call) -> Result<Reply, Error> {
    let servers = call.cluster().status().await?.servers;
    let voters = servers.into_iter().filter(|server| server.is_voter);
    Ok(Reply::value(GoValue::list(voters.map(|server| server.address))))
}
