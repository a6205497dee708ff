//! Escapes characters that a terminal would interpret. Names and check output come from other
//! clients and from peers, so they must not be able to move the cursor, set the window title or
//! forge a line of output.
//!
//! JSON escape sequences are used, so escaping a JSON document does not change its value.

use std::fmt::Write;

/// Escapes multi-line text, preserving newlines and tabs.
pub(crate) fn escape_block(text: &str) -> String {
    let lines: Vec<String> =
        text.split("\r\n").map(|part| escape(part, |c| matches!(c, '\n' | '\t'))).collect();
    lines.join("\r\n")
}

/// Escapes control characters, including newlines, but preserves tabs.
pub(crate) fn escape_line(text: &str) -> String {
    escape(text, |c| c == '\t')
}

/// Escapes a table cell or single value, including its newlines and tabs.
pub(crate) fn escape_cell(text: &str) -> String {
    escape(text, |_| false)
}

/// Returns `true` for control characters, Unicode line separators and bidirectional overrides.
fn needs_escaping(c: char) -> bool {
    c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

fn escape(text: &str, preserve: fn(char) -> bool) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            c if !needs_escaping(c) || preserve(c) => escaped.push(c),
            '\n' => escaped.push_str("\\n"),
            '\r' => escaped.push_str("\\r"),
            '\t' => escaped.push_str("\\t"),
            c => {
                // Writing to a String cannot fail.
                let _ = write!(escaped, "\\u{:04x}", u32::from(c));
            }
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn each_context_preserves_only_its_whitespace() {
        let text = "a\x1b[2J\x07\u{9b}\u{202e}\tgrün\r\nb\rc\n";
        let start = r"a\u001b[2J\u0007\u009b\u202e";
        assert_eq!(escape_block(text), format!("{start}\tgrün\r\nb\\rc\n"));
        assert_eq!(escape_line(text), format!("{start}\tgrün\\r\\nb\\rc\\n"));
        assert_eq!(escape_cell(text), format!("{start}\\tgrün\\r\\nb\\rc\\n"));
    }

    proptest! {
        #[test]
        fn escapes_all_controls_and_preserves_json_value(text in "[\\x00-\\xa0\u{2020}-\u{2070}]*") {
            let escaped = escape_cell(&text);
            prop_assert!(!escaped.contains(needs_escaping));
            prop_assert_eq!(&escape_block(&escaped), &escaped);
            let json = escape_block(&serde_json::to_string(&text).unwrap());
            prop_assert_eq!(serde_json::from_str::<String>(&json).unwrap(), text);
        }
    }
}
