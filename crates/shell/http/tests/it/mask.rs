//! Masks values that vary between runs: IDs, indexes, times, certificates, tokens and versions.

use serde_json::{Map, Value};

/// Placeholder for a masked string.
const MASKED: &str = "*";
/// Keys whose values are indexes.
const INDEX_KEYS: [&str; 4] = ["CreateIndex", "ModifyIndex", "LastIndex", "Index"];
/// Keys whose values are time-dependent or random.
const VOLATILE_KEYS: [&str; 5] =
    ["LastHeartbeat", "LastReceive", "LastSend", "PeeringToken", "SerialNumber"];
/// JSON keys that are dropped before comparison. `Hash` differs because Consul hashes its own Go
/// structs, virtual IPs are not compared, and `impl` and `caller` are our member tags.
const IGNORED_KEYS: [&str; 4] = ["Hash", "consul-virtual", "impl", "caller"];

/// Normalizes a body for comparison: masks all volatile values in JSON, and only UUIDs in plain
/// text.
pub(crate) fn mask_body(text: &str, sort_lists: bool) -> Value {
    match serde_json::from_str(text) {
        Ok(json) => mask_value(json, sort_lists),
        Err(_) => Value::from(mask_uuids(text.trim_end())),
    }
}

fn mask_value(json: Value, sort_lists: bool) -> Value {
    match json {
        Value::Object(map) => Value::Object(mask_object(map, sort_lists)),
        Value::Array(items) => {
            let mut items: Vec<Value> =
                items.into_iter().map(|item| mask_value(item, sort_lists)).collect();
            if sort_lists {
                items.sort_by_key(Value::to_string);
            }
            Value::Array(items)
        }
        Value::String(text) => Value::from(mask_string(&text)),
        other => other,
    }
}

/// Masks the values of an object and sorts its keys.
fn mask_object(map: Map<String, Value>, sort_lists: bool) -> Map<String, Value> {
    // A proxy's port check first runs at a random time, so its output varies.
    let is_proxy_check =
        map.get("CheckID").and_then(Value::as_str).is_some_and(|id| id.ends_with("-proxy:1"));
    let mut pairs: Vec<(String, Value)> = map
        .into_iter()
        .filter(|(key, _)| !IGNORED_KEYS.contains(&key.as_str()))
        .map(|(key, json)| {
            let masked = match key.as_str() {
                key if INDEX_KEYS.contains(&key) => Value::from(0),
                key if VOLATILE_KEYS.contains(&key) => Value::Null,
                "Output" if is_proxy_check => Value::from(MASKED),
                _ => mask_value(json, sort_lists),
            };
            (key, masked)
        })
        .collect();
    pairs.sort_by(|(a, _), (b, _)| a.cmp(b));
    pairs.into_iter().collect()
}

fn mask_string(text: &str) -> String {
    let colons = text.split(':').all(|pair| pair.len() == 2 && is_hex(pair));
    if text.starts_with("-----BEGIN") || text == "(certificate)" || (colons && text.len() > 30) {
        MASKED.to_owned()
    } else if is_timestamp(text) {
        "time".to_owned()
    } else if text.starts_with("1.22.0") {
        "1.22.0".to_owned()
    } else {
        mask_uuids(text)
    }
}

/// Replaces every UUID with `*`.
fn mask_uuids(text: &str) -> String {
    let mut rest = text;
    let mut result = String::new();
    while let Some(c) = rest.chars().next() {
        match rest.get(..36).filter(|uuid| is_uuid(uuid)) {
            Some(_) => {
                result.push_str(MASKED);
                rest = &rest[36..];
            }
            None => {
                result.push(c);
                rest = &rest[c.len_utf8()..];
            }
        }
    }
    result
}

fn is_hex(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

fn is_uuid(text: &str) -> bool {
    let lengths: Vec<usize> = text.split('-').map(str::len).collect();
    lengths == [8, 4, 4, 4, 12] && text.split('-').all(is_hex)
}

fn is_timestamp(text: &str) -> bool {
    text.len() >= 20 && text.ends_with('Z') && text.get(10..11) == Some("T")
}

#[test]
fn masks_only_volatile_values() {
    let a = r#"{"ID":"1f8caec7-8465-d58c-2783-68251ea7f217","CreateIndex":7,"Name":"x","Hash":1}"#;
    let b = r#"{"Name":"x","ID":"00000000-8465-d58c-2783-68251ea7f217","CreateIndex":9}"#;
    assert_eq!(mask_body(a, false), mask_body(b, false));
    assert_ne!(mask_body(a, false), mask_body(&b.replace("\"x\"", "\"y\""), false));
    assert_ne!(mask_body("[1,2]", false), mask_body("[2,1]", false));
    assert_eq!(mask_body("[1,2]", true), mask_body("[2,1]", true));
    assert_ne!(mask_body("{\"Meta\":{}}", false), mask_body("{\"Meta\":null}", false));
}
