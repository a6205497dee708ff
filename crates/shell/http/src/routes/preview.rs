//! `POST /v1/preview`: the effect of writes, which are not applied.
//!
//! The body holds the requests of the real writes, and their own routes decode them. A preview is a
//! route instead of a parameter, because an agent that does not know a parameter would write.

use bytes::Bytes;
use http::{Method, StatusCode};
use model::error_phrase::UNDECODABLE_REQUEST;
use serde::Deserialize;
use serde_json::Value;
use server::{
    ChangeIntention, DeletePeering, PlannedWrite, PreviewRequest, RejectedWrite, RpcError,
};
use state::{Command, references::Reference};

use super::{
    ROUTE_TABLE,
    config::{self, references},
    intention_writes, peering, peering_group, peering_terms, service_exports,
};
use crate::{
    call::Call,
    endpoint::RouteMatch,
    error::HttpError,
    intention_policy,
    request::{body::ReceivedBody, datacenter_alias, tenancy::RequestedTenancy},
    response::reply::Reply,
    uri::{
        path,
        percent::{decode_path, decode_unreserved},
        query::Params,
    },
};

/// Names the position of the request that would be rejected.
const REQUEST_HEADER: &str = "x-consul-preview-request";

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
struct Body {
    requests: Vec<Request>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
struct Request {
    method: String,
    /// The encoded path, with its query string.
    path: String,
    body: Option<Value>,
}

pub(super) async fn preview(call: Call) -> Result<Reply, HttpError> {
    call.require_datacenter()?;
    let mut writes = Vec::new();
    for (index, request) in decode(&call)?.into_iter().enumerate() {
        let is_patch = request.method == Method::PATCH.as_str();
        match Box::pin(plan(&call, request)).await {
            // A patch is merged with the stored terms, so it would undo the earlier write.
            Ok(write) if is_patch && writes.iter().any(|it| terms_of(it) == terms_of(&write)) => {
                let text = "a PATCH cannot follow another write of the same terms; combine them";
                return Ok(rejection(index, HttpError::bad_request(text)));
            }
            Ok(write) => writes.push(write),
            Err(error) => return Ok(rejection(index, error)),
        }
    }
    let peers = writes.iter().flat_map(named_peers).collect();
    let default = intention_policy::effective_default(call.api.agent());
    let response = call.cluster().preview(&call.caller, PreviewRequest { writes, default }).await;
    match *response.map_err(leader_error)? {
        Ok(preview) => Ok(Box::pin(references::warn(&call, peers, call.json(&preview)?)).await),
        Err(RejectedWrite { index, error: RpcError::Conflict(text) }) => {
            Ok(rejection(index, HttpError::new(StatusCode::CONFLICT, text)))
        }
        Err(RejectedWrite { index, error }) => {
            Ok(rejection(index, peering_terms::write_error(error)))
        }
    }
}

fn decode(call: &Call) -> Result<Vec<Request>, HttpError> {
    // The parser's own message can quote the body, which may hold a private key.
    let invalid = |error: serde_json::Error| {
        HttpError::bad_request(format!(
            "the preview is invalid at line {}, column {}; send \
             {{\"Requests\": [{{\"Method\": ..., \"Path\": ..., \"Body\": ...}}]}}",
            error.line(),
            error.column()
        ))
    };
    let Body { requests } = serde_json::from_slice(call.body_bytes()?).map_err(invalid)?;
    if !(1..=PreviewRequest::MAX_WRITES).contains(&requests.len()) {
        return Err(HttpError::bad_request(format!(
            "a preview takes 1 to {} requests, and this one has {}",
            PreviewRequest::MAX_WRITES,
            requests.len()
        )));
    }
    Ok(requests)
}

/// Decodes one request as its route does. None of these functions writes.
async fn plan(outer: &Call, request: Request) -> Result<PlannedWrite, HttpError> {
    let call = &route(outer, request)?;
    let intention = |decoded: intention_writes::Change| {
        PlannedWrite::ChangeIntention(Box::new(ChangeIntention(decoded.change)))
    };
    Ok(match call.endpoint_path {
        "/v1/config" | "/v1/config/" => config::plan(call).await?.into(),
        "/api/multicluster/v2/exportedservices/" => service_exports::plan(call)?.into(),
        "/v1/connect/intentions" => {
            intention(intention_writes::decode_create(call, &uuid::Uuid::new_v4().to_string())?)
        }
        "/v1/connect/intentions/" => intention(intention_writes::decode_by_id(call)?),
        "/v1/connect/intentions/exact" => intention(intention_writes::decode_exact(call)?),
        "/v1/operator/peering-group/" => peering_group::plan(call).await?.into(),
        "/v1/operator/peering-terms/" => peering_terms::plan(call).await?.into(),
        "/v1/peering/" => {
            let (partition, name) = peering::addressed(call)?;
            PlannedWrite::DeletePeering(DeletePeering { partition, name })
        }
        _ => return Err(unsupported()),
    })
}

/// Builds the call that the request would get, with the token and the headers of the preview.
fn route(outer: &Call, request: Request) -> Result<Call, HttpError> {
    let method: Method = request.method.parse().map_err(|_| unsupported())?;
    let (raw, query) = request.path.split_once('?').unwrap_or((&request.path, ""));
    let raw = &*decode_unreserved(raw);
    let RouteMatch::Endpoint(endpoint, suffix) = ROUTE_TABLE.find(raw) else {
        return Err(unsupported());
    };
    if method == Method::GET || !endpoint.allows(&method) || path::canonical_redirect(raw).is_some()
    {
        return Err(unsupported());
    }
    let path_suffix = decode_path(suffix)?;
    let config = outer.api.agent().startup_config();
    if config.http_access.blocks(format!("{}{path_suffix}", endpoint.path).as_bytes()) {
        return Err(HttpError::blocked());
    }
    let params = Params::parse(query)?;
    let params = datacenter_alias::resolve(params, endpoint.path, &config.datacenter_aliases)?;
    let mut requested_tenancy = RequestedTenancy::parse(&params, &outer.headers)?;
    let inherited = outer.requested_tenancy.clone();
    requested_tenancy.partition = requested_tenancy.partition.or(inherited.partition);
    requested_tenancy.namespace = requested_tenancy.namespace.or(inherited.namespace);
    let body = request.body.map_or_else(Bytes::new, |body| body.to_string().into());
    Ok(Call {
        api: outer.api.clone(),
        method,
        endpoint_path: endpoint.path,
        path_suffix,
        redirect_to: None,
        params,
        requested_tenancy,
        headers: outer.headers.clone(),
        address: outer.address,
        caller: outer.caller.clone(),
        tenancy_source: outer.tenancy_source.clone(),
        assumed_tenancy: outer.assumed_tenancy.clone(),
        body: ReceivedBody::Complete(body),
        upload: None,
    })
}

/// Returns the partition and the name of the terms that `write` sets, if any.
fn terms_of(write: &PlannedWrite) -> Option<(&str, &str)> {
    let PlannedWrite::Command(command) = write else { return None };
    let Command::PeeringTermsPut { terms, .. } = &**command else { return None };
    Some((&terms.partition, &terms.name))
}

/// Lists the peers that a write names. Its other references may be met by another of the writes.
fn named_peers(write: &PlannedWrite) -> Vec<Reference> {
    let mut all = match write {
        PlannedWrite::Command(command) => references::of_command(command),
        PlannedWrite::ChangeIntention(change) => references::of_intention(&change.0),
        PlannedWrite::DeletePeering(_) => Vec::new(),
    };
    all.retain(|it| matches!(it, Reference::Peer { .. }));
    all
}

fn unsupported() -> HttpError {
    HttpError::bad_request(
        "this method and path have no preview; name a write of a config entry, an export, an \
         intention, or a peer's terms or group, or the deletion of a peering",
    )
}

fn rejection(index: usize, error: HttpError) -> Reply {
    Reply::from(error).with_header(REQUEST_HEADER, &index.to_string())
}

/// Gives status 501 to a server of an earlier release, which cannot decode the request.
fn leader_error(error: RpcError) -> HttpError {
    match error {
        RpcError::InvalidRequest(text) if text.contains(UNDECODABLE_REQUEST) => HttpError::new(
            StatusCode::NOT_IMPLEMENTED,
            "a preview needs Proconsul 0.7.0 or later on the servers; finish the upgrade",
        ),
        error => error.into(),
    }
}
