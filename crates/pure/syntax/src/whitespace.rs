//! Detection of leading or trailing whitespace in values. Like Consul, Proconsul preserves such
//! whitespace, but reports it in errors and warnings because it is hard to spot.

use serde_json::{Map, Value};

use crate::{decoder::is_spelling_of, sanitize::sanitize_name};

/// Keys whose values are checked for stray whitespace. These values are names and addresses that
/// must match exactly, and are not secret.
const CHECKED_KEYS: [&str; 7] =
    ["Name", "ID", "Address", "Peer", "Service", "DestinationName", "DestinationPeer"];
/// Keys of opaque objects, whose contents are not inspected.
const OPAQUE_KEYS: [&str; 4] = ["Arguments", "Config", "Header", "Meta"];

/// Returns a hint to append to an error message that quotes `value`. The hint is empty unless
/// `value` has leading or trailing whitespace.
pub fn hint_suffix(value: &str) -> &'static str {
    if value.trim() == value { "" } else { " (with leading or trailing whitespace)" }
}

/// Returns a warning for the first name or address in `definition` with stray whitespace.
pub fn first_warning(definition: &Map<String, Value>) -> Option<String> {
    definition.iter().find_map(|(key, value)| check_value(key, value))
}

fn check_value(key: &str, value: &Value) -> Option<String> {
    let find_key =
        |names: &[&'static str]| names.iter().copied().find(|name| is_spelling_of(key, name));
    match value {
        Value::String(text) if text.trim() != text => {
            let name = find_key(&CHECKED_KEYS)?;
            let text = sanitize_name(text);
            Some(format!(
                "{name} \"{text}\" has leading or trailing whitespace, which is not trimmed; \
                 remove it"
            ))
        }
        Value::Array(items) => items.iter().find_map(|item| check_value(key, item)),
        Value::Object(object) if find_key(&OPAQUE_KEYS).is_none() => first_warning(object),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn checks_only_names_and_addresses() {
        let warning_for = |value: Value| first_warning(value.as_object().unwrap());
        assert_eq!(
            warning_for(
                json!({"Name": "a b", "proxy": {"upstreams": [{"destination_peer": "b "}]}})
            )
            .unwrap(),
            "DestinationPeer \"b \" has leading or trailing whitespace, which is not trimmed; \
             remove it"
        );
        assert_eq!(warning_for(json!({"Name": "a", "Token": " x", "Meta": {"name": " x"}})), None);
    }
}
