//! Unwraps HCL's single-element block lists in service and check definitions.
//!
//! An HCL definition then has the same shape as its JSON equivalent, so one decoder handles both.

use serde_json::{Map, Value};

/// Definition fields that must remain lists even with a single element. Names are lowercased and
/// have no underscores.
const LIST_FIELDS: &[&str] = &["checks", "upstreams", "paths", "envoyextensions"];

/// Recursively replaces each list that holds a single object with that object, except in fields
/// that are meant to be lists.
pub(crate) fn unwrap_blocks(definition: Map<String, Value>) -> Map<String, Value> {
    // `ports` is a list field only at the top level. In nested objects, such as a proxy's `config`,
    // it is a user-defined key.
    unwrap_members(definition, |name| is_list_field(name) || name.eq_ignore_ascii_case("ports"))
}

fn unwrap_members(object: Map<String, Value>, stays_list: fn(&str) -> bool) -> Map<String, Value> {
    object
        .into_iter()
        .map(|(name, value)| {
            let value = unwrap_field(stays_list(&name), value);
            (name, value)
        })
        .collect()
}

fn unwrap_field(stays_list: bool, value: Value) -> Value {
    match value {
        Value::Object(object) => Value::Object(unwrap_members(object, is_list_field)),
        Value::Array(mut items) => {
            if !stays_list && items.len() == 1 && items.iter().all(Value::is_object) {
                return items.pop().map_or(Value::Null, |element| unwrap_field(false, element));
            }
            Value::Array(items.into_iter().map(|item| unwrap_field(false, item)).collect())
        }
        other => other,
    }
}

/// Returns `true` for a list field, ignoring case and underscores (`EnvoyExtensions`,
/// `envoy_extensions`).
fn is_list_field(name: &str) -> bool {
    let normalized: String =
        name.chars().filter(|c| *c != '_').map(|c| c.to_ascii_lowercase()).collect();
    LIST_FIELDS.contains(&normalized.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn hcl_definition_unwraps_to_json_shape() {
        let text = r#"
            name = "web"
            tags = ["a"]
            meta { version = "1" }
            check { id = "c" header { x = ["1"] } }
            checks = [ { ttl = "10s" } ]
            connect { sidecar_service { proxy { upstreams { destination_name = "db" } config { x = 1 } } } }
            Proxy { Expose { Paths = [ { path = "/a" } ] } }
        "#;
        let Value::Object(parsed) = syntax::hcl::parse(text).unwrap() else {
            panic!("expected an object")
        };
        let expected = json!({
            "name": "web",
            "tags": ["a"],
            "meta": {"version": "1"},
            "check": {"id": "c", "header": {"x": ["1"]}},
            "checks": [{"ttl": "10s"}],
            "connect": {"sidecar_service": {"proxy": {
                "upstreams": [{"destination_name": "db"}],
                "config": {"x": 1},
            }}},
            "Proxy": {"Expose": {"Paths": [{"path": "/a"}]}},
        });
        assert_eq!(Value::Object(unwrap_blocks(parsed)), expected);
    }

    #[test]
    fn repeated_blocks_stay_a_list() {
        let Value::Object(parsed) =
            syntax::hcl::parse("check { id = \"a\" } check { id = \"b\" }").unwrap()
        else {
            panic!("expected an object")
        };
        assert_eq!(
            Value::Object(unwrap_blocks(parsed)),
            json!({"check": [{"id": "a"}, {"id": "b"}]})
        );
    }
}
