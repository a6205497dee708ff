//! Finds peering tokens in text, redacts them in step IDs and decodes them for comparison.

use std::sync::LazyLock;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use regex::{Captures, Regex};
use serde_json::Value;

/// Matches a base64-encoded JSON object that is long enough to rule out false positives.
static TOKEN_PATTERN: LazyLock<Regex> =
    LazyLock::new(|| Regex::new("eyJ[A-Za-z0-9+/]{40,}={0,2}").expect("valid regex"));

/// Returns all tokens in `text`, in order.
pub(crate) fn find_all(text: &str) -> Vec<&str> {
    TOKEN_PATTERN.find_iter(text).map(|found| found.as_str()).collect()
}

/// Replaces every peering token in `text` with the literal text "TOKEN".
pub(crate) fn redact(text: &str) -> String {
    TOKEN_PATTERN.replace_all(text, "TOKEN").into_owned()
}

/// Replaces every peering token in `text` with "TOKEN" followed by the token's decoded JSON, with
/// sorted keys.
pub(crate) fn expand(text: &str) -> String {
    TOKEN_PATTERN
        .replace_all(text, |found: &Captures<'_>| format!("TOKEN{}", decode_sorted(&found[0])))
        .into_owned()
}

fn decode_sorted(token: &str) -> String {
    let decoded =
        STANDARD.decode(token).ok().and_then(|bytes| serde_json::from_slice::<Value>(&bytes).ok());
    match decoded {
        Some(mut value) => {
            value.sort_all_objects();
            value.to_string()
        }
        None => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_redacts_and_expands_tokens() {
        let token =
            STANDARD.encode(r#"{"PeerID":"some-identifier","CA":["one","two"],"Name":"x"}"#);
        let text = format!("-peering-token {token} -name eyJ");
        assert_eq!(find_all(&text), [token.as_str()]);
        assert_eq!(redact(&text), "-peering-token TOKEN -name eyJ");
        let expanded = r#"-peering-token TOKEN{"CA":["one","two"],"Name":"x","PeerID":"some-identifier"} -name eyJ"#;
        assert_eq!(expand(&text), expanded);
    }
}
