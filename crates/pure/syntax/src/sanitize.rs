//! Names that were refused, as an error shows them: one line, and not a megabyte of it.

/// Number of characters that are shown of a longer name.
const MOST: usize = 100;

/// The name with its control characters escaped, cut after the first part if it is long.
pub fn shown(name: &str) -> String {
    let mut shown = String::new();
    for c in name.chars().take(MOST) {
        if c.is_control() { shown.extend(c.escape_default()) } else { shown.push(c) }
    }
    if name.chars().nth(MOST).is_some() {
        shown.push_str("...");
    }
    shown
}

/// The text with its control characters escaped: what an error repeats stays on the error's line.
pub fn escaped(text: &str) -> String {
    let escaped = |c: char| if c.is_control() { c.escape_default().to_string() } else { c.into() };
    text.chars().map(escaped).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_shown_on_one_line_and_cut() {
        assert_eq!(shown("Bad_Name!"), "Bad_Name!");
        assert_eq!(shown("a\nb\0"), "a\\nb\\u{0}");
        assert_eq!(shown(&"x".repeat(100)).len(), 100);
        assert_eq!(shown(&"ü".repeat(101)).chars().count(), 103);
    }
    #[test]
    fn a_text_is_escaped_whole() {
        assert_eq!(escaped("a.b\r\nc"), "a.b\\r\\nc");
        assert_eq!(escaped(&"ü".repeat(500)).chars().count(), 500);
    }
}
