//! `POST /v1/agent/connect/authorize`: decides whether a client certificate may connect to a
//! service.

use std::time::Instant;

use agent::AgentAction;
use http::StatusCode;
use mesh::{
    Decision,
    plan::{HOST_WAS_REMOVED, RemovedHosts},
    request::RequestSpec,
};
use model::{Str, Tenancy, connect::SpiffeId, intention::Service, join::HostId};
use server::RpcError;
use state::query::DeniedHosts;
use syntax::decoder::Fields;

use super::intentions::{default_policy, read_inbound_policy};
use crate::{
    call::Call,
    error::HttpError,
    request::{decode::DECODE_FAILED, tenancy::BodyTenancy},
    response::{cached::CacheStatus, reply::Reply},
    shape::authorization::Authorization,
};

struct AuthorizeBody {
    target: Str,
    uri: Str,
    subject: Str,
    partition: Str,
    namespace: Str,
    request: Option<RequestSpec>,
}

/// `POST /v1/agent/connect/authorize` with `Target` and `ClientCertURI`. The certificate's serial
/// number is ignored: only `ClientCertSubject` reveals a removed host. With `Request`, one HTTP
/// request is decided instead of a connection.
pub(super) async fn authorize(call: Call) -> Result<Reply, HttpError> {
    let body = call.decode_body(DECODE_FAILED, |fields| {
        fields.ignore(&["ClientCertSerial"]);
        AuthorizeBody {
            target: fields.text("Target"),
            uri: fields.text("ClientCertURI"),
            subject: fields.text("ClientCertSubject"),
            partition: fields.text("Partition"),
            namespace: fields.text("Namespace"),
            request: fields.nested("Request", read_request),
        }
    })?;
    let namespace = call
        .scope()
        .local_namespace_with_body(&[BodyTenancy::new(&body.partition, &body.namespace)])?;
    let partition = call.scope().agent_partition();
    if body.target.is_empty() {
        return Err(HttpError::bad_request("Target service must be specified"));
    }
    require_service_uri(&body.uri)?;
    let head =
        body.request.map(|spec| spec.to_head()).transpose().map_err(HttpError::bad_request)?;
    let service = Service { name: body.target.into(), tenancy: Tenancy { partition, namespace } };
    authorize_token(&call, &service).await?;
    let request = call.read_options()?.non_blocking();
    // A repeated request is served from the local store.
    let recent = call.api.cached_queries();
    let is_cached = recent.record(recent.key(("authorize", &service)), Instant::now());
    let request = if is_cached { request.stale() } else { request };
    let partition = service.tenancy.partition.clone();
    let (callers, meta) = read_inbound_policy(&call, service, request).await?;
    let mut is_removed = false;
    if let Some((host, trust)) = subject_host(&body.subject).zip(callers.trust.as_ref()) {
        let (clusters, _) = call.query(&DeniedHosts { partition }, request).await?.into_parts();
        let removed = RemovedHosts::new(0, clusters);
        is_removed = removed.find(&trust.issuers_of(&body.uri), host).is_some();
    }
    let decision = match head {
        _ if is_removed => Decision { allowed: false, reason: HOST_WAS_REMOVED.into(), rule: None },
        Some(head) => callers.authorize_request(&body.uri, head, default_policy(&call)),
        None => callers.authorize(&body.uri, default_policy(&call)),
    };
    let age = u64::try_from(meta.last_contact / 1_000).unwrap_or(u64::MAX);
    let cached = if is_cached { CacheStatus::Hit(age) } else { CacheStatus::Miss };
    Ok(call.json(&Authorization::from(decision))?.with_cache_status(cached))
}

/// Returns the host in a subject such as `CN=h-HEX`, or in its common name alone.
fn subject_host(subject: &str) -> Option<HostId> {
    HostId::from_common_name(subject.strip_prefix("CN=").unwrap_or(subject))
}

/// Requires `service:write` on the target.
async fn authorize_token(call: &Call, service: &Service) -> Result<(), HttpError> {
    // Wait for a server only if the token is new, because a connection is waiting for the result.
    if matches!(call.cluster().identify(&call.caller), Err(RpcError::NotCached)) {
        call.cluster().prepare(&call.caller).await;
    }
    let identity = call.identity().map_err(|failure| HttpError {
        text: format!("Could not resolve token to authorizer: {}", failure.text),
        ..failure
    })?;
    let result =
        call.authorize(AgentAction::WriteService(&service.tenancy.namespace, &service.name));
    // A restarted agent has lost the token that `acl.down_policy` would have extended. A denial
    // would make the built-in proxy refuse every call, although no server has rejected its token.
    let extends_tokens = call.api.agent().startup_config().acl.down_policy != "deny";
    if result.is_err() && identity.is_unresolved() && extends_tokens {
        let text = "Could not resolve token to authorizer: no server responds; retry later";
        return Err(HttpError::new(StatusCode::SERVICE_UNAVAILABLE, text));
    }
    result
}

fn read_request(fields: &mut Fields<'_, '_>) -> RequestSpec {
    let mut headers = Vec::new();
    for (name, values) in fields.string_list_map("Header") {
        headers.extend(values.into_iter().map(|value| (name.clone(), value)));
    }
    let (method, path) = (fields.text("Method").to_string(), fields.text("Path").to_string());
    RequestSpec { method, path, headers }
}

/// Returns a 400 error unless `uri` is the SPIFFE ID of a service.
fn require_service_uri(uri: &str) -> Result<(), HttpError> {
    Err(HttpError::bad_request(match SpiffeId::parse(uri) {
        Some(SpiffeId::Service(_)) => return Ok(()),
        Some(_) => "ClientCertURI not a valid Service identifier",
        None => "ClientCertURI not a valid Connect identifier",
    }))
}
