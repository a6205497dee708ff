//! The `Status` methods, which need no token.
//!
//! `Status.RaftStats` is left out: a Consul leader would count this server as a peer.

use consul_format::GoValue;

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
};

async fn ping(_: &Call) -> Result<Reply, Error> {
    Ok(Reply::empty())
}

async fn leader(call: &Call) -> Result<Reply, Error> {
    Ok(Reply::value(call.cluster().status().await?.leader.unwrap_or_default()))
}

async fn peers(call: &Call) -> Result<Reply, Error> {
    let servers = call.cluster().status().await?.servers;
    let voters = servers.into_iter().filter(|server| server.is_voter);
    Ok(Reply::value(GoValue::list(voters.map(|server| server.address))))
}
