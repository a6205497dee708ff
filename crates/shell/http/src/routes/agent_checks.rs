//! `/v1/agent/check…`: health checks registered with the local agent.

use std::{collections::BTreeMap, sync::Arc};

use local_state::{LocalError, Source};
use model::{
    Caller, CheckStatus, HealthCheck, Scope,
    agent::{CheckDefinition, ScopedId},
};

use crate::{
    call::Call,
    error::HttpError,
    filter::fields::HEALTH_CHECK,
    request::{decode::DECODE_FAILED, tenancy::BodyTenancy},
    response::reply::Reply,
    routes::agent_services::listing_key,
    uri::path::require_addressable,
};

/// `GET /v1/agent/checks`
pub(super) async fn list(call: Call) -> Result<Reply, HttpError> {
    let namespace = call.scope().local_namespace()?;
    let checks = call.api.agent().local().checks(&namespace);
    let (identity, scope) = (call.identity()?, Scope::local(&call.scope().agent_partition()));
    let total = checks.len();
    // For a service check on the local node, `service:read` is sufficient.
    let is_visible = |check: &Arc<HealthCheck>| match &*check.service_id {
        "" => identity.can_read_node(&scope, &check.node),
        _ => identity.can_read_service(&scope, &check.namespace, &check.service_name),
    };
    let visible: Vec<Arc<HealthCheck>> = checks.into_values().filter(is_visible).collect();
    let filtered_by_acls = visible.len() < total;
    let checks = call.apply_filter(visible, HEALTH_CHECK).await?;
    let id = |check: &HealthCheck| listing_key(&namespace, &check.namespace, &check.check_id);
    let by_id: BTreeMap<String, &Arc<HealthCheck>> =
        checks.iter().map(|check| (id(check), check)).collect();
    Ok(call.json(&by_id)?.with_acl_filter_header(&identity, filtered_by_acls))
}

/// `PUT /v1/agent/check/register`
pub(super) async fn register(call: Call) -> Result<Reply, HttpError> {
    let mut definition = call.decode_body(DECODE_FAILED, CheckDefinition::read)?;
    let body_tenancy = BodyTenancy::new(&definition.partition, &definition.namespace);
    definition.namespace = call.scope().local_namespace_with_body(&[body_tenancy])?;
    definition.partition = call.scope().agent_partition();
    if let Caller::Client(Some(token)) = &call.caller
        && definition.token.expose().is_empty()
    {
        definition.token = token.clone();
    }
    let agent = call.api.agent();
    agent.registration_acl().authorize_new_check(&call.caller, &definition)?;
    let id: &str = if definition.id.is_empty() { &definition.name } else { &definition.id };
    if let Err(error) = require_addressable(id)
        && agent.local().find_check(&definition.namespace, id).is_none()
    {
        return Err(error.into());
    }
    call.prepare_registration(&definition.namespace).await?;
    agent.local().register_check(definition, Source::Api).await?;
    call.flush_local().await;
    Ok(Reply::empty_ok())
}

/// `PUT /v1/agent/check/deregister/ID`
pub(super) async fn deregister(call: Call) -> Result<Reply, HttpError> {
    let id = authorized_check_id(&call)?;
    call.api.agent().local().deregister_check(&id.namespace, &id.id).await?;
    call.flush_local().await;
    Ok(Reply::empty_ok())
}

/// `PUT /v1/agent/check/pass/ID?note=…`
pub(super) async fn pass(call: Call) -> Result<Reply, HttpError> {
    let note = call.params.get("note").to_owned();
    update_ttl(&call, CheckStatus::Passing, &note).await
}

/// `PUT /v1/agent/check/warn/ID?note=…`
pub(super) async fn warn(call: Call) -> Result<Reply, HttpError> {
    let note = call.params.get("note").to_owned();
    update_ttl(&call, CheckStatus::Warning, &note).await
}

/// `PUT /v1/agent/check/fail/ID?note=…`
pub(super) async fn fail(call: Call) -> Result<Reply, HttpError> {
    let note = call.params.get("note").to_owned();
    update_ttl(&call, CheckStatus::Critical, &note).await
}

/// `PUT /v1/agent/check/update/ID` with status and output in the body.
pub(super) async fn update(call: Call) -> Result<Reply, HttpError> {
    let (status_name, output) =
        call.decode_body(DECODE_FAILED, |fields| (fields.text("Status"), fields.text("Output")))?;
    let status = CheckStatus::parse_settable(&status_name)
        .ok_or_else(|| HttpError::bad_request(format!("Invalid check status: '{status_name}'")))?;
    update_ttl(&call, status, &output).await
}

/// Returns the ID of the requested check, if the caller may modify it.
fn authorized_check_id(call: &Call) -> Result<ScopedId, HttpError> {
    let (agent, namespace) = (call.api.agent(), call.scope().single_local_namespace()?);
    let Some(check) = agent.local().find_check(&namespace, &call.path_suffix) else {
        return Err(LocalError::UnknownCheck(ScopedId::new(&namespace, &call.path_suffix)).into());
    };
    agent.registration_acl().authorize_check(&call.caller, &check)?;
    Ok(ScopedId::from_check(&check))
}

async fn update_ttl(call: &Call, status: CheckStatus, output: &str) -> Result<Reply, HttpError> {
    let id = authorized_check_id(call)?;
    call.api.agent().local().update_ttl(&id.namespace, &id.id, status, output).await?;
    call.flush_local().await;
    Ok(Reply::empty_ok())
}
