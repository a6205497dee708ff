//! `/v1/operator/agent-ca`: the CA of the servers' RPC certificates.

use server::{InspectAgentCa, RotateAgentCa};

use super::join::to_http_error;
use crate::{call::Call, error::HttpError, response::reply::Reply};

/// `GET /v1/operator/agent-ca`
pub(super) async fn status(call: Call) -> Result<Reply, HttpError> {
    call.require_datacenter()?;
    let status = call.operate(InspectAgentCa).await.map_err(to_http_error)?;
    call.json(&status)
}

/// `PUT /v1/operator/agent-ca/rotate`: begins a rotation unless one is unfinished.
pub(super) async fn rotate(call: Call) -> Result<Reply, HttpError> {
    call.require_datacenter()?;
    let generation = call.operate(RotateAgentCa).await.map_err(to_http_error)?;
    call.json(&serde_json::json!({"Generation": generation}))
}
