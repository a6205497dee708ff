//! `/v1/agent/…` endpoints for the agent itself.

use agent::{Act, OwnToken};
use model::{Scope, Secret, release::COMPATIBLE_VERSION, tenancy::ALL_NAMESPACES};
use state::query;

use super::acl::require_acl;
use crate::{
    call::Call,
    error::Failure,
    filter::fields::MEMBER,
    request::decode::UNDECODABLE,
    response::reply::Reply,
    shape::{agent_self::AgentSelf, host::host, member::Member, version::Version},
};

/// `GET /v1/agent/self`
pub(super) async fn own(call: Call) -> Result<Reply, Failure> {
    call.permit(Act::Observe)?;
    let agent = call.api.agent();
    let (services, checks) =
        (agent.local().services(ALL_NAMESPACES).len(), agent.local().checks(ALL_NAMESPACES).len());
    call.json(&AgentSelf::new(agent, services, checks))
}

/// `GET /v1/agent/host`
pub(super) async fn host_facts(call: Call) -> Result<Reply, Failure> {
    call.permit(Act::ObserveMachine)?;
    call.json(&host())
}

/// `GET /v1/agent/version`
pub(super) async fn version(call: Call) -> Result<Reply, Failure> {
    call.json(&Version::new(COMPATIBLE_VERSION))
}

/// `GET /v1/agent/members`. The cluster has a single server in both the LAN and WAN pools. After a
/// restore, agents that have not rejoined are listed as failed.
pub(super) async fn members(call: Call) -> Result<Reply, Failure> {
    // Consul's CLI sends `_all` to mean any segment.
    let segment = call.params.value("segment").filter(|segment| *segment != "_all");
    if call.params.has("wan") && segment.is_some() {
        return Err(Failure::bad_request("Cannot provide a segment with wan=true"));
    }
    let agent = call.api.agent();
    let wan = call.flag("wan")?;
    let own = if wan { Member::own_in_wan(agent) } else { Some(Member::own(agent)) };
    let (identity, node) = (call.identity()?, agent.local().node());
    let is_seen = identity.sees_node(&Scope::local(&node.partition), &node.node);
    let is_cut = own.is_some() && !is_seen;
    let mut members: Vec<Member> = own.into_iter().filter(|_| is_seen).collect();
    if !wan {
        let absent = query::AwaitedNodes { partition: call.scope().own_partition() };
        let nodes = call.cluster().query_stale(&call.caller, &absent)?;
        members.extend(nodes.iter().map(|node| Member::failed(node)));
    }
    let members = call.filtered(members, MEMBER).await?;
    Ok(call.json(&members)?.cut_for(&identity, is_cut))
}

/// `PUT /v1/agent/maintenance?enable=…&reason=…`
pub(super) async fn maintenance(call: Call) -> Result<Reply, Failure> {
    call.scope().local_namespace()?;
    let enable = enable(&call)?;
    call.permit(Act::ChangeNode)?;
    let local = call.api.agent().local();
    local.set_node_maintenance(enable, call.params.get("reason")).await?;
    call.flush_local().await;
    Ok(Reply::done())
}

/// Parses `?enable=`, which both maintenance endpoints require.
pub(super) fn enable(call: &Call) -> Result<bool, Failure> {
    if !call.params.has("enable") {
        return Err(Failure::bad_request("Missing value for enable"));
    }
    call.switch("enable").ok_or_else(|| {
        Failure::bad_request(format!("Invalid value for enable: {:?}", call.params.get("enable")))
    })
}

/// `PUT /v1/agent/reload`
pub(super) async fn reload(call: Call) -> Result<Reply, Failure> {
    call.permit(Act::Steer)?;
    match call.api.agent().reload().await {
        Ok(()) => Ok(Reply::done()),
        Err(error) => Err(Failure::internal(format!("reload failed: {error}"))),
    }
}

/// `PUT /v1/agent/leave`
pub(super) async fn leave(call: Call) -> Result<Reply, Failure> {
    call.permit(Act::Steer)?;
    call.api.agent().leave();
    Ok(Reply::done())
}

/// `PUT /v1/agent/token/NAME`: sets one of the agent's tokens.
pub(super) async fn set_token(call: Call) -> Result<Reply, Failure> {
    require_acl(&call)?;
    call.permit(Act::Steer)?;
    let secret = call.decode(UNDECODABLE, |fields| fields.text("Token"))?;
    let token = OwnToken::named(&call.rest)
        .ok_or_else(|| Failure::not_found(format!("Token {:?} is unknown", call.rest)))?;
    let agent = call.api.agent().clone();
    // Blocking, because the token may be persisted to disk.
    let set = tokio::task::spawn_blocking(move || {
        agent.own_tokens().set(token, Secret::new(secret.to_string()))
    });
    match set.await {
        Ok(Ok(())) => {
            tracing::info!(token = token.as_str(), "Updated agent's ACL token");
            Ok(Reply::done())
        }
        Ok(Err(error)) => Err(Failure::internal(error.to_string())),
        Err(_) => Err(Failure::internal("the agent is shutting down")),
    }
}
