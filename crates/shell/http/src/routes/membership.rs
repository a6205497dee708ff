//! `/v1/agent/members`, `join`, `leave` and `force-leave`: this agent's gossip pools.
//!
//! Besides the members that gossip knows, the nodes that the servers await after a restore or a
//! full restart count as failed members.

use std::{sync::Arc, time::Duration};

use agent::{AgentAction, ForceLeaveError, WanPool};
use http::StatusCode;
use model::{
    Node, NodeName, Scope, Str, Tenancy,
    acl::{Access, Permission, Required, Resource},
    tenancy::DEFAULT,
};
use server::RpcError;
use state::{Command, query};
use syntax::sanitize::redact_tokens;

use crate::{
    call::Call, error::HttpError, filter::fields::MEMBER, response::reply::Reply,
    shape::member::Member,
};

/// The `?segment=` value with which the CLI asks for all segments and partitions.
const ALL_SEGMENTS: &str = "_all";
/// Maximum wait for the awaited nodes. The list of members must not depend on a server.
const AWAITED_NODES_TIMEOUT: Duration = Duration::from_millis(500);

/// `GET /v1/agent/members`: lists the servers and the agents of one partition.
pub(super) async fn members(call: Call) -> Result<Reply, HttpError> {
    let segment = call.params.value("segment");
    if call.params.has("wan") && segment.is_some_and(|segment| segment != ALL_SEGMENTS) {
        return Err(HttpError::bad_request("Cannot provide a segment with wan=true"));
    }
    let (agent, identity) = (call.api.agent(), call.identity()?);
    let mut filtered_by_acls = false;
    let mut is_readable = |partition: &str, name: &NodeName| {
        let is_readable = identity.can_read_node(&Scope::local(partition), name);
        filtered_by_acls |= !is_readable;
        is_readable
    };
    let members: Vec<Member> = if call.flag_param("wan")? {
        let node = agent.local().node();
        let local = Member::local_wan(agent).filter(|_| is_readable(&node.partition, &node.node));
        let (others, suffix) = (agent.wan_pool().other_members(), format!(".{}", node.datacenter));
        // A rule for a local node must not reveal its namesake in another datacenter.
        let others = others.iter().filter(|member| {
            is_readable(DEFAULT, &member.name.strip_suffix(&suffix).unwrap_or(&member.name).into())
        });
        local.into_iter().chain(others.map(Member::from)).collect()
    } else {
        let partition = match call.scope().requested.partition {
            Some(_) => call.partition()?,
            None => call.scope().agent_partition(),
        };
        let lists_all = &*partition == DEFAULT && segment == Some(ALL_SEGMENTS);
        let known = agent.pool().members();
        let listed = known.values().filter(|member| {
            let is_server = member.server_address().is_some() || member.is_consul_server();
            (lists_all || is_server || member.partition() == &*partition)
                && is_readable(member.partition(), &NodeName::from(&member.name))
        });
        let listed: Vec<Member> = listed.map(|member| Member::from(&**member)).collect();
        let awaited = awaited_nodes(&call, partition).await;
        let awaited = awaited.iter().filter(|node| !known.contains_key(node.node.as_str()));
        listed.into_iter().chain(awaited.map(|node| Member::failed(node))).collect()
    };
    let members = call.apply_filter(members, MEMBER).await?;
    Ok(call.json(&members)?.with_acl_filter_header(&identity, filtered_by_acls))
}

/// Returns the awaited nodes that the caller may read, or none if no server responds.
async fn awaited_nodes(call: &Call, partition: Str) -> Vec<Arc<Node>> {
    let query = query::AwaitedNodes { partition };
    let nodes = call.cluster().fetch_stale(&call.caller, &query);
    let nodes = tokio::time::timeout(AWAITED_NODES_TIMEOUT, nodes).await;
    nodes.ok().and_then(Result::ok).unwrap_or_default()
}

/// `PUT /v1/agent/join/ADDRESS`, optionally with `?wan=1`.
pub(super) async fn join(call: Call) -> Result<Reply, HttpError> {
    call.authorize(AgentAction::WriteAgent)?;
    let (agent, target) = (call.api.agent(), &*call.path_suffix);
    // Reject a token before it is sent to a DNS server as a host name.
    if redact_tokens(target) != target {
        return Err(HttpError::bad_request(
            "the address is a token; use a join token with `consul cluster join`, and a peering \
             token with `consul peering establish`",
        ));
    }
    let joined_wan = match call.params.value("wan") {
        Some(_) => Box::pin(agent.wan_pool().join(target)).await,
        None => Box::pin(agent.pool().join(target)).await.map(|()| false),
    };
    Ok(if joined_wan.map_err(|error| HttpError::internal(error.to_string()))? {
        Reply::empty_ok().with_warning(WanPool::MEMBERSHIP_ONLY)
    } else {
        Reply::empty_ok()
    })
}

/// `PUT /v1/agent/leave`: responds once the agent has left, and then stops it. A server refuses to
/// take the quorum with it, unless `?force` is set.
pub(super) async fn leave(call: Call) -> Result<Reply, HttpError> {
    let agent = call.api.agent();
    if !agent.is_host_administrator(&call.caller) {
        call.authorize(AgentAction::WriteAgent)?;
    }
    if !call.flag_param("force")?
        && let Some(server) = agent.server()
    {
        server.check_leave().await.map_err(|error| match error {
            RpcError::Conflict(text) => HttpError::new(StatusCode::CONFLICT, text),
            other => other.into(),
        })?;
    }
    agent.leave();
    Box::pin(agent.leave_cluster()).await;
    Ok(Reply::empty_ok())
}

/// `PUT /v1/agent/force-leave/NODE`, optionally with `?prune`: marks a failed member as left.
pub(super) async fn force_leave(call: Call) -> Result<Reply, HttpError> {
    call.authorize(AgentAction::ForceLeave)?;
    let (pool, node) = (call.api.agent().pool(), call.api.agent().local().node());
    let (name, target) = (&*node.node, call.path_suffix.as_str());
    let wan_name = target.strip_suffix(&*node.datacenter).and_then(|name| name.strip_suffix('.'));
    let is_wan = call.params.has("wan");
    let members = pool.serf().members().borrow().clone();
    let is_client = !is_wan && members.get(target).is_some_and(|it| it.server_address().is_none());
    // A denial would reveal another team's agent and its partition.
    let is_hidden = match authorize_for_member(&call, target, is_wan) {
        Err(error) if !is_client => return Err(error),
        authorized => authorized.is_err(),
    };
    let reply = if is_hidden { Reply::empty_ok() } else { force_leave_reply(&call, target) };
    let wan_pool = call.api.agent().wan_pool();
    let is_alone = pool.is_alone() && (!is_wan || wan_pool.other_members().is_empty());
    // For a lone agent, naming itself has no effect.
    if is_alone && (wan_name == Some(name) || (!is_wan && target == name)) {
        return Ok(reply);
    }
    let prune = call.params.has("prune");
    let outcome = if is_hidden {
        Err(ForceLeaveError::Unknown(target.into()))
    } else if is_wan {
        wan_pool.force_leave(target, prune).await
    } else {
        pool.serf().probe_and_force_leave(target, prune).await
    };
    match outcome {
        Ok(()) => tracing::info!(node = target, "Force leaving node"),
        Err(error @ ForceLeaveError::Alive { .. }) => {
            return Err(HttpError::new(StatusCode::CONFLICT, error.to_string()));
        }
        Err(error @ ForceLeaveError::Unknown(_)) => {
            if is_wan || !remove_awaited_node(&call, target).await? {
                return Err(HttpError::internal(error.to_string()));
            }
        }
    }
    Ok(reply)
}

/// Warns if the member is not in the stated partition. That is no error, because a name is unique
/// in the gossip pool, and release 0.5.0 accepted any partition.
fn force_leave_reply(call: &Call, name: &str) -> Reply {
    let members = call.api.agent().pool().serf().members().borrow().clone();
    let stated = call.params.get("partition");
    match members.get(name) {
        Some(member) if !stated.is_empty() && !member.partition().eq_ignore_ascii_case(stated) => {
            Reply::empty_ok()
                .with_warning("the member is in another partition; its name alone selected it")
        }
        _ => Reply::empty_ok(),
    }
}

/// Requires `operator:write` in the member's partition or the default one. All partitions share one
/// gossip pool, so the permission in this agent's partition does not suffice. Servers belong to the
/// whole cluster.
pub(super) fn authorize_for_member(call: &Call, name: &str, is_wan: bool) -> Result<(), HttpError> {
    let members = call.api.agent().pool().serf().members().borrow().clone();
    let partition = match members.get(name) {
        None if !is_wan => return Ok(()),
        Some(member) if !is_wan && member.server_address().is_none() => member.partition(),
        _ => DEFAULT,
    };
    let alternatives = [partition, DEFAULT].map(|partition| {
        Permission::unnamed(Resource::Operator, Access::Write, &Tenancy::of_partition(partition))
    });
    Ok(call.cluster().require(&call.caller, &Required::Any(alternatives.into()))?)
}

/// Returns `false` if the servers do not await the node.
async fn remove_awaited_node(call: &Call, node: &str) -> Result<bool, HttpError> {
    let command = Command::NodeForceLeave { partition: call.partition()?, node: node.into() };
    Ok(call.apply_command(command).await?.is_success())
}
