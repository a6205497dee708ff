//! `/v1/operator/agent-ca`: the CA of the servers' RPC certificates.

use server::{InspectAgentCa, RotateAgentCa};

use crate::{call::Call, error::HttpError, response::reply::Reply};

/// `GET /v1/operator/agent-ca`
pub(super) async fn status(call: Call) -> Result<Reply, HttpError> {
    call.require_datacenter()?;
    let status = call.operate(InspectAgentCa).await?;
    call.json(&status)
}

/// `PUT /v1/operator/agent-ca/rotate`: begins a rotation unless one is unfinished.
pub(super) async fn rotate(call: Call) -> Result<Reply, HttpError> {
    call.require_datacenter()?;
    let generation = call.operate(RotateAgentCa).await?;
    call.json(&serde_json::json!({"Generation": generation}))
}
