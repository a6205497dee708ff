//! Reads, writes and deletes single intentions, by source and destination or by UUID. Each is
//! stored as a source in the destination's `service-intentions` entry.

use http::Method;
use model::{
    Caller as Asking, ConfigEntry, Tenancy,
    acl::{Access, Required, Resource, Right},
    config_entry::Source,
    intention::{self as nouns, Caller, IntentionChange, Service, unsorted},
};
use serde_json::json;
use server::ChangeIntention;
use state::query;

use super::{
    ca::require_connect,
    intention_names::{Ends, KIND},
};
use crate::{
    call::Call,
    error::Failure,
    request::decode::{UNDECODABLE, intention},
    response::{meta::Meta, reply::Reply},
    shape::intention::Intention,
};

const ABSENT: &str = "Intention not found";

/// `GET`, `PUT`, `DELETE /v1/connect/intentions/exact?source=…&destination=…`
pub(super) async fn exact(call: Call) -> Result<Reply, Failure> {
    require_connect(&call)?;
    let ends = Ends::of(&call)?;
    match call.method {
        Method::PUT => put(&call, ends).await,
        Method::DELETE => {
            call.require_datacenter()?;
            let Ends { caller, destination } = ends;
            change(&call, IntentionChange::Delete { caller, destination }).await?;
            call.json(&true)
        }
        _ => {
            let Ends { caller, destination } = &ends;
            let Service { name, tenancy } = destination.clone();
            let query = query::ConfigEntryGet { tenancy, kind: KIND.into(), name };
            // Read as the agent: a missing intention is 404 for any caller, and permissions are
            // checked against the one found.
            let read = call.ask_as(&Asking::Agent, &query, call.read_request()?).await?;
            let (entry, meta) = read.into_parts();
            // The entry lookup ignores case, as a write does.
            let mut all = unsorted(entry.as_deref());
            let one = all.find(|one| one.is_between(caller, &one.destination()));
            found(&call, one.as_ref(), &meta)
        }
    }
}

/// `GET`, `PUT`, `DELETE /v1/connect/intentions/UUID`: legacy intentions.
pub(super) async fn by_id(call: Call) -> Result<Reply, Failure> {
    require_connect(&call)?;
    let id = &call.rest;
    if uuid::Uuid::try_parse(id).is_err() {
        return Err(Failure::bad_request(format!("Invalid intention ID {id:?}: not a UUID")));
    }
    match call.method {
        Method::PUT => update(&call).await,
        Method::DELETE => {
            call.require_datacenter()?;
            change(
                &call,
                IntentionChange::DeleteId { partition: call.partition()?, id: id.as_str().into() },
            )
            .await?;
            call.json(&true)
        }
        _ => {
            let everywhere = Tenancy::everywhere(&call.partition()?);
            let query = query::IntentionList { tenancy: everywhere };
            let read = call.ask_as(&Asking::Agent, &query, call.read_request()?).await?;
            let (entries, meta) = read.into_parts();
            let one = unsorted(entries.iter().map(|entry| &**entry)).find(|one| one.has_id(id));
            found(&call, one.as_ref(), &meta)
        }
    }
}

/// Responds with the intention if the caller may read the intentions of its source or destination.
fn found(
    call: &Call,
    intention: Option<&nouns::Intention<'_>>,
    meta: &Meta,
) -> Result<Reply, Failure> {
    let Some(intention) = intention else {
        return Ok(Reply::from(Failure::not_found(ABSENT)).with_meta(meta));
    };
    let to_read = |Service { name, tenancy }: &Service| {
        Right::to(Resource::Intention, Access::Read, tenancy, name)
    };
    let caller = intention.caller();
    let mut ends = vec![to_read(&intention.destination())];
    if caller.peer.is_empty() {
        ends.push(to_read(&caller.service));
    }
    call.cluster().require(&call.caller, &Required::Any(ends).quietly())?;
    Ok(call.json(&Intention::from(intention))?.with_meta(meta))
}

/// `POST /v1/connect/intentions`: creates a legacy intention with a new UUID.
pub(super) async fn create(call: Call) -> Result<Reply, Failure> {
    call.require_datacenter()?;
    let body = call.decode("Failed to decode request body: ", intention::read)?;
    let Ends { caller, destination } = Ends::in_body(&call, &body)?;
    let id = uuid::Uuid::new_v4().to_string();
    let source = source(&body, &caller, &id)?;
    change(&call, IntentionChange::Create { destination, source }).await?;
    Ok(warn_of_jwt(call.json(&json!({ "ID": id }))?, body.has_jwt))
}

/// Updates the source, action or description of a legacy intention.
async fn update(call: &Call) -> Result<Reply, Failure> {
    call.require_datacenter()?;
    let body = call.decode(UNDECODABLE, intention::read)?;
    let Ends { caller, destination } = Ends::in_body(call, &body)?;
    let source = source(&body, &caller, &call.rest)?;
    change(call, IntentionChange::Update { partition: call.partition()?, destination, source })
        .await?;
    Ok(warn_of_jwt(call.json(&json!({ "ID": call.rest }))?, body.has_jwt))
}

async fn put(call: &Call, mut ends: Ends) -> Result<Reply, Failure> {
    call.require_datacenter()?;
    let mut body = call.decode(UNDECODABLE, intention::read)?;
    for (written, asked, name) in [
        (&mut body.source, &ends.caller.service.name, "SourceName"),
        (&mut body.destination, &ends.destination.name, "DestinationName"),
    ] {
        if written.is_empty() {
            *written = asked.clone();
        } else if written != asked {
            let text = format!("{name} of the body is {written:?}, but that of the URL {asked:?}");
            return Err(Failure::bad_request(text));
        }
    }
    if ends.caller.peer.is_empty() && !body.peer.is_empty() {
        ends.caller = Ends::in_body(call, &body)?.caller;
    }
    body.agree(&ends.caller, &ends.destination)?;
    let Ends { caller, destination } = ends;
    let source = decoded(&body, &caller)?;
    let meta = body.meta;
    change(call, IntentionChange::Put { destination, source, meta }).await?;
    Ok(warn_of_jwt(call.json(&true)?, body.has_jwt))
}

/// Adds a warning if the body has a JWT requirement. It cannot be rejected, because responses
/// include it and clients send them back.
fn warn_of_jwt(reply: Reply, has_jwt: bool) -> Reply {
    const WARNING: &str = "JWT is ignored here; set it in the service-intentions config entry";
    if has_jwt { reply.with_warning(WARNING) } else { reply }
}

async fn change(call: &Call, change: IntentionChange) -> Result<(), Failure> {
    // Read options have no effect on a write, but must be valid.
    call.read_request()?;
    Ok(call.operate(ChangeIntention(change)).await?)
}

/// Builds the config entry source for a legacy intention, with its UUID and metadata.
fn source(body: &intention::Body, caller: &Caller, id: &str) -> Result<Source, Failure> {
    let source = decoded(body, caller)?;
    Ok(Source { legacy_id: id.into(), legacy_meta: body.meta.clone(), ..source })
}

fn decoded(body: &intention::Body, caller: &Caller) -> Result<Source, Failure> {
    let entry = ConfigEntry::decode(&body.entry(caller))
        .map_err(|error| Failure::bad_request(format!("Failed to decode request body: {error}")))?;
    let source = match entry {
        ConfigEntry::ServiceIntentions(entry) => entry.sources.into_iter().next(),
        _ => None,
    };
    source.ok_or_else(|| Failure::internal("the intention was decoded without a source"))
}
