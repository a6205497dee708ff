//! `/v1/agent/check…`: the checks of this node.

use std::{collections::BTreeMap, sync::Arc};

use agent::local::{LocalError, Source};
use model::{
    Caller, CheckStatus, HealthCheck, Scope,
    agent::{CheckDefinition, RowId},
};

use crate::{
    call::Call,
    error::Failure,
    filter::fields::HEALTH_CHECK,
    request::{decode::UNDECODABLE, tenancy::InBody},
    response::reply::Reply,
    routes::agent_services::shown_id,
};

/// `GET /v1/agent/checks`
pub(super) async fn list(call: Call) -> Result<Reply, Failure> {
    let namespace = call.scope().local_namespace()?;
    let checks = call.api.agent().local().checks(&namespace);
    let (identity, scope) = (call.identity()?, Scope::local(&call.scope().own_partition()));
    let all = checks.len();
    // For a service check on the local node, `service:read` is sufficient.
    let is_seen = |check: &Arc<HealthCheck>| match &*check.service_id {
        "" => identity.sees_node(&scope, &check.node),
        _ => identity.sees_service(&scope, &check.namespace, &check.service_name),
    };
    let seen: Vec<Arc<HealthCheck>> = checks.into_values().filter(is_seen).collect();
    let is_cut = seen.len() < all;
    let checks = call.filtered(seen, HEALTH_CHECK).await?;
    let id = |check: &HealthCheck| shown_id(&namespace, &check.namespace, &check.check_id);
    let by_id: BTreeMap<String, &Arc<HealthCheck>> =
        checks.iter().map(|check| (id(check), check)).collect();
    Ok(call.json(&by_id)?.cut_for(&identity, is_cut))
}

/// `PUT /v1/agent/check/register`
pub(super) async fn register(call: Call) -> Result<Reply, Failure> {
    let mut definition = call.decode(UNDECODABLE, CheckDefinition::read)?;
    let place = InBody::new(&definition.partition, &definition.namespace);
    definition.namespace = call.scope().local_namespace_with(&[place])?;
    definition.partition = call.scope().own_partition();
    if let Caller::Client(Some(token)) = &call.caller
        && definition.token.expose().is_empty()
    {
        definition.token = token.clone();
    }
    let agent = call.api.agent();
    agent.registration_acl().permit_new_check(&call.caller, &definition)?;
    agent.local().register_check(definition, Source::Api).await?;
    call.flush_local().await;
    Ok(Reply::done())
}

/// `PUT /v1/agent/check/deregister/ID`
pub(super) async fn deregister(call: Call) -> Result<Reply, Failure> {
    let id = permitted(&call)?;
    call.api.agent().local().deregister_check(&id.namespace, &id.id).await?;
    call.flush_local().await;
    Ok(Reply::done())
}

/// `PUT /v1/agent/check/pass/ID?note=…`
pub(super) async fn pass(call: Call) -> Result<Reply, Failure> {
    let note = call.params.get("note").to_owned();
    report(&call, CheckStatus::Passing, &note).await
}

/// `PUT /v1/agent/check/warn/ID?note=…`
pub(super) async fn warn(call: Call) -> Result<Reply, Failure> {
    let note = call.params.get("note").to_owned();
    report(&call, CheckStatus::Warning, &note).await
}

/// `PUT /v1/agent/check/fail/ID?note=…`
pub(super) async fn fail(call: Call) -> Result<Reply, Failure> {
    let note = call.params.get("note").to_owned();
    report(&call, CheckStatus::Critical, &note).await
}

/// `PUT /v1/agent/check/update/ID` with status and output in the body.
pub(super) async fn update(call: Call) -> Result<Reply, Failure> {
    let (word, output) =
        call.decode(UNDECODABLE, |fields| (fields.text("Status"), fields.text("Output")))?;
    let status = CheckStatus::parse_settable(&word)
        .ok_or_else(|| Failure::bad_request(format!("Invalid check status: '{word}'")))?;
    report(&call, status, &output).await
}

/// Returns the ID of the requested check, if the caller may modify it.
fn permitted(call: &Call) -> Result<RowId, Failure> {
    let (agent, namespace) = (call.api.agent(), call.scope().one_local_namespace()?);
    let Some(check) = agent.local().check_called(&namespace, &call.rest) else {
        return Err(LocalError::UnknownCheck(RowId::new(&namespace, &call.rest)).into());
    };
    agent.registration_acl().permit_check(&call.caller, &check)?;
    Ok(RowId::of_check(&check))
}

async fn report(call: &Call, status: CheckStatus, output: &str) -> Result<Reply, Failure> {
    let id = permitted(call)?;
    call.api.agent().local().update_ttl(&id.namespace, &id.id, status, output).await?;
    call.flush_local().await;
    Ok(Reply::done())
}
