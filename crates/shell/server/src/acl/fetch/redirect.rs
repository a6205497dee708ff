//! Resolution and validation of HTTP redirects.

use connector::redirect::is_redirect;
use http::header::LOCATION;
use url::Url;

use super::{FetchResponse, redacted_url};

/// The target of a redirect.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Redirect {
    pub(super) url: String,
    /// `true` if the scheme, host and port are unchanged. Credentials are forwarded only in that
    /// case.
    pub(super) is_same_origin: bool,
}

/// Returns the `Location` header if the response is a redirect.
pub(super) fn location(response: &FetchResponse) -> Option<&str> {
    response.headers.get(LOCATION).filter(|_| is_redirect(response.status))?.to_str().ok()
}

/// Resolves `location` against the URL that was requested.
///
/// # Errors
/// Fails if the location is not a valid HTTP or HTTPS URL, or downgrades HTTPS to HTTP.
pub(super) fn resolve(from: &str, location: &str) -> Result<Redirect, String> {
    let invalid = |_| "the redirect's Location is not a URL".to_owned();
    let from = Url::parse(from).map_err(invalid)?;
    let to = from.join(location).map_err(invalid)?;
    if !matches!((from.scheme(), to.scheme()), (_, "https") | ("http", "http")) {
        return Err(format!(
            "rejected the redirect to {}: the target is not HTTPS",
            redacted_url(to.as_str())
        ));
    }
    Ok(Redirect { is_same_origin: from.origin() == to.origin(), url: to.into() })
}
