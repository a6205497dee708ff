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

/// Always fails, so that Consul's servers, which are the only callers, do not count this server as
/// a healthy Raft peer.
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
    // After a rollback, list the servers in gossip instead of failing. A Consul server that starts
    // from the export has no log, so it calls this method to ask whether a cluster exists. It would
    // retry an error for a minute and ignore gossip meanwhile, and so might not find its leader.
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
