//! Redirect handling (RFC 9110 section 15.4, RFC 3986 section 5.2).
//!
//! References are resolved here because the `url` crate follows the WHATWG rules. Those normalize
//! hosts, default ports and `%2e` segments, which would change the request that a check sends.

use std::borrow::Cow;

use http::{HeaderMap, Method, StatusCode, Uri, header};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};

/// Maximum number of redirects to follow.
pub const MAX_REDIRECTS: usize = 10;

/// Characters that are invalid in a request target. Excludes `%`, so existing escapes are
/// preserved.
const TARGET_ENCODE_SET: &AsciiSet = &CONTROLS
    .add(b' ')
    .add(b'"')
    .add(b'<')
    .add(b'>')
    .add(b'\\')
    .add(b'^')
    .add(b'`')
    .add(b'{')
    .add(b'|')
    .add(b'}');

/// Percent-encodes characters that are invalid in a request target, as browsers do. The host is
/// unchanged.
pub fn escape_url(url: &str) -> Cow<'_, str> {
    let start = url.find("://").map_or(0, |scheme| scheme + 3);
    let rest = url.get(start..).unwrap_or_default();
    let path = start + rest.find(['/', '?', '#']).unwrap_or(rest.len());
    let (host, path) = url.split_at(path);
    match utf8_percent_encode(path, TARGET_ENCODE_SET).into() {
        Cow::Borrowed(same) if same == path => Cow::Borrowed(url),
        path => Cow::Owned(format!("{host}{path}")),
    }
}

pub fn is_redirect(status: StatusCode) -> bool {
    matches!(status.as_u16(), 301 | 302 | 303 | 307 | 308)
}

/// Returns the method to use after a redirect, and whether to resend the body.
pub fn next_method(status: StatusCode, method: &Method) -> (Method, bool) {
    match status.as_u16() {
        307 | 308 => (method.clone(), true),
        _ if method == Method::HEAD => (Method::HEAD, false),
        _ => (Method::GET, false),
    }
}

/// Removes credential headers unless the redirect targets the same host (any port or scheme) or a
/// subdomain, as Consul does.
pub fn drop_credentials(headers: &mut HeaderMap, from: &Uri, to: &Uri) {
    if from.authority() != to.authority() || from.scheme() != to.scheme() {
        headers.remove(header::HOST);
    }
    let [from, to] = [from, to].map(|uri| uri.host().unwrap_or_default().to_ascii_lowercase());
    let is_same_domain =
        to.strip_suffix(&from).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'));
    if !is_same_domain {
        for name in [header::AUTHORIZATION, header::COOKIE, header::WWW_AUTHENTICATE] {
            headers.remove(name);
        }
    }
}

/// Resolves `location` against `base`. Returns `None` if it is invalid.
pub fn resolve(base: &Uri, location: &str) -> Option<Uri> {
    let location = escape_url(location.split('#').next().unwrap_or_default());
    let location = &*location;
    if let Some(rest) = location.strip_prefix("//") {
        return format!("{}://{rest}", base.scheme_str()?).parse().ok();
    }
    if let Ok(absolute) = location.parse::<Uri>()
        && absolute.scheme().is_some()
    {
        return Some(absolute);
    }
    let (path, query) = match location.split_once('?') {
        Some((path, query)) => (path, format!("?{query}")),
        None => (location, String::new()),
    };
    let path = match path {
        "" => base.path().to_owned(),
        absolute if absolute.starts_with('/') => remove_dot_segments(absolute),
        relative => {
            let directory = base.path().rsplit_once('/').map_or("", |(directory, _)| directory);
            remove_dot_segments(&format!("{directory}/{relative}"))
        }
    };
    let mut parts = base.clone().into_parts();
    parts.path_and_query = Some(format!("{path}{query}").parse().ok()?);
    Uri::from_parts(parts).ok()
}

/// Interprets `.` and `..` in an absolute path.
fn remove_dot_segments(path: &str) -> String {
    let mut segments: Vec<&str> = Vec::new();
    for segment in path.split('/').skip(1) {
        match segment {
            "." => {}
            ".." => {
                segments.pop();
            }
            other => segments.push(other),
        }
    }
    let directory = path.ends_with("/.") || path.ends_with("/..");
    format!("/{}{}", segments.join("/"), if directory && !segments.is_empty() { "/" } else { "" })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn resolves_relative_locations() {
        let base: Uri = "http://a.example:81/one/two?q=1".parse().unwrap();
        for (location, expected) in [
            ("https://b.example/x", "https://b.example/x"),
            ("//b.example/x", "http://b.example/x"),
            ("/three", "http://a.example:81/three"),
            ("three?y=2#z", "http://a.example:81/one/three?y=2"),
            ("../three", "http://a.example:81/three"),
            ("../../../three", "http://a.example:81/three"),
            ("./", "http://a.example:81/one/"),
            ("..", "http://a.example:81/"),
            ("/a b?c=\"d\"", "http://a.example:81/a%20b?c=%22d%22"),
            ("http://b.example/a b", "http://b.example/a%20b"),
            ("?y=2", "http://a.example:81/one/two?y=2"),
        ] {
            assert_eq!(resolve(&base, location).unwrap().to_string(), expected, "{location}");
        }
    }

    #[test]
    fn selects_method_by_redirect_status() {
        let next = |status: u16, method: Method| {
            next_method(StatusCode::from_u16(status).unwrap(), &method)
        };
        assert_eq!(next(302, Method::POST), (Method::GET, false));
        assert_eq!(next(303, Method::HEAD), (Method::HEAD, false));
        assert_eq!(next(307, Method::POST), (Method::POST, true));
    }

    #[test]
    fn drops_credentials_on_cross_host_redirect() {
        let headers = HeaderMap::from_iter([(header::AUTHORIZATION, "x".parse().unwrap())]);
        let keeps_credentials = |to: &str| {
            let mut headers = headers.clone();
            drop_credentials(&mut headers, &Uri::from_static("http://a/"), &to.parse().unwrap());
            !headers.is_empty()
        };
        assert!(
            keeps_credentials("http://a/b")
                && keeps_credentials("https://a:81/")
                && keeps_credentials("http://x.A/")
        );
        assert!(
            !keeps_credentials("http://b/")
                && !keeps_credentials("http://ba/")
                && !keeps_credentials("http://a.b/")
        );
    }

    proptest! {
        #[test]
        fn arbitrary_location_never_panics(location in ".{0,40}", path in "[/.a]{0,12}") {
            let base = Uri::from_static("http://a.example/one/two");
            let _ = resolve(&base, &location);
            let _ = resolve(&base, &path);
        }
    }
}
