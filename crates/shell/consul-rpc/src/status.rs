//! The `Status` methods, which need no token.

use std::net::SocketAddr;

use agent::Agent;
use consul_format::GoValue;
use model::{
    member::{MemberStatus, tag},
    standby::ServerPhase,
};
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

/// Always fails. Only Consul's servers call this, and they must not count this server as a healthy
/// peer.
async fn raft_stats(_: &Call) -> Result<Reply, Error> {
    Err(RpcError::NoLeader.into())
}

async fn leader(call: &Call) -> Result<Reply, Error> {
    Ok(Reply::value(call.cluster().status().await?.leader.unwrap_or_default()))
}

pub(crate) fn is_rolled_back(agent: &Agent) -> bool {
    agent.server().is_some_and(|server| server.standby().phase() == ServerPhase::Exported)
}

async fn peers(call: &Call) -> Result<Reply, Error> {
    // A Consul server that starts from the export has no log, so it asks whether a cluster exists.
    // It retries an error for a minute and ignores gossip meanwhile, so it may not find its leader.
    if is_rolled_back(&call.agent) {
        let members = call.agent.pool().members();
        let present = members.values().filter(|member| member.status != MemberStatus::Left);
        return Ok(Reply::value(GoValue::list(present.filter_map(|member| {
            let port = member.tag(tag::RPC_PORT)?.parse().ok()?;
            Some(SocketAddr::new(member.address.ip(), port).to_string())
        }))));
    }
    let servers = call.cluster().status().await?.servers;
    let voters = servers.into_iter().filter(|server| server.is_voter);
    Ok(Reply::value(GoValue::list(voters.map(|server| server.address))))
}
