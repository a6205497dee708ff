//! `/v1/acl/token…` and `/v1/acl/bootstrap`: ACL tokens.

use std::sync::Arc;

use http::{Method, StatusCode};
use model::{
    Caller, Secret, Str,
    acl::{Token, fingerprint},
};
use serde_json::json;
use server::{BootstrapAcl, RpcQuery, SetToken};
use state::{
    AclCommand,
    query::{self, TokenFilter},
};
use syntax::duration::GoDuration;

use super::{delete_object, require_acls_enabled, resolve_tenancy};
use crate::{
    call::Call,
    error::HttpError,
    request::decode,
    response::reply::Reply,
    shape::acl::{BootstrapResponse, ExpandedTokenResponse, TokenResponse},
};

const DECODE_FAILED: &str = "Token decoding failed: ";

/// `PUT /v1/acl/bootstrap`
pub(crate) async fn bootstrap(call: Call) -> Result<Reply, HttpError> {
    require_acls_enabled(&call)?;
    let secret = if call.body_bytes()?.iter().all(u8::is_ascii_whitespace) {
        "".into()
    } else {
        call.decode_body("Request decoding failed: ", |fields| fields.text("BootstrapSecret"))?
    };
    let secret = (!secret.is_empty()).then(|| Secret::new(secret.to_string()));
    let token = call.cluster().operate(&Caller::ANONYMOUS, BootstrapAcl { secret }).await?;
    call.json(&BootstrapResponse::from(&*token))
}

/// `GET /v1/acl/replication`: always reports replication as disabled, since there is only one
/// datacenter.
pub(crate) async fn replication_status(call: Call) -> Result<Reply, HttpError> {
    require_acls_enabled(&call)?;
    let never = "0001-01-01T00:00:00Z";
    call.json(&json!({
        "Enabled": false,
        "Running": false,
        "SourceDatacenter": "",
        "ReplicationType": "",
        "ReplicatedIndex": 0,
        "ReplicatedRoleIndex": 0,
        "ReplicatedTokenIndex": 0,
        "LastSuccess": never,
        "LastError": never,
        "LastErrorMessage": "",
    }))
}

/// `GET /v1/acl/tokens`
pub(crate) async fn list_tokens(call: Call) -> Result<Reply, HttpError> {
    require_acls_enabled(&call)?;
    let filter = TokenFilter {
        policy: call.params.get("policy").into(),
        role: call.params.get("role").into(),
        auth_method: call.params.get("authmethod").into(),
        service: call.params.get("servicename").into(),
    };
    check_token_filter(&filter)?;
    let query = query::TokenList { tenancy: call.scope().tenancy_for_list()?, filter };
    let (tokens, meta) = call.read(&query).await?.into_parts();
    let method_namespace = call.params.get("authmethod-ns");
    let tokens = tokens.iter().filter(|token| {
        method_namespace.is_empty()
            || (!token.auth_method.is_empty()
                && token.auth_method_namespace().eq_ignore_ascii_case(method_namespace))
    });
    let tokens: Vec<_> = tokens.cloned().collect();
    let listed = TokenResponse::from_unexpired(&tokens, call.cluster().now());
    Ok(call.json(&listed)?.with_meta(&meta))
}

/// Rejects a filter with more than one criterion.
pub fn check_token_filter(filter: &TokenFilter) -> Result<(), HttpError> {
    let TokenFilter { policy, role, auth_method, service } = filter;
    if [policy, role, auth_method, service].iter().filter(|name| !name.is_empty()).count() > 1 {
        let text = "can only filter by one of policy, role, serviceName, or methodName at a time";
        return Err(HttpError::internal(text));
    }
    Ok(())
}

/// `PUT /v1/acl/token`
pub(crate) async fn create_token(call: Call) -> Result<Reply, HttpError> {
    require_acls_enabled(&call)?;
    let (token, ttl) = decode_token_body(&call)?;
    write_token(&call, SetToken::Create { token, ttl: ttl.0 }).await
}

/// `GET /v1/acl/token/self`
pub(crate) async fn self_token(call: Call) -> Result<Reply, HttpError> {
    require_acls_enabled(&call)?;
    // Resolve the token first, to distinguish an unknown token from a token that lacks permissions.
    call.cluster().prepare(&call.caller).await;
    let identity = call.cluster().identify(&call.caller);
    let is_known = identity.is_ok();
    let secret = caller_secret(&call.caller).filter(|_| is_known);
    let secret = secret.ok_or_else(|| token_not_found("does not exist"))?;
    read_token(&call, query::TokenGetSelf { fingerprint: fingerprint(secret) }).await
}

const CERTIFICATES_REMAIN: &str = "any certificates that this token obtained stay valid until they \
     expire, by default within 72 hours; to end them now, deny its services with intentions, or \
     remove its host with `consul cluster remove` if it is a host's token";

/// `GET`, `PUT`, `DELETE /v1/acl/token/ACCESSOR`, `PUT /v1/acl/token/ACCESSOR/clone`
pub(crate) async fn token(call: Call) -> Result<Reply, HttpError> {
    require_acls_enabled(&call)?;
    let accessor = call.required_suffix("Missing token AccessorID")?;
    match (&call.method, accessor.strip_suffix("/clone")) {
        (&Method::PUT, Some(accessor)) => clone_token(&call, accessor.into()).await,
        (&Method::PUT, None) => {
            let (token, ttl) = decode_token_body(&call)?;
            if !token.accessor_id.is_empty() && token.accessor_id != accessor {
                let text = "Token Accessor ID in URL and payload do not match";
                return Err(HttpError::bad_request(text));
            }
            let token = Token { accessor_id: accessor, ..token };
            write_token(&call, SetToken::Update { token, ttl: ttl.0 }).await
        }
        (&Method::DELETE, _) => {
            let caller_fingerprint = caller_secret(&call.caller).map(fingerprint);
            let tenancy = call.tenancy()?;
            let command = AclCommand::TokenDelete { tenancy, accessor, caller_fingerprint };
            let reply = delete_object(&call, "token", command).await?;
            // Without an agent CA there is no host to remove, and the response is Consul's.
            let has_hosts = call.api.agent().config().agent_ca.is_some();
            Ok(if has_hosts { reply.with_warning(CERTIFICATES_REMAIN) } else { reply })
        }
        _ if call.params.has("expanded") => read_expanded_token(&call, accessor).await,
        _ => read_token(&call, query::TokenGet { tenancy: call.tenancy()?, accessor }).await,
    }
}

fn decode_token_body(call: &Call) -> Result<(Token, GoDuration), HttpError> {
    let (decoded, tenancy) =
        resolve_tenancy(call, call.decode_body(DECODE_FAILED, decode::acl::read_token)?)?;
    let decode_error = |error| HttpError::decode_failed(DECODE_FAILED, &error);
    let (token, ttl) = decoded.into_token_and_ttl().map_err(decode_error)?;
    Ok((token.with_tenancy(&tenancy), ttl))
}

async fn write_token(call: &Call, request: SetToken) -> Result<Reply, HttpError> {
    let token = call.operate(request).await?;
    call.json(&TokenResponse::from(&*token))
}

async fn clone_token(call: &Call, accessor: Str) -> Result<Reply, HttpError> {
    let (token, _) = decode_token_body(call)?;
    write_token(
        call,
        SetToken::Clone { tenancy: token.tenancy(), accessor, description: token.description },
    )
    .await
}

async fn read_token(
    call: &Call,
    query: impl RpcQuery<Output = Option<Arc<Token>>>,
) -> Result<Reply, HttpError> {
    let (found, meta) = call.read(&query).await?.into_parts();
    let token = found.ok_or_else(|| token_not_found("does not exist"))?;
    if token.is_expired(call.cluster().now()) {
        return Err(token_not_found("has expired"));
    }
    Ok(call.json(&TokenResponse::from(&*token))?.with_meta(&meta))
}

async fn read_expanded_token(call: &Call, accessor: Str) -> Result<Reply, HttpError> {
    let query = query::TokenGetExpanded { tenancy: call.tenancy()?, accessor };
    let (found, meta) = call.read(&query).await?.into_parts();
    let expanded = found.ok_or_else(|| token_not_found("does not exist"))?;
    if expanded.token.is_expired(call.cluster().now()) {
        return Err(token_not_found("has expired"));
    }
    let config = call.api.agent().config();
    let default = if config.acl.default_policy == model::acl::DefaultPolicy::Allow {
        "allow"
    } else {
        "deny"
    };
    let (down, node) = (&config.acl.down_policy, &config.node.name);
    Ok(call.json(&ExpandedTokenResponse::new(&expanded, default, down, node))?.with_meta(&meta))
}

/// Returns Consul's error for a missing or expired token: status 403 with the text "ACL not found",
/// which clients match on.
fn token_not_found(reason: &str) -> HttpError {
    HttpError::new(StatusCode::FORBIDDEN, format!("token {reason}: ACL not found"))
}

/// Returns the token secret sent with the request, if any.
pub(super) fn caller_secret(caller: &Caller) -> Option<&str> {
    match caller {
        Caller::Client(Some(secret)) => Some(secret.expose()),
        _ => None,
    }
}
