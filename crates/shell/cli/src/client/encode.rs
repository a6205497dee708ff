//! Percent-encoding of paths and query strings, compatible with Go's `net/url`.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

/// Characters to percent-encode in a URL component: everything but the unreserved set (RFC 3986,
/// section 2.3).
const COMPONENT_ESCAPES: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
const PATH_ESCAPES: &AsciiSet = &COMPONENT_ESCAPES
    .remove(b'$')
    .remove(b'&')
    .remove(b'+')
    .remove(b',')
    .remove(b'/')
    .remove(b':')
    .remove(b';')
    .remove(b'=')
    .remove(b'@');
const QUERY_ESCAPES: &AsciiSet = &COMPONENT_ESCAPES.remove(b' ');

/// Percent-encodes a URL path, keeping `/` and the other characters that paths allow. Empty, `.`
/// and `..` segments are escaped, because servers would otherwise normalize them away and change
/// the key or name in the path.
pub(super) fn path(text: &str) -> String {
    let encoded = utf8_percent_encode(text, PATH_ESCAPES).to_string();
    let (root, rest) = encoded.split_at(usize::from(encoded.starts_with('/')));
    let segments = rest.split_inclusive('/').map(|part| match part {
        "/" => "%2F",
        "." => "%2E",
        "./" => "%2E/",
        ".." => "%2E%2E",
        "../" => "%2E%2E/",
        part => part,
    });
    segments.fold(root.to_owned(), |path, part| path + part)
}

/// Encodes a query parameter name or value; a space becomes `+`.
pub(crate) fn query(text: &str) -> String {
    utf8_percent_encode(text, QUERY_ESCAPES).to_string().replace(' ', "+")
}

#[cfg(test)]
mod tests {
    use super::{path, query};

    #[test]
    fn paths_keep_slashes_and_encode_the_rest() {
        assert_eq!(path("/v1/kv/a b/c%?#é"), "/v1/kv/a%20b/c%25%3F%23%C3%A9");
        assert_eq!(path("a:b@c=d&e"), "a:b@c=d&e");
        assert_eq!(path("/v1/kv//a//b/../.c/./"), "/v1/kv/%2Fa/%2Fb/%2E%2E/.c/%2E/");
        assert_eq!(path("/v1/kv/"), "/v1/kv/");
    }

    #[test]
    fn query_values_use_plus_for_space() {
        assert_eq!(query("Meta.a == \"b c\""), "Meta.a+%3D%3D+%22b+c%22");
        assert_eq!(query("a+b/c"), "a%2Bb%2Fc");
    }
}
