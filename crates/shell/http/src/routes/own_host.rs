//! `/v1/cluster/own-host/`: the changes that a joined host makes to itself, through its own agent.

use http::{Method, StatusCode};
use model::join::{HostToken, JoinToken, RemovalKind};
use serde_json::{Value, json};
use server::{ChangeOwnHost, OwnHostChange, RemoveHost, RpcError};

use super::{acl::require_acls_enabled, join::to_http_error};
use crate::{call::Call, error::HttpError, response::reply::Reply};

/// `PUT`, `DELETE /v1/cluster/own-host/service/SERVICE`. The body of a `PUT` is a join token, or is
/// empty.
pub(super) async fn service(call: Call) -> Result<Reply, HttpError> {
    require_acls_enabled(&call)?;
    let service = call.required_suffix("Missing service name")?;
    if call.method == Method::DELETE {
        let dropped = change_host(&call, OwnHostChange::DropService(service)).await?;
        return call.json(&dropped.is_some());
    }
    let text = String::from_utf8_lossy(call.body_bytes()?).trim().to_owned();
    let token = (!text.is_empty()).then(|| text.parse::<JoinToken>()).transpose();
    let token = token.map_err(|error| HttpError::bad_request(error.to_string()))?;
    let join_token = token.map(|token| (token.id, token.secret));
    let token = change_host(&call, OwnHostChange::AddService { service, join_token }).await?;
    let expose =
        |it: HostToken| json!({"AccessorID": it.accessor_id, "SecretID": it.secret_id.expose()});
    call.json(&token.map_or(Value::Null, expose))
}

/// `PUT /v1/cluster/own-host/leave`
pub(super) async fn leave(call: Call) -> Result<Reply, HttpError> {
    require_acls_enabled(&call)?;
    let agent = call.api.agent();
    let Some(server) = agent.server() else {
        change_host(&call, OwnHostChange::Leave).await?;
        return call.json(&true);
    };
    let node = agent.local().node();
    let removal = RemoveHost {
        partition: node.partition.clone(),
        node: node.node.clone(),
        kind: RemovalKind::Left,
        ..RemoveHost::default()
    };
    // Start with a dry run, so that only an operator learns the state of the quorum.
    call.operate(RemoveHost { dry_run: true, ..removal.clone() }).await?;
    server.check_leave().await.map_err(|error| match error {
        RpcError::Conflict(text) => HttpError::new(StatusCode::CONFLICT, text),
        other => other.into(),
    })?;
    if !call.flag_param("dry-run")? {
        call.operate(removal).await.map_err(to_http_error)?;
    }
    call.json(&true)
}

async fn change_host(call: &Call, change: OwnHostChange) -> Result<Option<HostToken>, HttpError> {
    let node = call.api.agent().local().node();
    let request = ChangeOwnHost {
        partition: node.partition.clone(),
        node: node.node.clone(),
        agent_token: call.caller.token().cloned().unwrap_or_default(),
        change,
        dry_run: call.flag_param("dry-run")?,
    };
    call.operate(request).await.map_err(to_http_error)
}
