//! Names in URLs and in the ids of elements: what stands for something there is escaped, and read
//! back.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

const ESCAPED_IN_ID: &AsciiSet = &NON_ALPHANUMERIC.remove(b'_');
const ESCAPED_IN_SEGMENT: &AsciiSet = &ESCAPED_IN_ID.remove(b'-').remove(b'.').remove(b'~');
const ESCAPED_IN_PATH: &AsciiSet = &ESCAPED_IN_SEGMENT.remove(b'/');

/// A name as one part of a path, or as a value in a query.
pub(crate) fn segment(name: &str) -> String {
    utf8_percent_encode(name, ESCAPED_IN_SEGMENT).to_string()
}

/// A key as several parts of a path: its slashes stay.
pub(crate) fn path(key: &str) -> String {
    utf8_percent_encode(key, ESCAPED_IN_PATH).to_string()
}

/// A key in a call of the API, which takes empty parts out of a path: a slash that makes one is
/// escaped.
pub(crate) fn api_path(key: &str) -> String {
    let escaped = path(key);
    let parts = escaped.split_inclusive('/');
    parts.map(|part| if part == "/" { "%2F" } else { part }).collect()
}

/// The id of the element that stands for a thing: no two things share one, and it has no spaces.
pub(crate) fn element_id(kind: &str, names: &[&str]) -> String {
    names.iter().fold(kind.to_owned(), |mut id, name| {
        id.push('-');
        id.push_str(&utf8_percent_encode(name, ESCAPED_IN_ID).to_string().replace('%', "."));
        id
    })
}

/// Whether a browser asks for the path as it is written. It takes `..` and `.` out, escaped or not:
/// a call about the key `../peering/east` would reach another endpoint.
pub(crate) fn survives(key: &str) -> bool {
    !key.split('/').any(|part| matches!(part, "." | ".."))
}

/// The text behind `%41` and the like; what is no escape stays as it is.
pub(crate) fn decode(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

/// The pairs of a query, in order. A plus is a space there.
pub(crate) fn pairs(query: &str) -> impl Iterator<Item = (String, String)> {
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
        fn a_name_comes_back_from_a_url(name in "\\PC*") {
            prop_assert_eq!(decode(&segment(&name)), name.as_str());
            prop_assert_eq!(decode(&path(&name)), name.as_str());
            prop_assert_eq!(decode(&api_path(&name)), name.as_str());
            let query = format!("a={}&b", segment(&name));
            let read: Vec<_> = pairs(&query).collect();
            prop_assert_eq!(&read[0], &("a".to_owned(), name));
        }

        #[test]
        fn any_text_can_be_decoded(text in ".*") {
            decode(&text);
        }
    }

    #[test]
    fn ids_of_elements_are_one_word_and_differ() {
        assert_eq!(element_id("p", &["a b"]), "p-a.20b");
        assert_ne!(element_id("p", &["a-b", "c"]), element_id("p", &["a", "b-c"]));
    }

    #[test]
    fn calls_have_no_empty_parts() {
        assert_eq!(api_path("a b/c/"), "a%20b/c/");
        assert_eq!(api_path("/a//b///"), "%2Fa/%2Fb/%2F%2F");
    }

    #[test]
    fn a_path_that_browsers_shorten_is_known() {
        assert!(survives("a/b.c/...") && survives(""));
        assert!(!survives("../peering/east") && !survives("a/./b"));
    }
}
