//! Reads and writes config entries. Each message starts with the kind, which selects the Go type.

use std::sync::Arc;

use consul_format::{GoValue, decode, encode, go};
use http_api::catalog_logic::SERVICE_DEFAULTS;
use mesh::consul_agent::BoundGateways;
use model::{
    ConfigEntry, Str, Tenancy,
    config_entry::{DecodeError, EntryKind, KINDS, ServiceDefaults, UnwritableKind},
};
use serde_json::{Value, json};
use state::{Command, query};

use super::request::{capabilities, is_from_cache, require_default};
use crate::{
    call::Call,
    error::Error,
    reply::{Meta, Reply},
};

const BOUND_GATEWAY: &str = "bound-api-gateway";

pub(super) async fn get(call: &Call) -> Result<Reply, Error> {
    let kind = known_kind(call.body().text("Kind"))?;
    let name = Str::from(call.body().text("Name"));
    let (meta, entry) = if kind == BOUND_GATEWAY {
        let (meta, mut entries) = bound_gateways(call, Some(name)).await?;
        (meta, entries.pop())
    } else {
        let query = query::ConfigEntryGet { tenancy: Tenancy::default(), kind: kind.into(), name };
        let read = call.read(&query).await?;
        (Meta::from(&read), encode_entries(call, read.result.value().as_slice())?.pop())
    };
    let kind = GoValue::new(if entry.is_some() { kind } else { "" });
    Ok(Reply::value(GoValue::packed([kind].into_iter().chain(entry).chain([meta.fields()]))))
}

pub(super) async fn list(call: &Call) -> Result<Reply, Error> {
    let kind = known_kind(call.body().text("Kind"))?;
    if kind != ServiceDefaults::KIND && !call.body().text("Filter").is_empty() {
        return Err(format!("filtering not supported for config entry kind={kind}").into());
    }
    let (meta, entries) = if kind == BOUND_GATEWAY {
        bound_gateways(call, None).await?
    } else {
        let query = query::ConfigEntryList { tenancy: Tenancy::default(), kind: kind.into() };
        let read = call.read(&query).await?;
        let entries = call.filter(read.result.value().clone(), SERVICE_DEFAULTS).await?;
        (Meta::from(&read), encode_entries(call, &entries)?)
    };
    let count = GoValue::new(entries.len());
    let fields = meta.fields().with("Kind", kind).with("Entries", entries);
    Ok(Reply::value(GoValue::packed([count, kind.into(), fields])))
}

async fn bound_gateways(call: &Call, name: Option<Str>) -> Result<(Meta, Vec<GoValue>), Error> {
    let read = call.read(&BoundGateways { name, agent: capabilities(call) }).await?;
    let entries = read.result.value().iter().map(|it| GoValue::of(it).with("Kind", BOUND_GATEWAY));
    Ok((Meta::from(&read), entries.collect()))
}

/// Encodes config entries, and fails if the agent would drop a restricting field from one of them.
///
/// A user who wrote the incomplete entry back, as `consul connect expose` does, would widen access.
/// Requests from the agent's cache are exempt: they serve proxies, which get their restrictions
/// from other calls.
fn encode_entries(call: &Call, entries: &[Arc<ConfigEntry>]) -> Result<Vec<GoValue>, String> {
    let agent = (!is_from_cache(call)).then(|| capabilities(call));
    let encode = |entry: &Arc<ConfigEntry>| match agent.and_then(|it| it.dropped_field(entry)) {
        Some(field) => Err(format!(
            "this Consul agent would drop {field} from {}/{}; send the request to a server",
            entry.kind(),
            entry.name()
        )),
        None => Ok(encode::config_entry_json(&without_null_items(json!(entry)))),
    };
    entries.iter().map(encode).collect()
}

/// Removes `null` from lists. An agent cannot decode one in a proxy's opaque config, and would then
/// register no proxy at all.
pub(super) fn without_null_items(value: Value) -> Value {
    match value {
        Value::Array(items) => {
            items.into_iter().filter(|it| !it.is_null()).map(without_null_items).collect()
        }
        Value::Object(fields) => {
            fields.into_iter().map(|(key, it)| (key, without_null_items(it))).collect()
        }
        scalar => scalar,
    }
}

pub(super) async fn apply(call: &Call) -> Result<Reply, Error> {
    Ok(Reply::value(call.command(put_command(call)?).await?.is_success()))
}

fn put_command(call: &Call) -> Result<Command, Error> {
    let (kind, request, entry) = decode::config_request(&call.body())?;
    let cas = (request.text("Op") == "upsert-cas").then(|| entry.unsigned("ModifyIndex"));
    let json = decode::config_entry_json(kind, &entry)?;
    let entry = ConfigEntry::decode(&json).map_err(|error| error.to_string())?;
    require_default("partition", entry.tenancy().partition())?;
    require_default("namespace", entry.tenancy().namespace())?;
    Ok(Command::ConfigPut { tenancy: Tenancy::default(), entry, cas })
}

pub(super) async fn delete(call: &Call) -> Result<Reply, Error> {
    let is_deleted = call.command(delete_command(call)?).await?.is_success();
    Ok(Reply::value(go! { "Deleted": is_deleted }))
}

fn delete_command(call: &Call) -> Result<Command, Error> {
    let (kind, request, entry) = decode::config_request(&call.body())?;
    let cas = (request.text("Op") == "delete-cas").then(|| entry.unsigned("ModifyIndex"));
    // The Go type of the `mesh` entry has no name field.
    let name = if kind == "mesh" { kind } else { entry.text("Name") }.into();
    let kind = known_kind(kind)?.into();
    Ok(Command::ConfigDelete { tenancy: Tenancy::default(), kind, name, cas })
}

fn known_kind(kind: &str) -> Result<&str, String> {
    let is_known = KINDS.contains(&kind) || UnwritableKind::from_kind(kind).is_some();
    if is_known { Ok(kind) } else { Err(DecodeError::UnknownKind(kind.to_owned()).to_string()) }
}
