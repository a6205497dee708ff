//! Error hints for unquoted strings, a common mistake in HCL.

use super::{HclError, HclErrorKind};

/// Replaces `error` with a quoting hint if an unquoted string caused it.
pub(super) fn with_quoting_hint(text: &str, error: HclError) -> HclError {
    if error.kind != HclErrorKind::NotAValue {
        return error;
    }
    let line = text.split('\n').nth(error.line.saturating_sub(1)).unwrap_or_default();
    let Some((offset, _)) = line.char_indices().nth(error.column.saturating_sub(1)) else {
        return error;
    };
    let (before, rest) = line.split_at(offset);
    let word = rest
        .split(|c: char| c.is_whitespace() || matches!(c, ',' | ']' | '}' | '{' | '"' | '=' | '#'))
        .next()
        .unwrap_or_default();
    let starts_text = |c: char| c.is_alphanumeric() || matches!(c, '/' | '~' | '.' | '_');
    let is_number = word.parse::<f64>().is_ok();
    if !word.starts_with(starts_text) || is_number || word.contains(char::is_control) {
        return error;
    }
    let before = before.trim_end();
    let message = match before.strip_suffix('=') {
        Some(before) => {
            let key = before.trim_end();
            let key = key.rsplit([' ', '\t', ',', '{']).next().unwrap_or_default();
            format!("string must be quoted: {key} = \"{word}\"")
        }
        None if before.ends_with(['[', ',']) => format!("string must be quoted: \"{word}\""),
        None => return error,
    };
    HclError { message, ..error }
}

#[cfg(test)]
mod tests {
    use super::super::parse;

    #[test]
    fn suggests_quoting_bare_values() {
        for (text, expected) in [
            ("service {\n  name = web\n}", "At 2:10: string must be quoted: name = \"web\""),
            (
                "data_dir = /opt/consul # here",
                "At 1:12: string must be quoted: data_dir = \"/opt/consul\"",
            ),
            ("bind_addr=10.0.0.1", "At 1:11: string must be quoted: bind_addr = \"10.0.0.1\""),
            ("check { ttl = 10s }", "At 1:15: string must be quoted: ttl = \"10s\""),
            ("retry_join = [10.0.0.1, \"b\"]", "At 1:15: string must be quoted: \"10.0.0.1\""),
            ("tags = [\"a\", b]", "At 1:14: string must be quoted: \"b\""),
            ("a = “b”", "At 1:5: illegal char: “ is a typographic quote; write \""),
            ("a = +1", "At 1:5: Unknown token: 1:5 ADD +"),
        ] {
            assert_eq!(parse(text).unwrap_err().to_string(), expected, "{text}");
        }
    }
}
