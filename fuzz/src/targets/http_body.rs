//! Fuzzes the bodies of catalog and other HTTP write requests (`http_api`).

use http_api::parsers::{self, BodyKind};
use serde_json::Value;

use crate::law;

/// Tokens that the mutator may insert.
pub const DICTIONARY: &[&str] = &[
    "\"Node\":\"n\"",
    "\"Address\":\"a\"",
    "\"Service\":{",
    "\"Check\":{",
    "\"Checks\":[",
    "\"CheckID\":\"c\"",
    "\"ServiceID\":\"s\"",
    "\"Partition\":\"default\"",
    "\"Namespace\":\"default\"",
    "\"PeerName\":\"east\"",
    "\"Datacenter\":\"dc1\"",
    "\"SourceName\":\"web\"",
    "\"DestinationName\":\"db\"",
    "\"Action\":\"deny\"",
    "\"Permissions\":[",
    "\"Name\":\"team\"",
    "\"TaggedAddresses\":{",
    "\"Definition\":{",
    "\"IntervalDuration\":1",
    "\"Weights\":{",
    "\"Locality\":{",
    "\"Template\":{",
    "\"Failover\":{",
    "\"Targets\":[",
    "service_id",
    "SERVICEID",
    "null",
    "true",
    "\"1s\"",
];

/// Checks that errors are one line and never echo a string value, which could be a token. The first
/// byte selects the endpoint.
///
/// # Panics
/// Panics if an invariant is violated.
pub fn run(data: &[u8]) {
    let Some((kind, body)) = law::choice(data, &BodyKind::ALL) else { return };
    match parsers::body(kind, body) {
        Ok(text) => law::assert_bounded("a body", text.len(), body),
        Err(error) => {
            law::one_line(&error, body);
            // Errors about conflicting tenancy fields intentionally echo the names.
            if !error.starts_with("Invalid body") {
                judge_error(kind, body, &error);
            }
        }
    }
}

/// Asserts that `error` echoes no string from the body. Text that also appears in the error for a
/// masked body is part of the fixed message.
fn judge_error(kind: BodyKind, body: &[u8], error: &str) {
    let Ok(value) = serde_json::from_slice::<Value>(body) else { return };
    let other = parsers::body(kind, masked(&value).to_string().as_bytes());
    let ours = |text: &str| other.as_ref().is_err_and(|other| other.contains(text));
    let repeated = texts(&value).into_iter().find(|text| error.contains(text) && !ours(text));
    assert_eq!(repeated, None, "{error}");
}

/// Replaces long strings with filler of the same length, leaving keys unchanged.
fn masked(value: &Value) -> Value {
    match value {
        Value::String(text) if is_long(text) => Value::from("~".repeat(text.len())),
        Value::Array(items) => items.iter().map(masked).collect(),
        Value::Object(map) => map.iter().map(|(key, value)| (key.clone(), masked(value))).collect(),
        other => other.clone(),
    }
}

/// Returns the string values that are long enough to be secrets.
fn texts(value: &Value) -> Vec<&str> {
    let (mut texts, mut left) = (Vec::new(), vec![value]);
    while let Some(value) = left.pop() {
        match value {
            Value::String(text) if is_long(text) => texts.push(text.as_str()),
            Value::Array(items) => left.extend(items),
            Value::Object(map) => left.extend(map.values()),
            _ => {}
        }
    }
    texts
}

const fn is_long(text: &str) -> bool {
    text.len() >= 12
}
