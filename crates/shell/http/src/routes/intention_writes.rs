//! Reads, writes and deletes individual intentions, addressed by source and destination or by UUID.
//! Each is stored as a source in the destination's `service-intentions` entry.

use http::Method;
use model::{
    Tenancy,
    acl::{MissingPermission, Resource, Subject},
    intention::IntentionChange,
};
use serde_json::json;
use server::{ChangeIntention, RpcError};
use state::query::{IntentionGet, IntentionLookup};

use super::config::path_check::PathCheck;
use super::{ca::require_connect, intention_names::IntentionPair};
use crate::{
    call::Call,
    error::HttpError,
    request::decode::{DECODE_FAILED, intention},
    response::{meta::Meta, reply::Reply},
    shape::intention::Intention,
};

const NOT_FOUND: &str = "Intention not found";

/// `GET`, `PUT`, `DELETE /v1/connect/intentions/exact?source=…&destination=…`
pub(super) async fn by_source_and_destination(call: Call) -> Result<Reply, HttpError> {
    require_connect(&call)?;
    let pair = IntentionPair::from_query(&call)?;
    match call.method {
        Method::PUT => put(&call, pair).await,
        Method::DELETE => {
            call.require_datacenter()?;
            let IntentionPair { caller, destination } = pair;
            apply_change(&call, IntentionChange::Delete { caller, destination }).await?;
            call.json(&true)
        }
        _ => {
            let IntentionPair { caller, destination } = pair;
            read(&call, IntentionGet::Between { source: caller, destination }).await
        }
    }
}

/// `GET`, `PUT`, `DELETE /v1/connect/intentions/UUID`: legacy intentions.
pub(super) async fn by_id(call: Call) -> Result<Reply, HttpError> {
    require_connect(&call)?;
    let id = &call.path_suffix;
    if uuid::Uuid::try_parse(id).is_err() {
        return Err(HttpError::bad_request(format!("Invalid intention ID {id:?}: not a UUID")));
    }
    match call.method {
        Method::PUT => update(&call).await,
        Method::DELETE => {
            call.require_datacenter()?;
            apply_change(
                &call,
                IntentionChange::DeleteById {
                    partition: call.partition()?,
                    id: id.as_str().into(),
                },
            )
            .await?;
            call.json(&true)
        }
        _ => {
            let by_id = |partition| IntentionGet::ById { partition, id: id.as_str().into() };
            // The token may read an intention in the agent's partition by its source.
            if let Some(replaced) = call.scope().replaced_tenancy() {
                let query = by_id(replaced.partition);
                let lookup = call.read_non_blocking(&query).await?;
                if matches!(lookup.result.value(), IntentionLookup::Found(_)) {
                    return read(&call, query).await;
                }
            }
            read(&call, by_id(call.partition()?)).await
        }
    }
}

/// Returns `true` if the caller may not learn whether the intention exists. In `default/default`,
/// clients expect Consul's 404.
fn is_between_other_teams(call: &Call, query: &IntentionGet) -> Result<bool, HttpError> {
    let IntentionGet::Between { source, destination } = query else { return Ok(false) };
    let identity = call.identity()?;
    let reads = |tenancy: &Tenancy| {
        Subject::Guarded(&[Resource::Intention]).is_accessible(tenancy, &|it| identity.allows(it))
    };
    let reads_source = source.peer.is_empty() && reads(&source.service.tenancy);
    Ok(destination.tenancy != Tenancy::default() && !reads_source && !reads(&destination.tenancy))
}

/// Responds with the intention if the caller has intention read permission on its source or
/// destination.
async fn read(call: &Call, query: IntentionGet) -> Result<Reply, HttpError> {
    let (lookup, meta) = call.read(&query).await?.into_parts();
    // The response shows none of the entry's other sources, so their removal is not reported.
    let meta = Meta { filtered_by_acls: false, ..meta };
    let intention = match &lookup {
        IntentionLookup::Found(entry) => query.find_in(entry),
        IntentionLookup::Missing if !is_between_other_teams(call, &query)? => None,
        IntentionLookup::Missing | IntentionLookup::Hidden => {
            let tenancy = match &query {
                IntentionGet::Between { destination, .. } => destination.tenancy.clone(),
                IntentionGet::ById { partition, .. } => Tenancy::all_namespaces(partition),
            };
            let message =
                MissingPermission::Concealed(tenancy).message(call.identity()?.accessor());
            return Err(RpcError::PermissionDenied(message).into());
        }
    };
    Ok(match intention {
        Some(intention) => call.json(&Intention::from(&intention))?.with_meta(&meta),
        None => Reply::from(HttpError::not_found(NOT_FOUND)).with_meta(&meta),
    })
}

/// `POST /v1/connect/intentions`: creates a legacy intention with a new UUID.
pub(super) async fn create(call: Call) -> Result<Reply, HttpError> {
    call.require_datacenter()?;
    let body = call.decode_body("Failed to decode request body: ", intention::read)?;
    let IntentionPair { caller, destination } = IntentionPair::from_body(&call, &body)?;
    let id = uuid::Uuid::new_v4().to_string();
    let source = body.to_legacy_source(&caller, &id)?;
    apply_change(&call, IntentionChange::Create { destination, source }).await?;
    Ok(with_jwt_warning(call.json(&json!({ "ID": id }))?, body.has_jwt))
}

/// Updates the source, action or description of a legacy intention.
async fn update(call: &Call) -> Result<Reply, HttpError> {
    call.require_datacenter()?;
    let body = call.decode_body(DECODE_FAILED, intention::read)?;
    let IntentionPair { caller, destination } = IntentionPair::from_body(call, &body)?;
    let source = body.to_legacy_source(&caller, &call.path_suffix)?;
    apply_change(
        call,
        IntentionChange::Update { partition: call.partition()?, destination, source },
    )
    .await?;
    Ok(with_jwt_warning(call.json(&json!({ "ID": call.path_suffix }))?, body.has_jwt))
}

async fn put(call: &Call, mut pair: IntentionPair) -> Result<Reply, HttpError> {
    call.require_datacenter()?;
    let mut body = call.decode_body(DECODE_FAILED, intention::read)?;
    for (in_body, in_url, name) in [
        (&mut body.source, &pair.caller.service.name, "SourceName"),
        (&mut body.destination, &pair.destination.name, "DestinationName"),
    ] {
        if in_body.is_empty() {
            *in_body = in_url.clone();
        } else if in_body != in_url {
            let text =
                format!("{name} is {in_body:?} in the request body but {in_url:?} in the URL");
            return Err(HttpError::bad_request(text));
        }
    }
    if pair.caller.peer.is_local() && !body.peer.is_local() {
        pair.caller = IntentionPair::from_body(call, &body)?.caller;
    }
    body.require_matches_url(&pair.caller, &pair.destination)?;
    let IntentionPair { caller, destination } = pair;
    let source = body.to_source(&caller)?;
    let meta = body.meta;
    let partition = destination.tenancy.partition.clone();
    let path_check = PathCheck::of_source(&source);
    apply_change(call, IntentionChange::Put { destination, source, meta }).await?;
    let mut reply = with_jwt_warning(call.json(&true)?, body.has_jwt);
    if let Some(check) = path_check
        && let Some(warning) = check.warning(call, &partition).await
    {
        reply = reply.with_warning(&warning);
    }
    Ok(reply)
}

/// Adds a warning that the body's JWT requirement is ignored, if it has one. The body is not
/// rejected, because responses include the `JWT` field and clients send it back.
fn with_jwt_warning(reply: Reply, has_jwt: bool) -> Reply {
    const JWT_IGNORED_WARNING: &str =
        "JWT is ignored here; set it in the service-intentions config entry";
    if has_jwt { reply.with_warning(JWT_IGNORED_WARNING) } else { reply }
}

async fn apply_change(call: &Call, change: IntentionChange) -> Result<(), HttpError> {
    // Read options have no effect on a write, but must be valid.
    call.read_options()?;
    Ok(call.operate(ChangeIntention(change)).await?)
}
