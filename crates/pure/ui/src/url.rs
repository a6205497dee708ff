//! Escaping and decoding of names in URLs and HTML element IDs.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

const ESCAPED_IN_ID: &AsciiSet = &NON_ALPHANUMERIC.remove(b'_');
const ESCAPED_IN_SEGMENT: &AsciiSet = &ESCAPED_IN_ID.remove(b'-').remove(b'.').remove(b'~');
const ESCAPED_IN_PATH: &AsciiSet = &ESCAPED_IN_SEGMENT.remove(b'/');

/// Percent-encodes a name as one path segment or query value.
pub(crate) fn encode_segment(name: &str) -> String {
    utf8_percent_encode(name, ESCAPED_IN_SEGMENT).to_string()
}

/// Percent-encodes a key as a path, keeping its slashes.
pub(crate) fn encode_path(key: &str) -> String {
    utf8_percent_encode(key, ESCAPED_IN_PATH).to_string()
}

/// Percent-encodes a KV key for use in an API path. The API removes empty path segments, so a slash
/// that would create an empty segment is encoded too.
pub(crate) fn encode_api_path(key: &str) -> String {
    let escaped = encode_path(key);
    let parts = escaped.split_inclusive('/');
    parts.map(|part| if part == "/" { "%2F" } else { part }).collect()
}

/// Builds an HTML `id` that is unique for `kind` and `names` and contains no whitespace.
pub(crate) fn element_id(kind: &str, names: &[&str]) -> String {
    names.iter().fold(kind.to_owned(), |mut id, name| {
        id.push('-');
        id.push_str(&utf8_percent_encode(name, ESCAPED_IN_ID).to_string().replace('%', "."));
        id
    })
}

/// Returns `true` if a browser would request this path unchanged. Browsers resolve `.` and `..`
/// segments even when they are percent-encoded, so a request for the key `../peering/east` would
/// reach a different endpoint.
pub(crate) fn is_normalized(key: &str) -> bool {
    !key.split('/').any(|part| matches!(part, "." | ".."))
}

/// Decodes percent escapes, leaving invalid ones unchanged.
pub(crate) fn decode(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

/// Returns the decoded pairs of a query string in order, treating `+` as a space.
pub(crate) fn query_pairs(query: &str) -> impl Iterator<Item = (String, String)> {
    query.split('&').filter(|pair| !pair.is_empty()).map(|pair| {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        (decode(&name.replace('+', " ")), decode(&value.replace('+', " ")))
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn name_round_trips_through_url(name in "\\PC*") {
            prop_assert_eq!(decode(&encode_segment(&name)), name.as_str());
            prop_assert_eq!(decode(&encode_path(&name)), name.as_str());
            prop_assert_eq!(decode(&encode_api_path(&name)), name.as_str());
            let query = format!("a={}&b", encode_segment(&name));
            let read: Vec<_> = query_pairs(&query).collect();
            prop_assert_eq!(&read[0], &("a".to_owned(), name));
        }

        #[test]
        fn decode_never_panics(text in ".*") {
            decode(&text);
        }
    }

    #[test]
    fn element_ids_are_distinct_and_have_no_spaces() {
        assert_eq!(element_id("p", &["a b"]), "p-a.20b");
        assert_ne!(element_id("p", &["a-b", "c"]), element_id("p", &["a", "b-c"]));
    }

    #[test]
    fn api_paths_have_no_empty_segments() {
        assert_eq!(encode_api_path("a b/c/"), "a%20b/c/");
        assert_eq!(encode_api_path("/a//b///"), "%2Fa/%2Fb/%2F%2F");
    }

    #[test]
    fn detects_dot_segments() {
        assert!(is_normalized("a/b.c/...") && is_normalized(""));
        assert!(!is_normalized("../peering/east") && !is_normalized("a/./b"));
    }
}
