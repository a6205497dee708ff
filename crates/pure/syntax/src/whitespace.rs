//! Spaces that slipped between the quotes of a value. They are kept, as by official builds, but
//! nobody sees them unless they are named.

use serde_json::{Map, Value};

use crate::{decoder::is_spelling_of, sanitize::shown};

/// Keys whose values are compared or dialed, and are no secrets.
const NAMES: [&str; 7] =
    ["Name", "ID", "Address", "Peer", "Service", "DestinationName", "DestinationPeer"];
/// Keys of objects whose own keys mean nothing to us.
const OPAQUE: [&str; 4] = ["Arguments", "Config", "Header", "Meta"];

/// What an error adds to a value that it repeats without quotes; mostly nothing.
pub fn note(value: &str) -> &'static str {
    if value.trim() == value { "" } else { " (with a space at its beginning or end)" }
}

/// A warning about the first name or address in a definition that has such a space.
pub fn warning(definition: &Map<String, Value>) -> Option<String> {
    definition.iter().find_map(|(key, value)| below(key, value))
}

fn below(key: &str, value: &Value) -> Option<String> {
    let among =
        |names: &[&'static str]| names.iter().copied().find(|name| is_spelling_of(key, name));
    match value {
        Value::String(text) if text.trim() != text => {
            let (name, text) = (among(&NAMES)?, shown(text));
            Some(format!("{name} \"{text}\" begins or ends with a space, which is kept; remove it"))
        }
        Value::Array(items) => items.iter().find_map(|item| below(key, item)),
        Value::Object(object) if among(&OPAQUE).is_none() => warning(object),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn names_and_addresses_are_looked_at_and_nothing_else() {
        let of = |value: Value| warning(value.as_object().unwrap());
        assert_eq!(
            of(json!({"Name": "a b", "proxy": {"upstreams": [{"destination_peer": "b "}]}}))
                .unwrap(),
            "DestinationPeer \"b \" begins or ends with a space, which is kept; remove it"
        );
        assert_eq!(of(json!({"Name": "a", "Token": " x", "Meta": {"name": " x"}})), None);
    }
}
