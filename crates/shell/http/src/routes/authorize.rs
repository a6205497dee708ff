//! `POST /v1/agent/connect/authorize`: decides whether a client certificate may connect to a
//! service.

use std::time::Instant;

use agent::AgentAction;
use mesh::request::RequestSpec;
use model::{Str, Tenancy, connect::SpiffeId, intention::Service};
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
    partition: Str,
    namespace: Str,
    request: Option<RequestSpec>,
}

/// `POST /v1/agent/connect/authorize` with `Target` and `ClientCertURI`. The certificate's serial
/// number is ignored, because no certificate is ever revoked. With `Request`, one HTTP request is
/// decided instead of a connection.
pub(super) async fn authorize(call: Call) -> Result<Reply, HttpError> {
    let body = call.decode_body(DECODE_FAILED, |fields| {
        fields.ignore(&["ClientCertSerial"]);
        AuthorizeBody {
            target: fields.text("Target"),
            uri: fields.text("ClientCertURI"),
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
    call.identity().map_err(|failure| HttpError {
        text: format!("Could not resolve token to authorizer: {}", failure.text),
        ..failure
    })?;
    call.authorize(AgentAction::WriteService(&service.tenancy.namespace, &service.name))?;
    let request = call.read_options()?.non_blocking();
    // A repeated request is served from the local store.
    let recent = call.api.cached_queries();
    let is_cached = recent.record(recent.key(("authorize", &service)), Instant::now());
    let request = if is_cached { request.stale() } else { request };
    let (callers, meta) = read_inbound_policy(&call, service, request).await?;
    let decision = match head {
        Some(head) => callers.authorize_request(&body.uri, head, default_policy(&call)),
        None => callers.authorize(&body.uri, default_policy(&call)),
    };
    let age = u64::try_from(meta.last_contact / 1_000).unwrap_or(u64::MAX);
    let cached = if is_cached { CacheStatus::Hit(age) } else { CacheStatus::Miss };
    Ok(call.json(&Authorization::from(decision))?.with_cache_status(cached))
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
