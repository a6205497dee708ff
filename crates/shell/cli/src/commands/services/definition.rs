//! Builds service registration requests from files and flags.

use config::AgentArgs;
use serde_json::{Map, Value};
use syntax::decoder::is_spelling_of;

use crate::config_files;
use crate::report::Failure;
use crate::subcommand::Invocation;

/// A service to register or deregister.
pub(super) struct Definition {
    /// Request body for `PUT /v1/agent/service/register`.
    pub(super) body: Value,
}

impl Definition {
    pub(super) fn name(&self) -> &str {
        self.string_field("Name")
    }

    /// Returns the service ID, which defaults to the name; empty if both are unset.
    pub(super) fn id(&self) -> &str {
        match self.string_field("ID") {
            "" => self.name(),
            id => id,
        }
    }

    /// Merges `fields`, keyed by their API names, into the definition. Existing lists and objects
    /// are extended; other values are replaced.
    pub(super) fn merge(&mut self, fields: Map<String, Value>) {
        let Some(body) = self.body.as_object_mut() else { return };
        for (name, new) in fields {
            let existing = body.iter_mut().find(|(key, _)| is_spelling_of(key, &name));
            match (existing.map(|(_, value)| value), new) {
                (Some(Value::Array(old)), Value::Array(new)) => old.extend(new),
                (Some(Value::Object(old)), Value::Object(new)) => old.extend(new),
                (Some(old), new) => *old = new,
                (None, new) => {
                    body.insert(name, new);
                }
            }
        }
    }

    fn string_field(&self, field: &str) -> &str {
        let object = self.body.as_object();
        let value = object.and_then(|object| {
            object.iter().find(|(key, _)| key.eq_ignore_ascii_case(field)).map(|(_, value)| value)
        });
        value.and_then(Value::as_str).unwrap_or_default()
    }
}

/// Loads the services defined in configuration files. Other settings are parsed but ignored.
pub(super) fn load_definitions(call: &mut Invocation<'_>) -> Result<Vec<Definition>, Failure> {
    let load_error = |error: &dyn std::fmt::Display| Failure::new(format!("Error: {error}"));
    let (files, mut warnings) = config_files::read(call.environment, &call.args, None)
        .map_err(|error| load_error(&error))?;
    let sources: Vec<_> = files.iter().map(config_files::ConfigFile::source).collect();
    let args = AgentArgs { dev: true, ..AgentArgs::default() };
    let (settings, merge_warnings) =
        config::assemble(&args, &sources).map_err(|error| load_error(&error))?;
    warnings.extend(merge_warnings);
    for warning in warnings {
        call.print_stderr(&warning.to_string());
    }
    let services = settings.get("services").and_then(|setting| setting.value.as_array().cloned());
    let services = services.unwrap_or_default();
    if services.is_empty() {
        call.print_stderr("Warning: the files define no services");
    }
    for warning in
        services.iter().filter_map(Value::as_object).filter_map(syntax::whitespace::first_warning)
    {
        call.print_stderr(&format!("Warning: {warning}"));
    }
    Ok(services.into_iter().map(|service| Definition { body: to_api_casing(service) }).collect())
}

/// Fields whose values are objects with user-defined keys. Their contents are not converted to the
/// API's casing.
const OPAQUE_FIELDS: &[&str] = &["arguments", "config", "header", "meta"];

/// Converts the snake_case keys of a service definition to the API's casing. For example,
/// `enable_tag_override` becomes `EnableTagOverride`.
fn to_api_casing(value: Value) -> Value {
    match value {
        Value::Array(items) => items.into_iter().map(to_api_casing).collect(),
        Value::Object(object) => object
            .into_iter()
            .map(|(key, value)| {
                let value = match key.to_ascii_lowercase().replace('_', "").as_str() {
                    name if OPAQUE_FIELDS.contains(&name) => value,
                    "taggedaddresses" => convert_map_values(value),
                    _ => to_api_casing(value),
                };
                (pascal_case(&key), value)
            })
            .collect::<Map<_, _>>()
            .into(),
        other => other,
    }
}

/// Converts the values of a map to the API's casing, leaving the map's user-defined keys unchanged.
fn convert_map_values(value: Value) -> Value {
    match value {
        Value::Object(object) => object
            .into_iter()
            .map(|(name, value)| (name, to_api_casing(value)))
            .collect::<Map<_, _>>()
            .into(),
        other => to_api_casing(other),
    }
}

fn pascal_case(key: &str) -> String {
    let capitalized = |part: &str| {
        let mut chars = part.chars();
        chars
            .next()
            .map_or_else(String::new, |first| first.to_uppercase().chain(chars).collect::<String>())
    };
    key.split('_').map(capitalized).collect()
}

#[cfg(test)]
mod tests {
    use super::{Definition, to_api_casing};
    use serde_json::json;

    #[test]
    fn merges_flags_regardless_of_key_casing() {
        let body = json!({ "id": "a", "Port": 1, "tags": ["x"], "Meta": { "k": "1", "l": "2" } });
        let mut definition = Definition { body };
        let flags = json!({ "ID": "b", "Tags": ["y"], "Meta": { "k": "3" }, "Address": "h" });
        definition.merge(flags.as_object().cloned().unwrap());
        let expected = json!({
            "id": "b", "Port": 1, "tags": ["x", "y"], "Meta": { "k": "3", "l": "2" }, "Address": "h",
        });
        assert_eq!(definition.body, expected);
    }

    #[test]
    fn converts_api_keys_but_not_user_keys() {
        let service = json!({
            "name": "web",
            "enable_tag_override": true,
            "meta": { "my_key": "1" },
            "tagged_addresses": { "lan_ipv4": { "address": "a", "port": 1 } },
            "checks": [{ "deregister_critical_service_after": "1m", "header": { "x_y": ["1"] } }],
            "proxy": { "local_service_port": 1, "config": { "envoy_local_cluster": { "a_b": 1 } } },
        });
        let sent = json!({
            "Name": "web",
            "EnableTagOverride": true,
            "Meta": { "my_key": "1" },
            "TaggedAddresses": { "lan_ipv4": { "Address": "a", "Port": 1 } },
            "Checks": [{ "DeregisterCriticalServiceAfter": "1m", "Header": { "x_y": ["1"] } }],
            "Proxy": { "LocalServicePort": 1, "Config": { "envoy_local_cluster": { "a_b": 1 } } },
        });
        assert_eq!(to_api_casing(service), sent);
    }
}
