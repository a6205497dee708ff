//! Truncation of untrusted text for use in error messages.

/// Maximum length of untrusted text quoted in a message, in bytes.
const MAX_LEN: usize = 256;

/// Truncates `text` to at most 256 bytes, at a character boundary.
pub(crate) fn truncate_untrusted(text: &str) -> &str {
    if text.len() <= MAX_LEN {
        return text;
    }
    let end = (0..=MAX_LEN).rev().find(|end| text.is_char_boundary(*end)).unwrap_or(0);
    text.get(..end).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::{MAX_LEN, truncate_untrusted};

    #[test]
    fn truncates_at_char_boundary() {
        assert_eq!(truncate_untrusted("web"), "web");
        let long = "é".repeat(MAX_LEN);
        assert_eq!(truncate_untrusted(&long).len(), MAX_LEN);
        let odd = format!("x{long}");
        assert_eq!(truncate_untrusted(&odd).len(), MAX_LEN - 1);
    }
}
