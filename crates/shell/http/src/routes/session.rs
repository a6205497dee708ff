//! `/v1/session/…`: sessions.

use std::{collections::BTreeMap, sync::Arc};

use model::Session;
use server::{CreateSession, RenewSession};
use state::{Command, query};

use crate::{
    call::Call,
    error::HttpError,
    filter::fields::SESSION,
    request::decode::{DECODE_FAILED, session},
    response::{meta::Meta, reply::Reply},
};

const MISSING_SESSION_MESSAGE: &str = "Missing session";

/// `PUT /v1/session/create`. An empty body creates a session with default settings.
pub(super) async fn create(call: Call) -> Result<Reply, HttpError> {
    let body = if call.body_bytes()?.is_empty() {
        session::Body::default()
    } else {
        call.decode_body(DECODE_FAILED, session::read)?
    };
    let local_node = &call.api.agent().local().node().node;
    let session = body.validate(local_node, |names| call.scope().tenancy_with_body(names))?;
    call.require_datacenter()?;
    let id = call.operate(CreateSession(session)).await?;
    call.json(&BTreeMap::from([("ID", id)]))
}

/// `PUT /v1/session/destroy/ID`. Succeeds even if the session does not exist.
pub(super) async fn destroy(call: Call) -> Result<Reply, HttpError> {
    let id = call.required_suffix(MISSING_SESSION_MESSAGE)?;
    call.require_datacenter()?;
    call.apply_command(Command::SessionDestroy { tenancy: call.tenancy()?, id }).await?;
    call.json(&true)
}

/// `PUT /v1/session/renew/ID`
pub(super) async fn renew(call: Call) -> Result<Reply, HttpError> {
    let id = call.required_suffix(MISSING_SESSION_MESSAGE)?;
    call.require_datacenter()?;
    let request = RenewSession { tenancy: call.tenancy()?, id: id.clone() };
    let renewed = call.operate(request).await?;
    let missing = || HttpError::not_found(format!("Session id '{id}' not found"));
    call.json(&[renewed.ok_or_else(missing)?])
}

/// `/v1/session/info/ID`
pub(super) async fn info(call: Call) -> Result<Reply, HttpError> {
    let id = call.required_suffix(MISSING_SESSION_MESSAGE)?;
    let query = query::SessionGet { tenancy: call.tenancy()?, id };
    let (session, meta) = call.read(&query).await?.into_parts();
    list_reply(&call, (Vec::from_iter(session), meta)).await
}

/// `/v1/session/node/NAME`
pub(super) async fn by_node(call: Call) -> Result<Reply, HttpError> {
    let node = call.required_suffix("Missing node name")?;
    let query =
        query::NodeSessions { tenancy: call.scope().tenancy_for_list()?, node: node.into() };
    list_reply(&call, call.read(&query).await?.into_parts()).await
}

/// `/v1/session/list`
pub(super) async fn list(call: Call) -> Result<Reply, HttpError> {
    let query = query::SessionList { tenancy: call.scope().tenancy_for_list()? };
    list_reply(&call, call.read(&query).await?.into_parts()).await
}

async fn list_reply(
    call: &Call,
    (sessions, meta): (Vec<Arc<Session>>, Meta),
) -> Result<Reply, HttpError> {
    Ok(call.json(&call.apply_filter(sessions, SESSION).await?)?.with_meta(&meta))
}
