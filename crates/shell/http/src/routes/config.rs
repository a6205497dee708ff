//! `/v1/config…`: config entries.

use std::sync::Arc;

use http::{Method, StatusCode};
use model::{
    ConfigEntry, Str, Tenancy,
    config_entry::{DecodeError, EntryKind, ExportedServices, KINDS, UnwritableKind},
};
use state::{Command, query};

use super::exports;
use crate::{
    call::Call,
    error::Failure,
    filter::fields::SERVICE_DEFAULTS,
    request::{body, tenancy::InBody},
    response::reply::Reply,
};

const UNDECODABLE: &str = "Request decoding failed: ";

/// `PUT /v1/config`
pub(super) async fn put(call: Call) -> Result<Reply, Failure> {
    call.require_datacenter()?;
    let undecodable =
        |error: &dyn std::fmt::Display| Failure::bad_request(format!("{UNDECODABLE}{error}"));
    let value = body::parse(call.bytes()?).map_err(|error| undecodable(&error))?;
    let mut entry = ConfigEntry::decode(&value).map_err(|error| match error {
        DecodeError::Unwritable(kind) => unwritable(kind),
        _ => undecodable(&error),
    })?;
    let place = entry.tenancy();
    let tenancy = match ConfigEntry::is_shared_kind(entry.kind()) {
        true => shared(&call, &entry)?,
        false => call.scope().tenancy_with(&[InBody::new(place.partition(), place.namespace())])?,
    };
    entry.set_tenancy(&tenancy);
    entry.normalise().map_err(|error| Failure::internal(error.to_string()))?;
    let cas = call.number("cas")?;
    let exports = ExportedServices::of(&entry).cloned();
    let idle = entry.without_effect();
    let command = Command::ConfigPut { tenancy, entry, cas };
    let done = call.command(command).await?.is_done();
    let mut warnings = match exports.filter(|_| done) {
        Some(exports) => exports::without_effect(&call, &exports).await,
        None => idle.filter(|_| done).into_iter().collect(),
    };
    warnings.extend(value.as_object().filter(|_| done).and_then(syntax::whitespace::warning));
    Ok(warnings.iter().fold(call.json(&done)?, |reply, warning| reply.with_warning(warning)))
}

/// Returns Consul's error for a kind of entry that cannot be written.
fn unwritable(kind: UnwritableKind) -> Failure {
    let status = match kind {
        UnwritableKind::BoundApiGateway => StatusCode::FORBIDDEN,
        UnwritableKind::SamenessGroup => StatusCode::INTERNAL_SERVER_ERROR,
        UnwritableKind::ControlPlaneRequestLimit => {
            return Failure::undecodable(UNDECODABLE, &kind);
        }
    };
    Failure::new(status, kind.to_string())
}

/// Returns the tenancy of a partition-wide entry, whose namespace is always `default`.
fn shared(call: &Call, entry: &ConfigEntry) -> Result<Tenancy, Failure> {
    Ok(Tenancy::of_partition(&call.scope().partition_with(entry.tenancy().partition())?))
}

/// Returns the tenancy in which to look up an entry of this kind.
fn place_of(call: &Call, kind: &str) -> Result<Tenancy, Failure> {
    match ConfigEntry::is_shared_kind(kind) {
        true => Ok(Tenancy::of_partition(&call.partition()?)),
        false => call.tenancy(),
    }
}

/// `GET`, `DELETE /v1/config/KIND/NAME`, `GET /v1/config/KIND`
pub(super) async fn entry(call: Call) -> Result<Reply, Failure> {
    let (kind, name) = call.rest.split_once('/').unwrap_or((&call.rest, ""));
    let (kind, name): (Str, Str) = (kind.into(), name.into());
    let is_known = KINDS.contains(&&*kind) || UnwritableKind::named(&kind).is_some();
    if !kind.is_empty() && !is_known {
        let text = DecodeError::UnknownKind(kind.to_string()).to_string();
        return Err(match call.method {
            Method::DELETE => Failure::bad_request(text),
            _ => Failure::internal(text),
        });
    }
    match call.method {
        Method::DELETE => delete(&call, kind, name).await,
        _ if kind.is_empty() => list_all(&call).await,
        _ if name.is_empty() => list(&call, kind).await,
        _ => get(&call, kind, name).await,
    }
}

async fn get(call: &Call, kind: Str, name: Str) -> Result<Reply, Failure> {
    let text = format!("Config entry not found for {kind:?} / {name:?}");
    let query = query::ConfigEntryGet { tenancy: place_of(call, &kind)?, kind, name };
    let (entry, meta) = call.read(&query).await?.into_parts();
    let reply = match entry {
        Some(entry) => call.json(&*entry)?,
        None => Failure::new(StatusCode::NOT_FOUND, text).into(),
    };
    Ok(reply.with_meta(&meta))
}

async fn list(call: &Call, kind: Str) -> Result<Reply, Failure> {
    let is_filtered = call.params.value("filter").is_some();
    if is_filtered && &*kind != "service-defaults" {
        return Err(Failure::internal(format!(
            "filtering not supported for config entry kind={kind}"
        )));
    }
    let query = query::ConfigEntryList { tenancy: listed(call, &kind)?, kind };
    let (entries, meta) = call.read(&query).await?.into_parts();
    let entries = call.filtered(entries, SERVICE_DEFAULTS).await?;
    Ok(call.json(&entries)?.with_meta(&meta))
}

fn listed(call: &Call, kind: &str) -> Result<Tenancy, Failure> {
    let tenancy = call.scope().listed_tenancy()?;
    Ok(match ConfigEntry::is_shared_kind(kind) {
        true => Tenancy::of_partition(&tenancy.partition),
        false => tenancy,
    })
}

/// `GET /v1/config/`: the entries of all kinds.
async fn list_all(call: &Call) -> Result<Reply, Failure> {
    let entries_of = |kind: &&str| {
        let tenancy = listed(call, kind)?;
        Ok(query::ConfigEntryList { tenancy, kind: (*kind).into() })
    };
    let queries: Vec<_> = KINDS.iter().map(entries_of).collect::<Result<_, Failure>>()?;
    let (entries, meta) = call.read(&queries).await?.into_parts();
    let all: Vec<Arc<ConfigEntry>> = entries.into_iter().flatten().collect();
    Ok(call.json(&all)?.with_meta(&meta))
}

async fn delete(call: &Call, kind: Str, name: Str) -> Result<Reply, Failure> {
    if kind.is_empty() || name.is_empty() {
        return Err(Failure::not_found("Must provide both a kind and name to delete"));
    }
    call.require_datacenter()?;
    let cas = call.number("cas")?;
    let command = Command::ConfigDelete { tenancy: place_of(call, &kind)?, kind, name, cas };
    let done = call.command(command).await?.is_done();
    if cas.is_some() { call.json(&done) } else { call.json(&serde_json::Map::new()) }
}
