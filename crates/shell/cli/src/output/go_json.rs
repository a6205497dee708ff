//! JSON as Go's encoder prints it: `<`, `>` and `&` escaped, the
//! indentation that a command asks for.

use serde::Serialize;
use serde_json::Value;
use serde_json::ser::{PrettyFormatter, Serializer};

/// How a command lays out its JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layout {
    /// Everything on one line, no spaces.
    Compact,
    /// Indented by this text per level: `"    "`, `"   "`, `"\t"`.
    Indented(&'static str),
}

/// `value` as text, keys in the order they have.
#[must_use]
pub(crate) fn to_text(value: &Value, layout: Layout) -> String {
    let Layout::Indented(indent) = layout else { return escaped(&value.to_string()) };
    let mut bytes = Vec::new();
    let formatter = PrettyFormatter::with_indent(indent.as_bytes());
    // A Value always serialises, and a Vec takes every write.
    drop(value.serialize(&mut Serializer::with_formatter(&mut bytes, formatter)));
    escaped(&String::from_utf8_lossy(&bytes))
}

/// Go escapes what could end up inside HTML or JavaScript. These characters stand only inside the
/// strings of a JSON text, so the whole text may be searched.
fn escaped(json: &str) -> String {
    let mut text = String::with_capacity(json.len());
    for c in json.chars() {
        match c {
            '<' | '>' | '&' | '\u{2028}' | '\u{2029}' => {
                text.push_str(&format!("\\u{:04x}", u32::from(c)));
            }
            c => text.push(c),
        }
    }
    text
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
    fn text_survives_the_round_trip() {
        let value = json!(["<\u{2029}>&\\u003c", "plain"]);
        let back: serde_json::Value =
            serde_json::from_str(&to_text(&value, Layout::Indented("    "))).unwrap();
        assert_eq!(back, value);
    }
}
