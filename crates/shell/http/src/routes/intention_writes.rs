//! Reads, writes and deletes individual intentions, addressed by source and destination or by UUID.
//! Each is stored as a source in the destination's `service-intentions` entry.

use http::Method;
use model::{
    Tenancy,
    acl::{MissingPermission, Resource, Subject},
    intention::IntentionChange,
};
use serde_json::{Value, json};
use server::{ChangeIntention, RpcError};
use state::query::{IntentionGet, IntentionLookup};

use super::config::{path_check::PathCheck, references};
use super::{ca::require_connect, intention_names::IntentionPair};
use crate::{
    call::Call,
    error::HttpError,
    request::decode::{DECODE_FAILED, intention},
    response::{meta::Meta, reply::Reply},
    shape::intention::Intention,
};

const NOT_FOUND: &str = "Intention not found";

/// A decoded request to change one intention.
pub(super) struct Change {
    pub(super) change: IntentionChange,
    /// `true` if the body has a JWT requirement, which these routes ignore.
    has_jwt: bool,
}

/// `GET`, `PUT`, `DELETE /v1/connect/intentions/exact?source=…&destination=…`
pub(super) async fn by_source_and_destination(call: Call) -> Result<Reply, HttpError> {
    if call.method != Method::GET {
        return decode_exact(&call)?.apply(&call, &json!(true)).await;
    }
    require_connect(&call)?;
    let IntentionPair { caller, destination } = IntentionPair::from_query(&call)?;
    read(&call, IntentionGet::Between { source: caller, destination }).await
}

/// `GET`, `PUT`, `DELETE /v1/connect/intentions/UUID`: legacy intentions.
pub(super) async fn by_id(call: Call) -> Result<Reply, HttpError> {
    if call.method != Method::GET {
        let is_update = call.method == Method::PUT;
        let body = if is_update { json!({ "ID": call.path_suffix }) } else { json!(true) };
        return decode_by_id(&call)?.apply(&call, &body).await;
    }
    let id = require_id(&call)?;
    let by_id = |partition| IntentionGet::ById { partition, id: id.into() };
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

fn require_id(call: &Call) -> Result<&str, HttpError> {
    require_connect(call)?;
    let id = &call.path_suffix;
    if uuid::Uuid::try_parse(id).is_err() {
        return Err(HttpError::bad_request(format!("Invalid intention ID {id:?}: not a UUID")));
    }
    Ok(id)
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
    let id = uuid::Uuid::new_v4().to_string();
    decode_create(&call, &id)?.apply(&call, &json!({ "ID": id })).await
}

pub(super) fn decode_create(call: &Call, id: &str) -> Result<Change, HttpError> {
    require_connect(call)?;
    call.require_datacenter()?;
    let body = call.decode_body("Failed to decode request body: ", intention::read)?;
    let IntentionPair { caller, destination } = IntentionPair::from_body(call, &body)?;
    let source = body.to_legacy_source(&caller, id)?;
    Ok(Change { change: IntentionChange::Create { destination, source }, has_jwt: body.has_jwt })
}

/// Decodes the deletion of a legacy intention, or the update of its source, action or description.
pub(super) fn decode_by_id(call: &Call) -> Result<Change, HttpError> {
    let id = require_id(call)?;
    call.require_datacenter()?;
    if call.method == Method::DELETE {
        let change = IntentionChange::DeleteById { partition: call.partition()?, id: id.into() };
        return Ok(Change { change, has_jwt: false });
    }
    let body = call.decode_body(DECODE_FAILED, intention::read)?;
    let IntentionPair { caller, destination } = IntentionPair::from_body(call, &body)?;
    let source = body.to_legacy_source(&caller, id)?;
    let change = IntentionChange::Update { partition: call.partition()?, destination, source };
    Ok(Change { change, has_jwt: body.has_jwt })
}

/// Decodes the write or the deletion of an intention by its source and destination.
pub(super) fn decode_exact(call: &Call) -> Result<Change, HttpError> {
    require_connect(call)?;
    let mut pair = IntentionPair::from_query(call)?;
    call.require_datacenter()?;
    if call.method == Method::DELETE {
        let IntentionPair { caller, destination } = pair;
        return Ok(Change {
            change: IntentionChange::Delete { caller, destination },
            has_jwt: false,
        });
    }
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
    let change = IntentionChange::Put { destination, source, meta: body.meta };
    Ok(Change { change, has_jwt: body.has_jwt })
}

impl Change {
    /// Applies the change, and responds with `body` and the warnings.
    async fn apply(self, call: &Call, body: &Value) -> Result<Reply, HttpError> {
        let Self { change, has_jwt } = self;
        // Read options have no effect on a write, but must be valid.
        call.read_options()?;
        let referenced = references::of_intention(&change);
        let path_check = match &change {
            IntentionChange::Put { destination, source, .. } => {
                PathCheck::of_source(source).zip(Some(destination.tenancy.partition.clone()))
            }
            _ => None,
        };
        call.operate(ChangeIntention(change)).await?;
        let mut reply = call.json(body)?;
        // The body is not rejected, because responses include the field and clients send it back.
        if has_jwt {
            reply = reply
                .with_warning("JWT is ignored here; set it in the service-intentions config entry");
        }
        if let Some((check, partition)) = path_check
            && let Some(warning) = check.warning(call, &partition).await
        {
            reply = reply.with_warning(&warning);
        }
        Ok(Box::pin(references::warn(call, referenced, reply)).await)
    }
}
