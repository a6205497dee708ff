//! `/v1/event/…`: user events.

use std::{sync::Arc, time::Duration};

use model::{
    Str, Tenancy, UserEvent,
    acl::{Access, Names, Permission, Resource},
};
use server::Identity;
use tokio::time::{Instant, timeout_at};

use crate::{call::Call, error::HttpError, response::reply::Reply};

/// Default wait time of a blocking query.
const DEFAULT_WAIT: Duration = Duration::from_secs(600);
/// The index reported for an empty event list. An index of 0 would make clients poll without
/// blocking.
const EMPTY_INDEX: u64 = 1;

/// `PUT /v1/event/fire/NAME`. The body is the payload.
pub(super) async fn fire(call: Call) -> Result<Reply, HttpError> {
    let name = call.required_suffix("Missing name")?;
    call.require_datacenter()?;
    let filter = |name: &str| Str::from(call.params.get(name));
    let event = UserEvent {
        node_filter: filter("node"),
        service_filter: filter("service"),
        tag_filter: filter("tag"),
        ..UserEvent::new("".into(), name, call.body_bytes()?.to_vec())
    };
    call.json(&call.api.agent().fire_event(&call.caller, event)?)
}

/// `GET /v1/event/list?name=…`: returns the events that this agent received recently. With
/// `?index=`, blocks until the list's index differs from the given index.
pub(super) async fn list(call: Call) -> Result<Reply, HttpError> {
    let request = call.read_options()?;
    let deadline =
        Instant::now() + request.wait_or(DEFAULT_WAIT, call.params.get("wait").is_empty());
    let mut changes = call.api.agent().events().subscribe();
    loop {
        changes.mark_unchanged();
        let identity = call.identity()?;
        let (events, filtered_by_acls) = visible_events(&call, &identity);
        let index = events.last().map_or(EMPTY_INDEX, |event| event.index());
        let changed = async {
            tokio::select! {
                _ = changes.changed() => Ok(()),
                () = identity.changed() => Ok(()),
                () = call.api.stopping() => Err(HttpError::shutting_down()),
            }
        };
        if index == request.min_index
            && let Ok(changed) = timeout_at(deadline, changed).await
        {
            changed?;
            call.cluster().prepare(&call.caller).await;
            continue;
        }
        let reply = call.json(&events)?.with_header("x-consul-index", &index.to_string());
        return Ok(reply.with_acl_filter_header(&identity, filtered_by_acls));
    }
}

/// Returns the matching events that the caller may read, and `true` if ACLs removed any.
fn visible_events(call: &Call, identity: &Identity) -> (Vec<Arc<UserEvent>>, bool) {
    let name = call.params.get("name");
    let mut events = call.api.agent().events().recent();
    events.retain(|event| name.is_empty() || *event.name == *name);
    let total = events.len();
    events.retain(|event| {
        identity.allows(&Permission {
            resource: Resource::Event,
            access: Access::Read,
            names: Names::One(event.name.clone()),
            tenancy: Tenancy::default(),
        })
    });
    let filtered_by_acls = events.len() < total;
    (events, filtered_by_acls)
}
