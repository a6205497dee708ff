//! `/v1/config…`: config entries.

mod jwt_check;
pub(super) mod path_check;
pub(super) mod references;
mod route_check;

use std::sync::Arc;

use http::{Method, StatusCode};
use model::{
    ConfigEntry, Str, Tenancy,
    config_entry::{DecodeError, KINDS, UnwritableKind},
};
use serde_json::Value;
use state::{Command, query, references::Reference};

use self::{jwt_check::JwtCheck, path_check::PathCheck, route_check::RouteCheck};
use crate::{
    call::Call,
    error::HttpError,
    filter::fields::SERVICE_DEFAULTS,
    request::{body, scope::ScopeResolver, subject, tenancy::BodyTenancy},
    response::reply::Reply,
    uri::path::{self, PathError},
};

const DECODE_FAILED: &str = "Request decoding failed: ";

/// `PUT /v1/config`
pub(super) async fn put(call: Call) -> Result<Reply, HttpError> {
    let (tenancy, entry, value) = decode_entry(&call).await?;
    let partition = tenancy.partition.clone();
    let path_check = PathCheck::of_entry(&entry);
    let newer_consumers = references::newer_consumers(&call, &partition, entry.kind()).await;
    let altered_values = entry.altered_values(&value);
    let mut command = Command::ConfigPut { tenancy, entry, cas: call.number_param("cas")? };
    // Validate first, so that the warnings describe the normalized entry.
    command.validate(None)?;
    let (referenced, mut warnings) = match &command {
        Command::ConfigPut { entry, .. } => {
            let mut warnings = references::dates(entry, call.cluster().now());
            warnings.extend(entry.no_effect_warning());
            (Reference::of_entry(entry), warnings)
        }
        _ => (Vec::new(), Vec::new()),
    };
    let jwt_check = match &command {
        Command::ConfigPut { tenancy, entry, .. } => JwtCheck::of(entry, tenancy),
        _ => None,
    };
    let route_check = match &command {
        Command::ConfigPut { tenancy, entry, .. } => {
            RouteCheck::begin(&call, tenancy, entry.kind(), entry.name()).await
        }
        _ => None,
    };
    let applied = call.apply_command(command).await?.is_success();
    if !applied {
        return call.json(&false);
    }
    warnings.extend(references::missing(&call, referenced).await);
    warnings.extend(references::still_consuming(&call, &partition, newer_consumers).await);
    warnings.extend(altered_values);
    if let Some(check) = route_check {
        warnings.extend(check.warnings(&call).await);
    }
    if let Some(check) = jwt_check {
        warnings.extend(check.warning(&call).await);
    }
    if let Some(check) = path_check {
        warnings.extend(check.warning(&call, &partition).await);
    }
    warnings.extend(value.as_object().and_then(syntax::whitespace::first_warning));
    Ok(warnings.iter().fold(call.json(&true)?, |reply, warning| reply.with_warning(warning)))
}

/// Returns the command of a `PUT` or a `DELETE`, without applying it.
pub(super) async fn plan(call: &Call) -> Result<Command, HttpError> {
    if call.method == Method::DELETE {
        let (kind, name) = kind_and_name(call)?;
        let (tenancy, cas) = decode_deletion(call, &kind, &name).await?;
        return Ok(Command::ConfigDelete { tenancy, kind, name, cas });
    }
    let (tenancy, entry, _) = decode_entry(call).await?;
    let mut command = Command::ConfigPut { tenancy, entry, cas: call.number_param("cas")? };
    command.validate(None)?;
    Ok(command)
}

/// Returns the tenancy and the entry of a `PUT`, and the body as it was sent.
async fn decode_entry(call: &Call) -> Result<(Tenancy, ConfigEntry, Value), HttpError> {
    call.require_datacenter()?;
    let decode_error =
        |error: &dyn std::fmt::Display| HttpError::bad_request(format!("{DECODE_FAILED}{error}"));
    let value = body::parse(call.body_bytes()?).map_err(|error| decode_error(&error))?;
    let entry = ConfigEntry::decode(&value).map_err(|error| match error {
        DecodeError::Unwritable(kind) => unwritable_kind_error(kind),
        _ => decode_error(&error),
    })?;
    let entry_tenancy = entry.tenancy();
    let tenancy = if ConfigEntry::is_shared_kind(entry.kind()) {
        partition_wide_tenancy(call, &entry)?
    } else {
        scope_for_kind(call, entry.kind()).tenancy_with_body(&[BodyTenancy::new(
            entry_tenancy.partition(),
            entry_tenancy.namespace(),
        )])?
    };
    if let Err(error) = path::require_addressable(entry.name())
        && is_absent(call, &tenancy, entry.kind(), entry.name()).await
    {
        return Err(error.into());
    }
    Ok((tenancy, entry, value))
}

/// Returns `false` after an error too, because a token may write a gateway's entry that it cannot
/// read.
async fn is_absent(call: &Call, tenancy: &Tenancy, kind: &str, name: &Str) -> bool {
    let query =
        query::ConfigEntryGet { tenancy: tenancy.clone(), kind: kind.into(), name: name.clone() };
    Box::pin(call.read_non_blocking(&query)).await.is_ok_and(|it| it.result.value().is_none())
}

/// Returns Consul's error for a config entry kind that clients cannot write.
fn unwritable_kind_error(kind: UnwritableKind) -> HttpError {
    let status = match kind {
        UnwritableKind::BoundApiGateway => StatusCode::FORBIDDEN,
        UnwritableKind::ControlPlaneRequestLimit => {
            return HttpError::decode_failed(DECODE_FAILED, &kind);
        }
    };
    HttpError::new(status, kind.to_string())
}

/// Returns the tenancy of a config entry that applies to a whole partition. Such an entry is always
/// in the `default` namespace.
fn partition_wide_tenancy(call: &Call, entry: &ConfigEntry) -> Result<Tenancy, HttpError> {
    let scope = scope_for_kind(call, entry.kind());
    Ok(Tenancy::of_partition(&scope.partition_with_body(entry.tenancy().partition())?))
}

fn scope_for_kind<'c>(call: &'c Call, kind: &str) -> ScopeResolver<'c> {
    call.scope().about(|| subject::of_config_kind(kind))
}

/// Returns the tenancy in which to look up an entry of this kind.
pub(super) fn tenancy_for_kind(call: &Call, kind: &str) -> Result<Tenancy, HttpError> {
    if ConfigEntry::is_shared_kind(kind) {
        Ok(Tenancy::of_partition(&scope_for_kind(call, kind).partition()?))
    } else {
        scope_for_kind(call, kind).tenancy()
    }
}

/// `GET`, `DELETE /v1/config/KIND/NAME`, `GET /v1/config/KIND`
pub(super) async fn entry(call: Call) -> Result<Reply, HttpError> {
    let (kind, name) = kind_and_name(&call)?;
    match call.method {
        Method::DELETE => delete(&call, kind, name).await,
        _ if kind.is_empty() => list_all(&call).await,
        _ if name.is_empty() => list(&call, kind).await,
        _ => get(&call, kind, name).await,
    }
}

fn kind_and_name(call: &Call) -> Result<(Str, Str), HttpError> {
    let (kind, name) = call.path_suffix.split_once('/').unwrap_or((&call.path_suffix, ""));
    let (kind, name): (Str, Str) = (kind.into(), name.into());
    let is_known = KINDS.contains(&&*kind) || UnwritableKind::from_kind(&kind).is_some();
    if !kind.is_empty() && !is_known {
        let text = DecodeError::UnknownKind(kind.to_string()).to_string();
        return Err(match call.method {
            Method::DELETE => HttpError::bad_request(text),
            _ => HttpError::internal(text),
        });
    }
    Ok((kind, name))
}

async fn get(call: &Call, kind: Str, name: Str) -> Result<Reply, HttpError> {
    let text = format!("Config entry not found for {kind:?} / {name:?}");
    let query = query::ConfigEntryGet { tenancy: tenancy_for_kind(call, &kind)?, kind, name };
    let (entry, meta) = call.read(&query).await?.into_parts();
    let reply = match entry {
        Some(entry) => call.json(&*entry)?,
        None => HttpError::new(StatusCode::NOT_FOUND, text).into(),
    };
    Ok(reply.with_meta(&meta))
}

async fn list(call: &Call, kind: Str) -> Result<Reply, HttpError> {
    let is_filtered = call.params.value("filter").is_some();
    if is_filtered && &*kind != "service-defaults" {
        return Err(HttpError::internal(format!(
            "filtering not supported for config entry kind={kind}"
        )));
    }
    let query = query::ConfigEntryList { tenancy: list_tenancy(call, &kind)?, kind };
    let (entries, meta) = call.read(&query).await?.into_parts();
    let entries = call.apply_filter(entries, SERVICE_DEFAULTS).await?;
    Ok(call.json(&entries)?.with_meta(&meta))
}

fn list_tenancy(call: &Call, kind: &str) -> Result<Tenancy, HttpError> {
    let tenancy = scope_for_kind(call, kind).tenancy_for_list()?;
    Ok(if ConfigEntry::is_shared_kind(kind) {
        Tenancy::of_partition(&tenancy.partition)
    } else {
        tenancy
    })
}

/// `GET /v1/config/`: lists the config entries of all kinds.
async fn list_all(call: &Call) -> Result<Reply, HttpError> {
    let list_query = |kind: &&str| {
        let tenancy = list_tenancy(call, kind)?;
        Ok(query::ConfigEntryList { tenancy, kind: (*kind).into() })
    };
    let queries: Vec<_> = KINDS.iter().map(list_query).collect::<Result<_, HttpError>>()?;
    let (entries, meta) = call.read(&queries).await?.into_parts();
    let all: Vec<Arc<ConfigEntry>> = entries.into_iter().flatten().collect();
    Ok(call.json(&all)?.with_meta(&meta))
}

/// Returns the tenancy of the entry to delete, and the index for a check-and-set.
async fn decode_deletion(
    call: &Call,
    kind: &str,
    name: &Str,
) -> Result<(Tenancy, Option<u64>), HttpError> {
    if kind.is_empty() || name.is_empty() {
        return Err(HttpError::not_found("Must provide both a kind and name to delete"));
    }
    call.require_datacenter()?;
    let cas = call.number_param("cas")?;
    let tenancy = tenancy_for_kind(call, kind)?;
    if path::has_unprintable(name) && is_absent(call, &tenancy, kind, name).await {
        return Err(PathError::Unprintable.into());
    }
    Ok((tenancy, cas))
}

async fn delete(call: &Call, kind: Str, name: Str) -> Result<Reply, HttpError> {
    let (tenancy, cas) = decode_deletion(call, &kind, &name).await?;
    let route_check = RouteCheck::begin(call, &tenancy, &kind, &name).await;
    let partition = tenancy.partition.clone();
    let path_check = PathCheck::of_kind(&kind);
    let command = Command::ConfigDelete { tenancy, kind: kind.clone(), name, cas };
    let applied = call.apply_command(command).await?.is_success();
    let reply =
        if cas.is_some() { call.json(&applied)? } else { call.json(&serde_json::Map::new())? };
    let mut warnings = match route_check.filter(|_| applied) {
        Some(check) => check.warnings(call).await,
        None => Vec::new(),
    };
    if applied {
        warnings.extend(references::after_deletion(call, &partition, &kind).await);
    }
    if let Some(check) = path_check.filter(|_| applied) {
        warnings.extend(check.warning(call, &partition).await);
    }
    Ok(warnings.iter().fold(reply, |reply, warning| reply.with_warning(warning)))
}
