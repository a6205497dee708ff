//! Compares a current response with the response recorded from an earlier release.

use model::mesh::port::GATEWAY_META;
use serde_json::{Map, Value};

/// Fields omitted from recordings because they vary between runs.
const VOLATILE_FIELDS: [&str; 8] = [
    "Index",
    "CreateIndex",
    "ModifyIndex",
    "LockIndex",
    "Output",
    "State",
    "StreamStatus",
    "TotalUsage",
];

/// Describes the first difference with its path, such as `[0].Node was "a" and is "b"`.
pub(super) fn first_difference(recorded: &Value, actual: &Value) -> Option<String> {
    match (recorded, actual) {
        (Value::Object(recorded), Value::Object(actual)) => {
            first_object_difference(recorded, actual)
        }
        (Value::Array(recorded), Value::Array(actual)) if recorded.len() == actual.len() => {
            recorded.iter().zip(actual).enumerate().find_map(|(index, (recorded, actual))| {
                first_difference(recorded, actual).map(|rest| format!("[{index}]{rest}"))
            })
        }
        // A client agent adds this one key to its mesh gateways, which may have had no metadata.
        (Value::Null, Value::Object(meta)) if meta.keys().eq([GATEWAY_META]) => None,
        _ if recorded == actual => None,
        _ => Some(format!(" was {recorded} and is {actual}")),
    }
}

/// Removes the Raft indexes, which a restore reassigns.
pub(super) fn remove_indexes(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|key, _| key != "CreateIndex" && key != "ModifyIndex");
            fields.values_mut().for_each(remove_indexes);
        }
        Value::Array(items) => items.iter_mut().for_each(remove_indexes),
        _ => {}
    }
}

/// Sorts the lists of servers, and removes their fields that depend on the election.
pub(super) fn normalize_servers(response: &mut Value) {
    if let Some(Value::Array(addresses)) = response.get_mut("PeerServerAddresses") {
        addresses.sort_by_key(Value::to_string);
    }
    if let Some(Value::Array(servers)) = response.get_mut("Servers") {
        servers.sort_by_key(|server| server["Node"].to_string());
        for server in servers.iter_mut().filter_map(Value::as_object_mut) {
            server.retain(|key, _| key != "Leader" && key != "LastIndex");
        }
    }
}

fn first_object_difference(
    recorded: &Map<String, Value>,
    actual: &Map<String, Value>,
) -> Option<String> {
    let changed = recorded.iter().find_map(|(key, value)| {
        let rest = match actual.get(key) {
            Some(actual) => first_difference(value, actual)?,
            None => " is missing".to_owned(),
        };
        Some(format!(".{key}{rest}"))
    });
    changed.or_else(|| {
        let mut new = actual.iter().filter(|(key, _)| !recorded.contains_key(*key));
        new.find(|(key, _)| !VOLATILE_FIELDS.contains(&key.as_str()) && *key != GATEWAY_META)
            .map(|(key, value)| format!(".{key} is new: {value}"))
    })
}

#[test]
fn reports_first_difference_and_ignores_volatile_fields() {
    let recorded = parse_json(r#"[{ "Node": "a", "Meta": null, "Tags": ["x"] }]"#);
    for (actual, expected) in [
        (r#"[{ "Node": "a", "Meta": null, "Tags": ["x"], "ModifyIndex": 7 }]"#, None),
        (
            r#"[{ "Node": "b", "Meta": null, "Tags": ["x"] }]"#,
            Some(r#"[0].Node was "a" and is "b""#),
        ),
        (r#"[{ "Node": "a", "Tags": ["x"] }]"#, Some("[0].Meta is missing")),
        (r#"[{ "Node": "a", "Meta": null, "Tags": [] }]"#, Some(r#"[0].Tags was ["x"] and is []"#)),
        (
            r#"[{ "Node": "a", "Meta": null, "Tags": ["x"], "Port": 1 }]"#,
            Some("[0].Port is new: 1"),
        ),
        ("null", Some(r#" was [{"Node":"a","Meta":null,"Tags":["x"]}] and is null"#)),
    ] {
        assert_eq!(
            first_difference(&recorded, &parse_json(actual)).as_deref(),
            expected,
            "{actual}"
        );
    }
}

#[cfg(test)]
fn parse_json(text: &str) -> Value {
    serde_json::from_str(text).unwrap()
}
