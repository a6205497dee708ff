//! `Session.*`.

use std::sync::Arc;

use consul_format::{GoValue, Value, decode, encode, go};
use http_api::catalog_logic::SESSION;
use model::{Session, Tenancy, sanitize_name, session::Behavior, tenancy::default_name};
use serde::de::DeserializeOwned;
use server::{CreateSession, RenewSession};
use state::{Command, query};

use super::request::{self, param};
use crate::{
    call::Call,
    error::Error,
    reply::{Meta, Reply},
};

pub(super) async fn apply(call: &Call) -> Result<Reply, Error> {
    let body = call.body();
    let sent = body.field("Session");
    request::require_default_tenancy(sent)?;
    match body.text("Op") {
        "create" => Ok(Reply::value(call.operate(CreateSession(new_session(sent)?)).await?)),
        "destroy" => {
            let id = request::required(sent, "ID", "ID")?;
            call.command(Command::SessionDestroy { tenancy: Tenancy::default(), id }).await?;
            Ok(Reply::value(""))
        }
        other => Err(format!("Invalid session operation {:?}", sanitize_name(other)).into()),
    }
}

pub(super) fn new_session(sent: &Value<'_>) -> Result<Session, Error> {
    let behavior = request::text(sent, "Behavior")?;
    let invalid = || format!("Invalid Behavior setting '{}'", sanitize_name(behavior));
    Ok(Session {
        id: "".into(),
        name: sent.text("Name").into(),
        node: request::required(sent, "Node", "Node")?.into(),
        lock_delay: sent.unsigned("LockDelay"),
        behavior: Behavior::parse(behavior).ok_or_else(invalid)?,
        ttl: request::text(sent, "TTL")?.into(),
        node_checks: checks(sent, "NodeChecks")?,
        service_checks: checks(sent, "ServiceChecks")?,
        checks: checks(sent, "Checks")?,
        partition: default_name(),
        namespace: default_name(),
        create_index: 0,
        modify_index: 0,
    })
}

/// Decodes a session's list of checks, and fails if the list is malformed. Reading it as empty
/// would create a session that survives the failure of those checks.
fn checks<T: DeserializeOwned + Default>(session: &Value<'_>, name: &str) -> Result<T, Error> {
    let list = session.field(name);
    Ok(if list.is_nil() { T::default() } else { decode::row(list)? })
}

pub(super) async fn renew(call: &Call) -> Result<Reply, Error> {
    let request = RenewSession { tenancy: Tenancy::default(), id: param(call, "SessionID")? };
    let renewed = call.operate(request).await?;
    // The agent reports an ended session only for nil. An empty list would count as a renewal.
    let sessions = renewed.map(|session| vec![encode::session(&session)]);
    Ok(Reply::read(Meta::at(1), go! { "Sessions": sessions }))
}

pub(super) async fn get(call: &Call) -> Result<Reply, Error> {
    let query = query::SessionGet { tenancy: Tenancy::default(), id: param(call, "SessionID")? };
    let read = call.read(&query).await?;
    reply(call, Meta::from(&read), Vec::from_iter(read.result.into_value())).await
}

pub(super) async fn list(call: &Call) -> Result<Reply, Error> {
    let read = call.read(&query::SessionList { tenancy: Tenancy::default() }).await?;
    reply(call, Meta::from(&read), read.result.into_value()).await
}

pub(super) async fn node_sessions(call: &Call) -> Result<Reply, Error> {
    let query = query::NodeSessions { tenancy: Tenancy::default(), node: param(call, "Node")? };
    let read = call.read(&query).await?;
    reply(call, Meta::from(&read), read.result.into_value()).await
}

async fn reply(call: &Call, meta: Meta, sessions: Vec<Arc<Session>>) -> Result<Reply, Error> {
    let sessions = call.filter(sessions, SESSION).await?;
    let sessions = GoValue::list(sessions.iter().map(|session| encode::session(session)));
    Ok(Reply::read(meta, go! { "Sessions": sessions }))
}
