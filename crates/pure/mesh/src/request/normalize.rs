//! Request normalization, which keeps other spellings of a path from bypassing an intention.

use std::borrow::Cow;

use http::{HeaderName, request::Parts};
use model::config_entry::RequestNormalization;

use super::{
    head::{Rejection, is_grpc, with_query},
    mask::unmask,
};

/// Regular expression with which Envoy matches the same paths as `has_dot_segment`.
pub const DOT_SEGMENT_PATTERN: &str = r".*/\.\.?;.*";

/// The compiled `RequestNormalization` of the `mesh` config entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Normalizer {
    resolves_path: bool,
    merges_slashes: bool,
    escaped_slashes: EscapedSlashes,
    underscores: Underscores,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum EscapedSlashes {
    Keep,
    Reject,
    Redirect,
    Unescape,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Underscores {
    Allow,
    Reject,
    Drop,
}

impl Normalizer {
    pub fn new(settings: &RequestNormalization) -> Self {
        Self {
            resolves_path: !settings.insecure_disable_path_normalization,
            merges_slashes: settings.merge_slashes,
            escaped_slashes: match &*settings.path_with_escaped_slashes_action {
                "REJECT_REQUEST" => EscapedSlashes::Reject,
                "UNESCAPE_AND_REDIRECT" => EscapedSlashes::Redirect,
                "UNESCAPE_AND_FORWARD" => EscapedSlashes::Unescape,
                _ => EscapedSlashes::Keep,
            },
            underscores: match &*settings.headers_with_underscores_action {
                "REJECT_REQUEST" => Underscores::Reject,
                "DROP_HEADER" => Underscores::Drop,
                _ => Underscores::Allow,
            },
        }
    }

    /// Normalizes a request's header names and path. The query stays as it is.
    ///
    /// # Errors
    /// Fails if the settings reject or redirect the request, or if its path is invalid.
    pub fn apply(&self, head: &mut Parts) -> Result<(), Rejection> {
        self.apply_to_headers(head)?;
        let mut path = unmask(head.uri.path());
        let mut redirects = false;
        if self.escaped_slashes != EscapedSlashes::Keep
            && let Some(unescaped) = unescape_slashes(&path)
        {
            redirects = self.escaped_slashes == EscapedSlashes::Redirect;
            // A gRPC client follows no redirect.
            if self.escaped_slashes == EscapedSlashes::Reject || redirects && is_grpc(&head.headers)
            {
                return Err(Rejection::BadRequest("the path contains escaped slashes"));
            }
            path = Cow::Owned(unescaped);
        }
        if self.resolves_path && !is_resolved(&path) {
            path = Cow::Owned(resolve(&path)?);
        }
        while self.merges_slashes && path.contains("//") {
            path = Cow::Owned(path.replace("//", "/"));
        }
        let Cow::Owned(path) = path else { return Ok(()) };
        let target = with_query(path, head.uri.query())?;
        if redirects {
            return Err(Rejection::Redirect(target));
        }
        head.uri = target.into();
        Ok(())
    }

    fn apply_to_headers(self, head: &mut Parts) -> Result<(), Rejection> {
        if self.underscores == Underscores::Allow {
            return Ok(());
        }
        let names: Vec<HeaderName> =
            head.headers.keys().filter(|name| name.as_str().contains('_')).cloned().collect();
        if self.underscores == Underscores::Reject && !names.is_empty() {
            return Err(Rejection::BadRequest("a header name contains an underscore"));
        }
        for name in names {
            head.headers.remove(name);
        }
        Ok(())
    }
}

/// Returns `true` if a segment is `.` or `..` with parameters. Envoy leaves one that was spelled
/// as `%2e%2e;x` or `\..;x`, and a servlet container would resolve it after authorization.
pub(super) fn has_dot_segment(path: &str) -> bool {
    path.contains(';') && (path.contains("/.;") || path.contains("/..;"))
}

/// Decodes escaped slashes and backslashes. Returns `None` if there are none.
fn unescape_slashes(path: &str) -> Option<String> {
    const ESCAPES: [(&str, &str); 4] = [("%2F", "/"), ("%2f", "/"), ("%5C", "\\"), ("%5c", "\\")];
    ESCAPES.iter().any(|(escape, _)| path.contains(escape)).then(|| {
        ESCAPES.iter().fold(path.to_owned(), |path, (escape, slash)| path.replace(escape, slash))
    })
}

/// Returns `true` if [`resolve`] certainly leaves the path unchanged.
fn is_resolved(path: &str) -> bool {
    !path.contains("/.") && path.bytes().all(|byte| !b"%\\".contains(&byte) && !needs_escape(byte))
}

const fn needs_escape(byte: u8) -> bool {
    !byte.is_ascii_graphic() || matches!(byte, b'"' | b'<' | b'>' | b'^' | b'`' | b'{'..=b'}')
}

/// Resolves dot segments, treats backslashes as slashes, and spells each character in one way.
fn resolve(path: &str) -> Result<String, Rejection> {
    let mut resolved = String::with_capacity(path.len());
    // Like Envoy, recognizes a dot segment's parameters before it decodes anything.
    let segments = path.split('/').map(|segment| match segment.split_once(';') {
        Some((dots @ ("." | ".."), _)) => dots,
        _ => segment,
    });
    let mut segments = segments.flat_map(|segment| segment.split('\\')).skip(1).peekable();
    while let Some(segment) = segments.next() {
        let start = resolved.len();
        resolved.push('/');
        push_segment(&mut resolved, segment.as_bytes())?;
        let end = match resolved.get(start..) {
            Some("/.") => start,
            Some("/..") => resolved.get(..start).and_then(|parent| parent.rfind('/')).unwrap_or(0),
            _ => continue,
        };
        resolved.truncate(end);
        if segments.peek().is_none() {
            resolved.push('/');
        }
    }
    Ok(resolved)
}

fn push_segment(output: &mut String, mut segment: &[u8]) -> Result<(), Rejection> {
    let is_unreserved = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte);
    while let [byte, rest @ ..] = segment {
        match leading_escape(segment) {
            Some((0, _)) => return Err(Rejection::BadRequest("the path contains %00")),
            Some((decoded, after)) if is_unreserved(decoded) => {
                output.push(decoded.into());
                segment = after;
            }
            _ if needs_escape(*byte) => {
                output.push_str(percent_encoding::percent_encode_byte(*byte));
                segment = rest;
            }
            // A stray percent sign must not form a new escape with the characters decoded after it.
            None if *byte == b'%' && forms_escape(rest) => {
                output.push_str("%25");
                segment = rest;
            }
            _ => {
                output.push(char::from(*byte));
                segment = rest;
            }
        }
    }
    Ok(())
}

/// Decodes the escape at the start of `text`, and returns the remaining text with it.
fn leading_escape(text: &[u8]) -> Option<(u8, &[u8])> {
    let [b'%', high, low, rest @ ..] = text else { return None };
    let digit = |byte: &u8| char::from(*byte).to_digit(16);
    Some((u8::try_from(digit(high)? * 16 + digit(low)?).ok()?, rest))
}

/// Returns `true` if `text` starts with two hexadecimal digits once it is decoded.
fn forms_escape(text: &[u8]) -> bool {
    fn after_digit(text: &[u8]) -> Option<&[u8]> {
        let plain = || text.split_first().map(|(byte, rest)| (*byte, rest));
        let (byte, rest) = leading_escape(text).or_else(plain)?;
        byte.is_ascii_hexdigit().then_some(rest)
    }
    after_digit(text).and_then(after_digit).is_some()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use syntax::pattern::Pattern;

    use super::{super::head::request, *};

    fn normalized(settings: &RequestNormalization, path: &str) -> Result<String, Rejection> {
        let mut head = request(&format!("GET {path}"), &[]);
        Normalizer::new(settings).apply(&mut head).map(|()| head.uri.to_string())
    }

    fn with_escaped_slashes(action: &str) -> RequestNormalization {
        RequestNormalization {
            path_with_escaped_slashes_action: action.into(),
            ..Default::default()
        }
    }

    #[test]
    fn normalizes_paths_as_envoy_does() {
        for (path, expected) in [
            ("/a/../b?c=/../%61", "/b?c=/../%61"),
            ("/a/./b/.", "/a/b/"),
            ("/../..", "/"),
            ("/a/..;x/b/.;y/c;z", "/b/c;z"),
            ("/a/%2e%2e;x/b\\..;y", "/a/..;x/b/..;y"),
            ("/a/..;x\\b/c", "/c"),
            ("/a//../b", "/a/b"),
            ("/a/%2e%2E/b", "/b"),
            ("/a\\..\\b", "/b"),
            ("/%61%7e%2Fb%2f%25%20", "/a~%2Fb%2f%25%20"),
            ("//a/.../.b", "//a/.../.b"),
            ("/%%32%65", "/%252e"),
            ("/100%", "/100%"),
            ("/é{", "/%C3%A9%7B"),
        ] {
            assert_eq!(normalized(&Default::default(), path).as_deref(), Ok(expected), "{path}");
        }
        assert!(normalized(&Default::default(), "/a%00").is_err());
    }

    #[test]
    fn follows_mesh_entry() {
        let merging = RequestNormalization { merge_slashes: true, ..Default::default() };
        assert_eq!(normalized(&merging, "///a//b//?c//").unwrap(), "/a/b/?c//");
        let disabled = RequestNormalization {
            insecure_disable_path_normalization: true,
            ..Default::default()
        };
        assert_eq!(normalized(&disabled, "/a/../%62").unwrap(), "/a/../%62");
        let escaped = |action| normalized(&with_escaped_slashes(action), "/a%2f..%5Cb?%2f");
        assert_eq!(escaped("UNESCAPE_AND_FORWARD").unwrap(), "/b?%2f");
        assert_eq!(
            escaped("UNESCAPE_AND_REDIRECT"),
            Err(Rejection::Redirect("/b?%2f".parse().unwrap()))
        );
        assert!(matches!(escaped("REJECT_REQUEST"), Err(Rejection::BadRequest(_))));
        assert_eq!(normalized(&with_escaped_slashes("REJECT_REQUEST"), "/?%2f").unwrap(), "/?%2f");
    }

    #[test]
    fn drops_or_rejects_headers_with_underscores() {
        let apply = |action: &str| {
            let settings = RequestNormalization {
                headers_with_underscores_action: action.into(),
                ..Default::default()
            };
            let mut head = request("GET /", &["x_role: admin"]);
            Normalizer::new(&settings)
                .apply(&mut head)
                .map(|()| head.headers.contains_key("x_role"))
        };
        assert_eq!((apply(""), apply("DROP_HEADER")), (Ok(true), Ok(false)));
        assert!(apply("REJECT_REQUEST").is_err());
    }

    proptest! {
        #[test]
        fn result_is_stable_and_has_no_dot_segment(
            path in r"/(/|\\|\.|%|2|e|%2e|%2E|%32|%65|%2f|%25|a|é|;){0,12}",
            merge_slashes: bool,
        ) {
            let settings = RequestNormalization { merge_slashes, ..Default::default() };
            let once = normalized(&settings, &path).unwrap();
            static PATTERN: std::sync::LazyLock<Pattern> =
                std::sync::LazyLock::new(|| Pattern::new(DOT_SEGMENT_PATTERN).unwrap());
            prop_assert_eq!(PATTERN.is_match(&once), has_dot_segment(&once));
            prop_assert!(has_dot_segment(&once) || normalized(&settings, &once).unwrap() == once);
            let decoded = once.to_lowercase().replace("%2e", ".");
            prop_assert!(decoded.split(['/', '\\']).all(|segment| !matches!(segment, "." | "..")));
        }
    }
}
