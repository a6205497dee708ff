//! Fuzzes the bodies of catalog and other HTTP write requests (`http_api`).

use http_api::parsers::{self, BodyKind};
use serde_json::Value;

use crate::invariant;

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

/// Checks that each error is a single line and never echoes a string value from the body, because
/// the value could be an ACL token. The first input byte selects the endpoint.
///
/// # Panics
/// Panics if an invariant is violated.
pub fn run(data: &[u8]) {
    let Some((kind, body)) = invariant::select_by_first_byte(data, &BodyKind::ALL) else { return };
    match parsers::parse_body(kind, body) {
        Ok(text) => invariant::assert_bounded("a body", text.len(), body),
        Err(error) => {
            invariant::assert_one_line(&error, body);
            // Errors about conflicting tenancy fields intentionally echo the names.
            if !error.starts_with("Invalid body") {
                assert_no_leaked_strings(kind, body, &error);
            }
        }
    }
}

/// Asserts that `error` does not echo any long string value from `body`. To avoid false positives,
/// the body is parsed again with those strings masked: a string that also occurs in the second
/// error is part of the fixed message text.
fn assert_no_leaked_strings(kind: BodyKind, body: &[u8], error: &str) {
    let Ok(value) = serde_json::from_slice::<Value>(body) else { return };
    let other = parsers::parse_body(kind, mask_potential_secrets(&value).to_string().as_bytes());
    let is_fixed_text = |text: &str| other.as_ref().is_err_and(|other| other.contains(text));
    let leaked = potential_secrets(&value)
        .into_iter()
        .find(|text| error.contains(text) && !is_fixed_text(text));
    assert_eq!(leaked, None, "{error}");
}

/// Replaces long strings with filler of the same length, leaving keys unchanged.
fn mask_potential_secrets(value: &Value) -> Value {
    match value {
        Value::String(text) if could_be_secret(text) => Value::from("~".repeat(text.len())),
        Value::Array(items) => items.iter().map(mask_potential_secrets).collect(),
        Value::Object(map) => {
            map.iter().map(|(key, value)| (key.clone(), mask_potential_secrets(value))).collect()
        }
        other => other.clone(),
    }
}

/// Returns the string values that are long enough to be secrets.
fn potential_secrets(value: &Value) -> Vec<&str> {
    let mut strings = Vec::new();
    let mut pending = vec![value];
    while let Some(value) = pending.pop() {
        match value {
            Value::String(text) if could_be_secret(text) => strings.push(text.as_str()),
            Value::Array(items) => pending.extend(items),
            Value::Object(map) => pending.extend(map.values()),
            _ => {}
        }
    }
    strings
}

const fn could_be_secret(text: &str) -> bool {
    text.len() >= 12
}
