//! JSON encoding that matches Go's: `<`, `>` and `&` are escaped, and indentation is four spaces.

use serde::Serialize;
use syntax::gojson::escape_html;

const INDENT_WIDTH: usize = 4;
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

    #[inline(never)] // Keeps the generic caller small.
    fn apply(self, compact: Vec<u8>) -> Vec<u8> {
        if self == Self::Compact {
            return compact;
        }
        let mut indented = indent(&compact);
        if self == Self::Pretty {
            indented.push(b'\n');
        }
        indented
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
    serde_json::to_writer(&mut bytes, value)?;
    Ok(escape_html(layout.apply(bytes)))
}

/// Indents compact JSON. Serializing with a second formatter instead would compile the serializer
/// of every response type twice.
fn indent(compact: &[u8]) -> Vec<u8> {
    let new_line = |output: &mut Vec<u8>, depth: usize| {
        output.push(b'\n');
        output.resize(output.len() + depth * INDENT_WIDTH, b' ');
    };
    let mut output = Vec::with_capacity(compact.len() * 2);
    let mut depth = 0_usize;
    let mut rest = compact;
    while let Some(token) = next_token(&mut rest) {
        if matches!(token, b"}" | b"]") {
            depth = depth.saturating_sub(1);
            new_line(&mut output, depth);
        }
        output.extend_from_slice(token);
        match token {
            b"{" | b"[" => {
                depth += 1;
                new_line(&mut output, depth);
            }
            b"," => new_line(&mut output, depth),
            b":" => output.push(b' '),
            _ => {}
        }
    }
    output
}

/// Splits off a string, an empty container or a single byte.
fn next_token<'j>(json: &mut &'j [u8]) -> Option<&'j [u8]> {
    let length = match *json {
        [b'"', text @ ..] => {
            let mut is_escaped = false;
            let is_closing_quote = |byte: &u8| {
                let closes = *byte == b'"' && !is_escaped;
                is_escaped = *byte == b'\\' && !is_escaped;
                closes
            };
            text.iter().position(is_closing_quote)? + 2
        }
        [b'{', b'}', ..] | [b'[', b']', ..] => 2,
        _ => 1,
    };
    json.split_off(..length)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::{Serializer, Value, json, ser::PrettyFormatter};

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

    fn any_json() -> impl Strategy<Value = Value> {
        const TEXT: &str = r#"[\[\]{}:,"\\\n aé]{0,6}"#;
        let scalar = prop_oneof![
            Just(Value::Null),
            any::<f64>().prop_map(Value::from),
            TEXT.prop_map(Value::from),
        ];
        scalar.prop_recursive(4, 32, 4, |inner| {
            prop_oneof![
                prop::collection::vec(inner.clone(), 0..4).prop_map(Value::from),
                prop::collection::vec((TEXT, inner), 0..4).prop_map(Value::from_iter),
            ]
        })
    }

    proptest! {
        #[test]
        fn indents_like_serde_json(value in any_json()) {
            let formatter = PrettyFormatter::with_indent(b"    ");
            let mut expected = Serializer::with_formatter(Vec::new(), formatter);
            value.serialize(&mut expected).unwrap();
            prop_assert_eq!(to_bytes(&value, Layout::Indented).unwrap(), expected.into_inner());
        }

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
