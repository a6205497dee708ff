//! JSON as Go's encoder prints it: `<`, `>`, `&` escaped, four spaces of indentation when it is for
//! people.

use serde::Serialize;
use serde_json::ser::{PrettyFormatter, Serializer};
use syntax::gojson::escape_html;

const INDENT: &[u8] = b"    ";
/// Room for most answers about one thing, in bytes.
const USUAL_BYTES: usize = 512;

/// How an answer is laid out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Layout {
    /// One line, no final newline.
    Compact,
    /// Indented, no final newline: dev mode.
    Indented,
    /// Indented with a final newline: `?pretty`.
    Pretty,
}

impl Layout {
    /// The layout for a request.
    pub(crate) const fn of(pretty: bool, dev: bool) -> Self {
        match (pretty, dev) {
            (true, _) => Self::Pretty,
            (false, true) => Self::Indented,
            (false, false) => Self::Compact,
        }
    }
}

/// The text of a value.
///
/// # Errors
/// When the value refuses to be printed, as secrets do.
pub(crate) fn to_bytes<T: Serialize + ?Sized>(
    value: &T,
    layout: Layout,
) -> Result<Vec<u8>, serde_json::Error> {
    let mut bytes = Vec::with_capacity(USUAL_BYTES);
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

    fn text(value: &Value, layout: Layout) -> String {
        String::from_utf8(to_bytes(value, layout).unwrap()).unwrap()
    }

    #[test]
    fn html_is_escaped_as_go_does() {
        let value = json!({"a<b": "x > y & \"z\" \u{2028}\u{2029}\u{2030}"});
        let expected = r#"{"a\u003cb":"x \u003e y \u0026 \"z\" \u2028\u2029‰"}"#;
        assert_eq!(text(&value, Layout::Compact), expected);
    }

    #[test]
    fn layouts_are_the_official_ones() {
        let value = json!({"a": [1], "b": {}, "c": []});
        assert_eq!(text(&value, Layout::of(false, false)), r#"{"a":[1],"b":{},"c":[]}"#);
        let indented = "{\n    \"a\": [\n        1\n    ],\n    \"b\": {},\n    \"c\": []\n}";
        assert_eq!(text(&value, Layout::of(false, true)), indented);
        assert_eq!(text(&value, Layout::of(true, false)), format!("{indented}\n"));
    }

    #[test]
    fn secrets_are_not_printed() {
        let secret = model::Secret::new("hunter2".to_owned());
        assert!(to_bytes(&secret, Layout::Compact).is_err());
    }

    proptest! {
        #[test]
        fn escaping_changes_no_meaning(string in "[<>&a\u{2027}-\u{2030}\\\\\"]{0,20}") {
            let value = json!([string]);
            for layout in [Layout::Compact, Layout::Indented, Layout::Pretty] {
                let printed = text(&value, layout);
                let special = ['<', '>', '&', '\u{2028}', '\u{2029}'];
                prop_assert!(!printed.contains(special), "{}", printed);
                prop_assert_eq!(&serde_json::from_str::<Value>(&printed).unwrap(), &value);
            }
        }
    }
}
