//! `/v1/cluster/login`: a management token for the administrator of a server's host.

use http::StatusCode;
use model::{
    Caller, Secret, Tenancy,
    acl::{Link, Token, builtin_policies},
    agent_ca::SERVER_FILE,
    server_login::{LOGIN_TTL, ServerLogin},
};
use serde_json::json;
use server::SetToken;

use super::acl::require_acls_enabled;
use crate::{call::Call, error::HttpError, response::reply::Reply};

/// `PUT /v1/cluster/login`
pub(super) async fn log_in(call: Call) -> Result<Reply, HttpError> {
    require_acls_enabled(&call)?;
    let denied =
        |cause: &str| HttpError::new(StatusCode::FORBIDDEN, format!("Permission denied: {cause}"));
    let config = call.api.agent().startup_config();
    let Some(settings) = config.agent_ca.as_ref().filter(|_| config.server) else {
        return Err(denied("this agent is not a server with agent_ca"));
    };
    let login: ServerLogin = serde_json::from_slice(call.body_bytes()?)
        .map_err(|error| HttpError::decode_failed("Request decode failed: ", &error))?;
    let path = settings.directory.join(SERVER_FILE);
    let key = tokio::task::spawn_blocking(move || std::fs::read_to_string(path)).await;
    let Ok(Ok(key)) = key else {
        return Err(HttpError::internal(format!("this server cannot read its {SERVER_FILE}")));
    };
    let accessor = login.verify(&Secret::new(key), call.cluster().now()).map_err(denied)?;
    let mut token = Token::new(&Tenancy::default(), accessor, Secret::default());
    let [management, _] = builtin_policies();
    token.grants.policies = vec![Link { id: management.id, name: "".into() }];
    token.description = login.description(&config.node.name);
    token.local = true;
    // The leader grants this only to a server whose certificate it accepts.
    let request = SetToken::Create { token, ttl: LOGIN_TTL.0 };
    let token = call.cluster().operate(&Caller::Server, request).await?;
    let user = &login.user;
    failures::notice!(warn, %user, accessor = %token.accessor_id, "issued a management token to this host's administrator");
    call.json(&json!({
        "AccessorID": token.accessor_id,
        "SecretID": token.secret_id.expose(),
        "ExpirationTime": token.expiration_time,
    }))
}
