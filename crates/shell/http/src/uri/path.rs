//! Request path normalization, validation and decoding.

use crate::uri::percent::{EscapeError, decode_path};

/// Maximum length of an escaped name in a path, in bytes. A whole URL has at most 65,534.
const MAX_NAME_BYTES: usize = 65_000;

/// An invalid request path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum PathError {
    /// A malformed percent-escape.
    #[error(transparent)]
    Escape(#[from] EscapeError),
    /// A control or other non-printable character.
    #[error("the path contains a non-printable character")]
    Unprintable,
    /// The name of a new object, which no request could then read or delete.
    #[error("the name or ID exceeds {MAX_NAME_BYTES} bytes when escaped for a URL; shorten it")]
    NameTooLong,
}

/// Returns the redirect target if `raw` has empty, `.` or `..` segments. Escaped forms such as
/// `a%2F%2Fb` and `%2E%2E` are preserved.
pub(crate) fn canonical_redirect(raw: &str) -> Option<String> {
    if !needs_normalization(raw) {
        return None;
    }
    let mut segments: Vec<&str> = Vec::new();
    for segment in raw.split('/') {
        match segment {
            "" | "." => {}
            ".." => {
                segments.pop();
            }
            other => segments.push(other),
        }
    }
    let mut path = format!("/{}", segments.join("/"));
    if raw.ends_with('/') && path.len() > 1 {
        path.push('/');
    }
    Some(path)
}

fn needs_normalization(raw: &str) -> bool {
    let inner = raw.strip_prefix('/').unwrap_or(raw);
    let inner = inner.strip_suffix('/').unwrap_or(inner);
    let mut segments = inner.as_bytes().split(|byte| *byte == b'/');
    !raw.starts_with('/')
        || raw == "//"
        || (!inner.is_empty() && segments.any(|part| matches!(part, b"" | b"." | b"..")))
}

/// Decodes and validates the path suffix after the endpoint prefix.
pub(crate) fn decode_suffix(raw: &str) -> Result<String, PathError> {
    // Fast path: printable ASCII without escapes is valid and already decoded.
    if raw.bytes().all(|byte| matches!(byte, b' '..=b'~') && byte != b'%') {
        return Ok(raw.to_owned());
    }
    let decoded = decode_path(raw)?;
    if has_unprintable(&decoded) { Err(PathError::Unprintable) } else { Ok(decoded) }
}

pub(crate) fn has_unprintable(decoded: &str) -> bool {
    !decoded.chars().all(is_printable)
}

/// Checks the name of a new object that is created by a request body, and deleted by a path. An
/// existing one must stay writable, because a write may be the only way to end what it grants.
pub(crate) fn require_addressable(name: &str) -> Result<(), PathError> {
    let escaped_len =
        |byte: u8| if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) { 1 } else { 3 };
    let fits = name.len() <= MAX_NAME_BYTES / 3
        || name.bytes().map(escaped_len).sum::<usize>() <= MAX_NAME_BYTES;
    if fits { Ok(()) } else { Err(PathError::NameTooLong) }
}

/// Returns `true` for characters allowed in a path: letters, marks, digits, punctuation, symbols
/// and the ASCII space.
fn is_printable(c: char) -> bool {
    let invisible = matches!(
        c,
        '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{2064}'
            | '\u{feff}' | '\u{e000}'..='\u{f8ff}'
    );
    c == ' ' || !(c.is_control() || c.is_whitespace() || invisible)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn redirects_empty_and_dot_segments() {
        let redirect =
            |raw: &str| canonical_redirect(raw).unwrap_or_else(|| "unchanged".to_owned());
        assert_eq!(redirect("/v1//catalog/nodes"), "/v1/catalog/nodes");
        assert_eq!(redirect("//evil.example/x"), "/evil.example/x");
        assert_eq!(redirect("/v1/catalog/../status/leader"), "/v1/status/leader");
        assert_eq!(redirect("/v1/./health/service//"), "/v1/health/service/");
        assert_eq!(redirect("/../.."), "/");
        assert_eq!(redirect("//"), "/");
        assert_eq!(redirect("/v1/kv//app/name"), "/v1/kv/app/name");
        assert_eq!(redirect("/v1/kv/a/./b/../c//"), "/v1/kv/a/c/");
        for clean in [
            "/",
            "/v1/catalog/nodes",
            "/v1/health/service/",
            "/v1/kv/%2Fa%2F%2Fb",
            "/v1/kv/%2E%2E/a",
            "/v1/kv/...",
        ] {
            assert_eq!(redirect(clean), "unchanged", "{clean}");
        }
    }

    #[test]
    fn decodes_suffix_once() {
        assert_eq!(decode_suffix("a%2Fb//c%20d").unwrap(), "a/b//c d");
        assert_eq!(decode_suffix("100%2525").unwrap(), "100%25");
        assert_eq!(decode_suffix("gr%C3%BCn").unwrap(), "grün");
    }

    #[test]
    fn rejects_non_printable_characters() {
        for bad in ["%00", "a%0Ab", "%E2%80%8B", "%C2%A0"] {
            assert_eq!(decode_suffix(bad), Err(PathError::Unprintable), "{bad}");
        }
        assert!(matches!(decode_suffix("%ff"), Err(PathError::Escape(_))));
    }

    #[test]
    fn length_of_a_name_counts_its_escapes() {
        for (text, count) in [("a", 65_000), ("ü", 10_833)] {
            assert_eq!(require_addressable(&text.repeat(count)), Ok(()));
            assert_eq!(require_addressable(&text.repeat(count + 1)), Err(PathError::NameTooLong));
        }
    }

    proptest! {
        #[test]
        fn cleaning_is_idempotent(raw in "(/|[.a%]|//|\\.\\.){0,12}") {
            if let Some(path) = canonical_redirect(&raw) {
                prop_assert!(path.starts_with('/') && !path.starts_with("//"));
                prop_assert!(canonical_redirect(&path).is_none(), "{} -> {}", raw, path);
            }
            let _ = decode_suffix(&raw);
        }
    }
}
