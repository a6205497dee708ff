//! `/v1/agent/health/service/…`: service health as an HTTP status code, for load balancers.

use agent::AgentAction;
use http::{StatusCode, header::ACCEPT};
use model::{CheckStatus, Scope, agent::AgentServiceHealth, tenancy::ALL_NAMESPACES};
use serde::Serialize;

use crate::{
    call::Call, error::HttpError, response::reply::Reply, shape::unknown_health::UnknownHealth,
};

/// `GET /v1/agent/health/service/id/ID`
pub(super) async fn by_id(call: Call) -> Result<Reply, HttpError> {
    if call.path_suffix.is_empty() {
        return Err(HttpError::internal("Missing serviceID"));
    }
    let namespace = call.scope().single_local_namespace()?;
    match call.api.agent().local().service_health_by_id(&namespace, &call.path_suffix) {
        Some(health) => {
            call.authorize(AgentAction::ReadService(&namespace, &health.service.service))?;
            health_reply(&call, health.aggregated_status, &health)
        }
        None => not_found_reply(
            &call,
            &format!("ServiceId {} not found", call.path_suffix),
            &UnknownHealth::new(),
        ),
    }
}

/// `GET /v1/agent/health/service/name/NAME`: the status is that of the worst instance.
pub(super) async fn by_name(call: Call) -> Result<Reply, HttpError> {
    if call.path_suffix.is_empty() {
        return Err(HttpError::internal("Missing service Name"));
    }
    let namespace = call.scope().local_namespace()?;
    let mut instances =
        call.api.agent().local().service_health_by_name(&namespace, &call.path_suffix);
    if &*namespace == ALL_NAMESPACES {
        let (identity, scope) = (call.identity()?, Scope::local(&call.scope().agent_partition()));
        instances.retain(|health| {
            let service = &health.service;
            identity.can_read_service(&scope, &service.namespace, &service.service)
        });
    } else {
        call.authorize(AgentAction::ReadService(&namespace, &call.path_suffix))?;
    }
    let none: [AgentServiceHealth; 0] = [];
    match instances.iter().map(|health| health.aggregated_status).max() {
        Some(worst) => health_reply(&call, worst, &instances),
        None => {
            not_found_reply(&call, &format!("ServiceName {} Not Found", call.path_suffix), &none)
        }
    }
}

fn health_reply<T: Serialize>(
    call: &Call,
    status: CheckStatus,
    body: &T,
) -> Result<Reply, HttpError> {
    let code = match status {
        CheckStatus::Passing => StatusCode::OK,
        CheckStatus::Warning => StatusCode::TOO_MANY_REQUESTS,
        CheckStatus::Critical | CheckStatus::Maintenance => StatusCode::SERVICE_UNAVAILABLE,
    };
    build_reply(call, code, status.as_str(), body)
}

fn not_found_reply<T: Serialize + ?Sized>(
    call: &Call,
    reason: &str,
    body: &T,
) -> Result<Reply, HttpError> {
    build_reply(call, StatusCode::NOT_FOUND, reason, body)
}

/// Builds the response, with the reason in `X-Consul-Reason` and a text or JSON body as requested.
fn build_reply<T: Serialize + ?Sized>(
    call: &Call,
    code: StatusCode,
    reason: &str,
    body: &T,
) -> Result<Reply, HttpError> {
    let wants_text =
        call.params.get("format") == "text" || call.header(ACCEPT).starts_with("text/plain");
    let reply = if wants_text { Reply::plain_text(reason.to_owned()) } else { call.json(body)? };
    Ok(reply.with_status(code).with_header("x-consul-reason", reason))
}
