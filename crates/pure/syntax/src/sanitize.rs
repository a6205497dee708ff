//! Escaping, truncation and redaction of untrusted input quoted in error messages.

use std::borrow::Cow;

/// Maximum length of a name before it is truncated, in characters.
const MAX_CHARS: usize = 100;
/// The start of every join token, and of every peering token, which is base64 of `{"CA":`.
const TOKEN_PREFIXES: [&str; 2] = ["pcj1_", "eyJDQSI6"];
/// Minimum length of a token after its prefix. A shorter text is a name or an example.
const MIN_TOKEN_CHARS: usize = 32;

/// Escapes control characters in `name` and truncates it if it is long.
pub fn sanitize_name(name: &str) -> String {
    let mut output = String::new();
    for c in name.chars().take(MAX_CHARS) {
        if c.is_control() { output.extend(c.escape_default()) } else { output.push(c) }
    }
    if name.chars().nth(MAX_CHARS).is_some() {
        output.push_str("...");
    }
    output
}

/// Escapes control characters, so that quoted input stays on one line.
pub fn escaped(text: &str) -> String {
    let escaped = |c: char| if c.is_control() { c.escape_default().to_string() } else { c.into() };
    text.chars().map(escaped).collect()
}

/// Replaces each join token and peering token in `text` with its prefix and `…`. A token that was
/// pasted in the wrong place would otherwise be quoted as an address or a name.
pub fn redact_tokens(text: &str) -> Cow<'_, str> {
    // Include `%`, because a URL may hold the token with its `+`, `/` and `=` escaped.
    let is_token_char = |c: char| c.is_ascii_alphanumeric() || "-_+/=%".contains(c);
    let mut text = Cow::Borrowed(text);
    for prefix in TOKEN_PREFIXES {
        if !text.contains(prefix) {
            continue;
        }
        let mut redacted = String::new();
        let mut rest = &*text;
        while let Some((before, after)) = rest.split_once(prefix) {
            redacted.extend([before, prefix]);
            rest = after.trim_start_matches(is_token_char);
            let token = after.strip_suffix(rest).unwrap_or_default();
            redacted.push_str(if token.len() < MIN_TOKEN_CHARS { token } else { "…" });
        }
        redacted.push_str(rest);
        text = Cow::Owned(redacted);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_are_redacted_but_not_their_prefixes_or_short_names() {
        let body = "a-_+/%3D".repeat(4);
        let text = format!("ü pcj1_{body}:8301, \"eyJDQSI6{body}==\" /pcj1_{body}");
        assert_eq!(redact_tokens(&text), "ü pcj1_…:8301, \"eyJDQSI6…\" /pcj1_…");
        let short = "starts with \"pcj1_\", as in pcj1_example or pcj1_";
        assert_eq!(redact_tokens(short), short);
    }

    #[test]
    fn name_is_escaped_and_truncated() {
        assert_eq!(sanitize_name("Bad_Name!"), "Bad_Name!");
        assert_eq!(sanitize_name("a\nb\0"), "a\\nb\\u{0}");
        assert_eq!(sanitize_name(&"x".repeat(100)).len(), 100);
        assert_eq!(sanitize_name(&"ü".repeat(101)).chars().count(), 103);
    }
    #[test]
    fn escaping_does_not_truncate() {
        assert_eq!(escaped("a.b\r\nc"), "a.b\\r\\nc");
        assert_eq!(escaped(&"ü".repeat(500)).chars().count(), 500);
    }
}
