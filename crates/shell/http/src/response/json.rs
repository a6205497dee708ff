//! JSON encoding that matches Go's: `<`, `>` and `&` are escaped, and indentation is four spaces.

use serde::Serialize;
use serde_json::ser::{PrettyFormatter, Serializer};
use syntax::gojson::escape_html;

const INDENT: &[u8] = b"    ";
/// Initial buffer capacity, in bytes; enough for most single-object responses.
const INITIAL_CAPACITY: usize = 512;

/// The whitespace style of a JSON response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Layout {
    /// A single line without a trailing newline.
    Compact,
    /// Indented, without a trailing newline. Used in dev mode.
    Indented,
    /// Indented, with a trailing newline. Used for `?pretty`.
    Pretty,
}

impl Layout {
    pub(crate) const fn new(pretty: bool, dev: bool) -> Self {
        match (pretty, dev) {
            (true, _) => Self::Pretty,
            (false, true) => Self::Indented,
            (false, false) => Self::Compact,
        }
    }
}

/// Serializes a value as JSON with the given layout.
///
/// # Errors
///
/// Fails if the value cannot be serialized, for example because it contains a secret.
pub(crate) fn to_bytes<T: Serialize + ?Sized>(
    value: &T,
    layout: Layout,
) -> Result<Vec<u8>, serde_json::Error> {
    let mut bytes = Vec::with_capacity(INITIAL_CAPACITY);
    if layout == Layout::Compact {
        serde_json::to_writer(&mut bytes, value)?;
        return Ok(escape_html(bytes));
    }
    let mut serializer =
        Serializer::with_formatter(&mut bytes, PrettyFormatter::with_indent(INDENT));
    value.serialize(&mut serializer)?;
    if layout == Layout::Pretty {
        bytes.push(b'\n');
    }
    Ok(escape_html(bytes))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::{Value, json};

    use super::*;

    fn to_json_string(value: &Value, layout: Layout) -> String {
        String::from_utf8(to_bytes(value, layout).unwrap()).unwrap()
    }

    #[test]
    fn html_is_escaped_as_go_does() {
        let value = json!({"a<b": "x > y & \"z\" \u{2028}\u{2029}\u{2030}"});
        let expected = r#"{"a\u003cb":"x \u003e y \u0026 \"z\" \u2028\u2029‰"}"#;
        assert_eq!(to_json_string(&value, Layout::Compact), expected);
    }

    #[test]
    fn layouts_match_consul() {
        let value = json!({"a": [1], "b": {}, "c": []});
        assert_eq!(to_json_string(&value, Layout::new(false, false)), r#"{"a":[1],"b":{},"c":[]}"#);
        let indented = "{\n    \"a\": [\n        1\n    ],\n    \"b\": {},\n    \"c\": []\n}";
        assert_eq!(to_json_string(&value, Layout::new(false, true)), indented);
        assert_eq!(to_json_string(&value, Layout::new(true, false)), format!("{indented}\n"));
    }

    #[test]
    fn secrets_cannot_be_serialized() {
        let secret = model::Secret::new("hunter2".to_owned());
        assert!(to_bytes(&secret, Layout::Compact).is_err());
    }

    proptest! {
        #[test]
        fn escaping_round_trips(string in "[<>&a\u{2027}-\u{2030}\\\\\"]{0,20}") {
            let value = json!([string]);
            for layout in [Layout::Compact, Layout::Indented, Layout::Pretty] {
                let serialized = to_json_string(&value, layout);
                let special = ['<', '>', '&', '\u{2028}', '\u{2029}'];
                prop_assert!(!serialized.contains(special), "{}", serialized);
                prop_assert_eq!(&serde_json::from_str::<Value>(&serialized).unwrap(), &value);
            }
        }
    }
}
