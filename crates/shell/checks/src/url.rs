//! Lenient URL parsing, escaping and redaction.

use base64::{Engine, engine::general_purpose::STANDARD};
use connector::redirect::escape_url;
use http::{HeaderValue, Uri};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str};

/// Characters to escape in a URL component: all but the unreserved ones (RFC 3986, 2.3).
pub const COMPONENT_ENCODE_SET: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Parses a check's URL.
///
/// # Errors
/// Fails if the URL is malformed or its scheme is not `http` or `https`.
pub(crate) fn parse(text: &str) -> Result<Uri, String> {
    if !text.is_empty() && !text.contains("://") {
        return Err(format!("the URL has no scheme; use http://{}", redact_password(text)));
    }
    let uri: Uri = escape_url(text).parse().map_err(|error| format!("{error}"))?;
    match uri.scheme_str() {
        Some("http" | "https") => Ok(uri),
        other => Err(format!("unsupported protocol scheme \"{}\"", other.unwrap_or_default())),
    }
}

fn user_info(uri: &Uri) -> Option<&str> {
    uri.authority()?.as_str().rsplit_once('@').map(|(user, _)| user)
}

/// Returns the basic authentication header for `http://user:password@host/`.
pub(crate) fn basic_credentials(uri: &Uri) -> Option<HeaderValue> {
    let user: Vec<u8> = percent_decode_str(user_info(uri)?).collect();
    let user = if user.contains(&b':') { user } else { [user, vec![b':']].concat() };
    let mut value =
        HeaderValue::from_bytes(format!("Basic {}", STANDARD.encode(user)).as_bytes()).ok()?;
    value.set_sensitive(true);
    Some(value)
}

/// Masks the URL's password for display.
pub(crate) fn redact_password(url: &str) -> String {
    let start = url.find("://").map_or(0, |scheme| scheme + 3);
    let (scheme, rest) = url.split_at(start);
    let authority = rest.split(['/', '?', '#']).next().unwrap_or_default();
    let port = authority.rsplit_once(':').map(|(_, port)| port);
    // If the text after the colon is not a port, it starts a password that contains a slash.
    let password_has_slash = !authority.starts_with('[')
        && !authority.contains('@')
        && port.is_some_and(|port| port.parse::<u16>().is_err());
    let at = if password_has_slash { rest } else { authority }.rfind('@').unwrap_or_default();
    let (user, host) = rest.split_at(at);
    match user.split_once(':') {
        Some((user, _)) => format!("{scheme}{user}:xxxxx{host}"),
        None => url.to_owned(),
    }
}

/// Redacts a secret URL to `https://host:port/…`.
pub(crate) fn redact_to_host(url: &str) -> String {
    let Ok(uri) = parse(url) else { return "…".to_owned() };
    let host = uri
        .authority()
        .map_or("", |authority| authority.as_str().rsplit('@').next().unwrap_or_default());
    format!("{}://{host}/…", uri.scheme_str().unwrap_or("http"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_unescaped_urls_and_rejects_bad_schemes() {
        let read = |text: &str| parse(text).map(|uri| uri.to_string());
        for (input, expected) in [
            ("http://a/b c?d=\"e f\"", "http://a/b%20c?d=%22e%20f%22"),
            ("https://a:1/ä", "https://a:1/%C3%A4"),
            ("http://a?x={1|2}", "http://a/?x=%7B1%7C2%7D"),
            ("http://a/%20", "http://a/%20"),
        ] {
            assert_eq!(read(input).as_deref(), Ok(expected));
        }
        assert_eq!(
            read("127.0.0.1:9/health"),
            Err("the URL has no scheme; use http://127.0.0.1:9/health".into())
        );
        assert_eq!(
            read("me:secret@a:9/health"),
            Err("the URL has no scheme; use http://me:xxxxx@a:9/health".into())
        );
        assert_eq!(read("ftp://a/"), Err("unsupported protocol scheme \"ftp\"".into()));
    }
}
