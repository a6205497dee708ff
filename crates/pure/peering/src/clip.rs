//! Truncation of untrusted text for use in error messages.

/// Maximum length of untrusted text quoted in a message, in bytes.
const LIMIT: usize = 256;

/// Truncates `text` to at most 256 bytes, at a character boundary.
pub(crate) fn clip(text: &str) -> &str {
    if text.len() <= LIMIT {
        return text;
    }
    let end = (0..=LIMIT).rev().find(|end| text.is_char_boundary(*end)).unwrap_or(0);
    text.get(..end).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::{LIMIT, clip};

    #[test]
    fn truncates_at_char_boundary() {
        assert_eq!(clip("web"), "web");
        let long = "é".repeat(LIMIT);
        assert_eq!(clip(&long).len(), LIMIT);
        let odd = format!("x{long}");
        assert_eq!(clip(&odd).len(), LIMIT - 1);
    }
}
