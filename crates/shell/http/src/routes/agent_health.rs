//! `/v1/agent/health/service/…`: service health as an HTTP status code, for load balancers.

use agent::Act;
use http::{StatusCode, header::ACCEPT};
use model::{CheckStatus, Scope, agent::AgentServiceHealth, tenancy::ALL_NAMESPACES};
use serde::Serialize;

use crate::{
    call::Call, error::Failure, response::reply::Reply, shape::unknown_health::UnknownHealth,
};

/// `GET /v1/agent/health/service/id/ID`
pub(super) async fn by_id(call: Call) -> Result<Reply, Failure> {
    if call.rest.is_empty() {
        return Err(Failure::internal("Missing serviceID"));
    }
    let namespace = call.scope().one_local_namespace()?;
    match call.api.agent().local().status_by_id(&namespace, &call.rest) {
        Some(health) => {
            call.permit(Act::SeeService(&namespace, &health.service.service))?;
            answer(&call, health.aggregated_status, &health)
        }
        None => absent(&call, &format!("ServiceId {} not found", call.rest), &UnknownHealth::new()),
    }
}

/// `GET /v1/agent/health/service/name/NAME`: the status is that of the worst instance.
pub(super) async fn by_name(call: Call) -> Result<Reply, Failure> {
    if call.rest.is_empty() {
        return Err(Failure::internal("Missing service Name"));
    }
    let namespace = call.scope().local_namespace()?;
    let mut all = call.api.agent().local().status_by_name(&namespace, &call.rest);
    if &*namespace == ALL_NAMESPACES {
        let (identity, scope) = (call.identity()?, Scope::local(&call.scope().own_partition()));
        all.retain(|health| {
            let service = &health.service;
            identity.sees_service(&scope, &service.namespace, &service.service)
        });
    } else {
        call.permit(Act::SeeService(&namespace, &call.rest))?;
    }
    let none: [AgentServiceHealth; 0] = [];
    match all.iter().map(|health| health.aggregated_status).max() {
        Some(worst) => answer(&call, worst, &all),
        None => absent(&call, &format!("ServiceName {} Not Found", call.rest), &none),
    }
}

fn answer<T: Serialize>(call: &Call, status: CheckStatus, body: &T) -> Result<Reply, Failure> {
    let code = match status {
        CheckStatus::Passing => StatusCode::OK,
        CheckStatus::Warning => StatusCode::TOO_MANY_REQUESTS,
        CheckStatus::Critical | CheckStatus::Maintenance => StatusCode::SERVICE_UNAVAILABLE,
    };
    reply(call, code, status.as_str(), body)
}

fn absent<T: Serialize + ?Sized>(call: &Call, reason: &str, body: &T) -> Result<Reply, Failure> {
    reply(call, StatusCode::NOT_FOUND, reason, body)
}

/// Builds the response, with the reason in `X-Consul-Reason` and a text or JSON body as requested.
fn reply<T: Serialize + ?Sized>(
    call: &Call,
    code: StatusCode,
    reason: &str,
    body: &T,
) -> Result<Reply, Failure> {
    let wants_text =
        call.params.get("format") == "text" || call.header(ACCEPT).starts_with("text/plain");
    let reply = if wants_text { Reply::plain(reason.to_owned()) } else { call.json(body)? };
    Ok(reply.with_status(code).with_header("x-consul-reason", reason))
}
