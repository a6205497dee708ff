//! Unwraps HCL's single-element block lists in service and check definitions.
//!
//! An HCL definition then has the same shape as its JSON equivalent, so one decoder handles both.

use serde_json::{Map, Value};

/// Definition fields that must remain lists even with a single element. Names are lowercased and
/// have no underscores.
const LIST_FIELDS: &[&str] =
    &["checks", "upstreams", "paths", "envoyextensions", "localserviceports"];

/// Recursively replaces each list that holds a single object with that object, except in fields
/// that are meant to be lists.
pub(crate) fn unwrap_blocks(definition: Map<String, Value>) -> Map<String, Value> {
    unwrap_members(definition, true)
}

fn unwrap_members(object: Map<String, Value>, is_definition: bool) -> Map<String, Value> {
    object
        .into_iter()
        .map(|(name, value)| {
            let field = normalized(&name);
            // `ports` is a list field only in a definition. In other objects, such as a proxy's
            // `config`, it is a user-defined key.
            let stays_list =
                LIST_FIELDS.contains(&field.as_str()) || (is_definition && field == "ports");
            let value = unwrap_field(stays_list, field == "sidecarservice", value);
            (name, value)
        })
        .collect()
}

fn unwrap_field(stays_list: bool, is_definition: bool, value: Value) -> Value {
    match value {
        Value::Object(object) => Value::Object(unwrap_members(object, is_definition)),
        Value::Array(mut items) => {
            if !stays_list && items.len() == 1 && items.iter().all(Value::is_object) {
                return items
                    .pop()
                    .map_or(Value::Null, |element| unwrap_field(false, is_definition, element));
            }
            Value::Array(
                items.into_iter().map(|item| unwrap_field(false, is_definition, item)).collect(),
            )
        }
        other => other,
    }
}

/// Removes case and underscores, in which spellings differ (`EnvoyExtensions`, `envoy_extensions`).
fn normalized(name: &str) -> String {
    name.chars().filter(|c| *c != '_').map(|c| c.to_ascii_lowercase()).collect()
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
    fn single_port_of_a_sidecar_stays_a_list() {
        let text = r#"connect { sidecar_service {
            ports { name = "a" }
            proxy { local_service_ports { name = "a" } config { ports { x = 1 } } }
        } }"#;
        let Value::Object(parsed) = syntax::hcl::parse(text).unwrap() else {
            panic!("expected an object")
        };
        let proxy = json!({"local_service_ports": [{"name": "a"}], "config": {"ports": {"x": 1}}});
        let sidecar = json!({"ports": [{"name": "a"}], "proxy": proxy});
        assert_eq!(unwrap_blocks(parsed)["connect"]["sidecar_service"], sidecar);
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
