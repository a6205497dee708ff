//! The arguments that several extensions share: choices, durations, servers and retries.

use std::time::Duration;

use serde_json::{Value, json};
use syntax::decoder::Fields;

use super::action::{ExtensionError, Server, ServerAddress, Traffic};
use crate::{ServiceName, Str, Tenancy, tenancy::DEFAULT};

pub(super) type Parsed<T> = Result<T, ExtensionError>;

/// The timeout of an HTTP server if none is set, because Envoy requires one.
const DEFAULT_HTTP_TIMEOUT: Duration = Duration::from_secs(1);
const DEFAULT_BASE_INTERVAL: Duration = Duration::from_secs(1);

pub(super) fn invalid(fields: &Fields<'_, '_>, key: &str, problem: &str) -> ExtensionError {
    ExtensionError::Invalid(format!("{} {problem}", fields.path_of(key)))
}

/// Reads a nested object that must be present.
pub(super) fn read_required<T>(
    fields: &mut Fields<'_, '_>,
    key: &'static str,
    read: impl FnOnce(&mut Fields<'_, '_>) -> Parsed<T>,
) -> Parsed<T> {
    fields.nested(key, read).ok_or_else(|| invalid(fields, key, "is required"))?
}

pub(super) fn read_choice(
    fields: &mut Fields<'_, '_>,
    key: &'static str,
    choices: &[&'static str],
    default: Option<&'static str>,
) -> Parsed<&'static str> {
    let text = fields.text(key);
    let choice = choices.iter().copied().find(|choice| **choice == *text);
    let choice = if text.is_empty() { default } else { choice };
    choice.ok_or_else(|| invalid(fields, key, &format!("must be {}", choices.join(" or "))))
}

pub(super) fn read_traffic(
    fields: &mut Fields<'_, '_>,
    key: &'static str,
    default: Option<&'static str>,
) -> Parsed<Traffic> {
    let is_inbound = read_choice(fields, key, &["inbound", "outbound"], default)? == "inbound";
    Ok(if is_inbound { Traffic::Inbound } else { Traffic::Outbound })
}

pub(super) fn read_text_or(fields: &mut Fields<'_, '_>, key: &'static str, default: &str) -> Str {
    let text = fields.text(key);
    if text.is_empty() { default.into() } else { text }
}

/// Reads a duration. Zero selects the default, like an absent key.
pub(super) fn read_duration(
    fields: &mut Fields<'_, '_>,
    key: &'static str,
) -> Parsed<Option<Duration>> {
    let Some(duration) = fields.duration(key).filter(|it| it.0 != 0) else { return Ok(None) };
    // Reject less than 1ms, because Envoy would truncate it to zero, which means no timeout.
    let duration = duration.to_std().filter(|it| it.as_millis() > 0);
    duration.map(Some).ok_or_else(|| invalid(fields, key, "must be at least 1ms"))
}

pub(super) fn duration_json(duration: Duration) -> String {
    format!("{}.{:03}s", duration.as_secs(), duration.subsec_millis())
}

/// Returns `None` if the service has no name.
pub(super) fn read_service(fields: &mut Fields<'_, '_>) -> Option<(Tenancy, ServiceName)> {
    let name = fields.text("Name");
    let partition = read_text_or(fields, "Partition", DEFAULT);
    let namespace = read_text_or(fields, "Namespace", DEFAULT);
    (!name.is_empty()).then(|| (Tenancy { partition, namespace }, name.into()))
}

/// Reads a `Target`, and returns its address and timeout.
pub(super) fn read_target(
    fields: &mut Fields<'_, '_>,
) -> Parsed<(ServerAddress, Option<Duration>)> {
    let uri = fields.text("URI");
    let address = match fields.nested("Service", read_service).flatten() {
        Some((tenancy, name)) if uri.is_empty() => ServerAddress::Service(tenancy, name),
        None if !uri.is_empty() => loopback_address(&uri).ok_or_else(|| {
            let problem = "must be localhost, 127.0.0.1 or ::1 with a port; otherwise use Service";
            invalid(fields, "URI", problem)
        })?,
        _ => return Err(invalid(fields, "Service", "or URI must be set, but not both")),
    };
    Ok((address, read_duration(fields, "Timeout")?))
}

/// Parses the host and port of `uri`. Accepts only loopback addresses, because Envoy's connection
/// to that server is not encrypted.
fn loopback_address(uri: &str) -> Option<ServerAddress> {
    let (host, port) = uri.split_once("://").map_or(uri, |(_, rest)| rest).rsplit_once(':')?;
    let host = match host {
        "" | "localhost" => "localhost",
        "::1" | "[::1]" => "::1",
        "127.0.0.1" => host,
        _ => return None,
    };
    let port = port.parse().ok().filter(|port| *port != 0)?;
    Some(ServerAddress::Loopback { host: host.into(), port })
}

pub(super) fn http_uri(uri: &str, timeout: Option<Duration>) -> Value {
    let timeout = duration_json(timeout.unwrap_or(DEFAULT_HTTP_TIMEOUT));
    json!({"uri": uri, "cluster": "", "timeout": timeout})
}

pub(super) fn read_grpc_service(fields: &mut Fields<'_, '_>) -> Parsed<(Server, Value)> {
    let (address, timeout) = read_required(fields, "Target", read_target)?;
    let service = json!({
        "envoy_grpc": {"cluster_name": "", "authority": fields.text("Authority")},
        "timeout": timeout.map(duration_json),
        "initial_metadata": read_headers(fields, "InitialMetadata")?,
    });
    Ok((Server { address, is_grpc: true }, service))
}

pub(super) fn read_headers(fields: &mut Fields<'_, '_>, key: &'static str) -> Parsed<Value> {
    let headers = fields.objects(key, |header| match &*header.text("Key") {
        "" => Err(invalid(header, "Key", "is required")),
        name => Ok(json!({"key": name, "value": header.text("Value")})),
    });
    headers.into_iter().collect()
}

pub(super) fn read_retry_policy(fields: &mut Fields<'_, '_>) -> Parsed<Value> {
    let backoff = fields.nested("RetryBackOff", |backoff| {
        let base = read_duration(backoff, "BaseInterval")?;
        let max = read_duration(backoff, "MaxInterval")?;
        let limit = max.unwrap_or(Duration::MAX);
        let base = base.unwrap_or_else(|| DEFAULT_BASE_INTERVAL.min(limit));
        if base > limit {
            return Err(invalid(backoff, "MaxInterval", "must not be less than BaseInterval"));
        }
        Ok(json!({"base_interval": duration_json(base), "max_interval": max.map(duration_json)}))
    });
    let retries = fields.optional_number::<u32>("NumRetries");
    Ok(json!({"retry_back_off": backoff.transpose()?, "num_retries": retries}))
}
