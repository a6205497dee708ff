//! JSON output that matches Go's encoder, which escapes `<`, `>` and `&`.

use serde::Serialize;
use serde_json::Value;
use serde_json::ser::{PrettyFormatter, Serializer};
use syntax::gojson::escape_html;

/// Whitespace style of JSON output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layout {
    /// A single line without spaces.
    Compact,
    /// Pretty-printed, with this string for each level of indentation.
    Indented(&'static str),
}

/// Serializes `value`, preserving key order.
#[must_use]
pub(crate) fn to_text(value: &Value, layout: Layout) -> String {
    let mut bytes = Vec::new();
    // Serializing a `Value` into a `Vec` cannot fail.
    drop(match layout {
        Layout::Compact => serde_json::to_writer(&mut bytes, value),
        Layout::Indented(indent) => {
            let formatter = PrettyFormatter::with_indent(indent.as_bytes());
            value.serialize(&mut Serializer::with_formatter(&mut bytes, formatter))
        }
    });
    String::from_utf8_lossy(&escape_html(bytes)).into_owned()
}

#[cfg(test)]
mod tests {
    use super::{Layout, to_text};
    use serde_json::json;

    #[test]
    fn escapes_as_go_does() {
        let value = json!({ "a<b": "x > y & \"z\"\n\u{2028}" });
        let text = r#"{"a\u003cb":"x \u003e y \u0026 \"z\"\n\u2028"}"#;
        assert_eq!(to_text(&value, Layout::Compact), text);
    }

    #[test]
    fn indents_and_leaves_empty_containers_on_one_line() {
        let value = json!({ "a": [1], "b": {}, "c": [] });
        let text = "{\n\t\"a\": [\n\t\t1\n\t],\n\t\"b\": {},\n\t\"c\": []\n}";
        assert_eq!(to_text(&value, Layout::Indented("\t")), text);
    }

    #[test]
    fn escaped_json_round_trips() {
        let value = json!(["<\u{2029}>&\\u003c", "plain"]);
        let parsed: serde_json::Value =
            serde_json::from_str(&to_text(&value, Layout::Indented("    "))).unwrap();
        assert_eq!(parsed, value);
    }
}
