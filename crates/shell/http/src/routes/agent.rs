//! `/v1/agent/…`: endpoints that inspect and control the local agent.

use agent::{AgentAction, AgentTokenKind};
use local_state::Maintenance;
use model::{Secret, release::COMPATIBLE_VERSION, tenancy::ALL_NAMESPACES};

use super::acl::require_acls_enabled;
use crate::{
    call::Call,
    error::HttpError,
    request::decode::DECODE_FAILED,
    response::reply::Reply,
    shape::{agent_self::AgentSelf, host::collect_host_info, version::Version},
};

/// `GET /v1/agent/self`
pub(super) async fn agent_self(call: Call) -> Result<Reply, HttpError> {
    call.authorize(AgentAction::ReadAgent)?;
    let agent = call.api.agent();
    let (services, checks) =
        (agent.local().services(ALL_NAMESPACES).len(), agent.local().checks(ALL_NAMESPACES).len());
    call.json(&AgentSelf::new(agent, services, checks))
}

/// `GET /v1/agent/host`
pub(super) async fn host_info(call: Call) -> Result<Reply, HttpError> {
    call.authorize(AgentAction::ReadOperator)?;
    call.json(&collect_host_info())
}

/// `GET /v1/agent/version?details`
pub(super) async fn version(call: Call) -> Result<Reply, HttpError> {
    call.json(&Version::new(COMPATIBLE_VERSION, call.flag_param("details")?))
}

/// `PUT /v1/agent/maintenance?enable=…&reason=…`
pub(super) async fn maintenance(call: Call) -> Result<Reply, HttpError> {
    call.scope().local_namespace()?;
    let enable = parse_enable(&call)?;
    call.authorize(AgentAction::WriteNode)?;
    let local = call.api.agent().local();
    local.set_node_maintenance(enable.then(|| maintenance_mode(&call))).await?;
    call.flush_local().await;
    Ok(Reply::empty_ok())
}

pub(super) fn maintenance_mode(call: &Call) -> Maintenance {
    Maintenance {
        reason: call.params.get("reason").to_owned(),
        token: call.caller.token().cloned(),
    }
}

/// Parses `?enable=`, which the node and service maintenance endpoints require.
pub(super) fn parse_enable(call: &Call) -> Result<bool, HttpError> {
    if !call.params.has("enable") {
        return Err(HttpError::bad_request("Missing value for enable"));
    }
    call.bool_param("enable").ok_or_else(|| {
        HttpError::bad_request(format!("Invalid value for enable: {:?}", call.params.get("enable")))
    })
}

/// `PUT /v1/agent/reload`
pub(super) async fn reload(call: Call) -> Result<Reply, HttpError> {
    call.authorize(AgentAction::WriteAgent)?;
    match call.api.agent().reload().await {
        Ok(()) => Ok(Reply::empty_ok()),
        Err(error) => Err(HttpError::internal(format!("reload failed: {error}"))),
    }
}

/// `PUT /v1/agent/token/NAME`: sets one of the agent's tokens.
pub(super) async fn set_token(call: Call) -> Result<Reply, HttpError> {
    require_acls_enabled(&call)?;
    call.authorize(AgentAction::WriteAgent)?;
    let secret = call.decode_body(DECODE_FAILED, |fields| fields.text("Token"))?;
    let token = AgentTokenKind::from_name(&call.path_suffix)
        .ok_or_else(|| HttpError::not_found(format!("Token {:?} is unknown", call.path_suffix)))?;
    let agent = call.api.agent().clone();
    // Run on a blocking thread, because setting the token may write it to disk.
    let set_task = tokio::task::spawn_blocking(move || {
        agent.agent_tokens().set(token, Secret::new(secret.to_string()))
    });
    match set_task.await {
        Ok(Ok(())) => {
            tracing::info!(token = token.as_str(), "Updated agent's ACL token");
            Ok(Reply::empty_ok())
        }
        Ok(Err(error)) => Err(HttpError::internal(error.to_string())),
        Err(_) => Err(HttpError::internal("the agent is shutting down")),
    }
}
