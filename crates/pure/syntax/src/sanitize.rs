//! Escaping and truncation of untrusted input quoted in error messages.

/// Maximum length of a name before it is truncated, in characters.
const MAX_CHARS: usize = 100;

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

#[cfg(test)]
mod tests {
    use super::*;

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
