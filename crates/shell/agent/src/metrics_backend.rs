//! The UI metrics proxy. `ui_config.metrics_proxy` sets the backend and the allowed paths; requests
//! cannot reach any other destination.

use std::time::Duration;

use bytes::Bytes;
use checks::{COMPONENT_ENCODE_SET, OutboundRequest};
use config::MetricsProxy;
use http::{
    HeaderMap, HeaderName, HeaderValue, Method, Response, Uri, header,
    uri::{Parts, PathAndQuery},
};
use hyper::body::Incoming;
use percent_encoding::{AsciiSet, utf8_percent_encode};
use tokio::time::timeout;

/// Timeout for the backend's response headers.
const BACKEND_TIMEOUT: Duration = Duration::from_secs(60);

/// Hop-by-hop and credential headers, which are not forwarded.
const STRIPPED_HEADERS: [HeaderName; 11] = [
    header::AUTHORIZATION,
    header::CONNECTION,
    header::CONTENT_LENGTH,
    header::COOKIE,
    header::HOST,
    header::PROXY_AUTHORIZATION,
    header::TE,
    header::TRAILER,
    header::TRANSFER_ENCODING,
    header::UPGRADE,
    HeaderName::from_static("x-consul-token"),
];

/// Error proxying a metrics request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MetricsProxyError {
    /// No backend is configured.
    #[error("Metrics proxy is not enabled")]
    Disabled,
    /// The path contains an empty, `.` or `..` segment.
    #[error("Invalid path.")]
    InvalidPath,
    /// The path is not in the allowlist.
    #[error("the path {0:?} is not in ui_config.metrics_proxy.path_allowlist")]
    Forbidden(String),
    /// The backend is unreachable or misconfigured.
    #[error("metrics backend request failed: {0}")]
    Failed(String),
}

/// Forwards a GET for `path`, relative to the backend's base URL. `headers` come from the client's
/// request.
pub async fn forward<'q>(
    proxy: &MetricsProxy,
    path: &str,
    query: impl Iterator<Item = (&'q str, &'q str)>,
    headers: &HeaderMap,
) -> Result<Response<Incoming>, MetricsProxyError> {
    let base = proxy.base_url.as_ref().ok_or(MetricsProxyError::Disabled)?;
    let base = OutboundRequest::parse_url(base.expose()).map_err(MetricsProxyError::Failed)?;
    let uri = backend_url(&base, path, query, &proxy.path_allowlist)?;
    let mut headers = forwardable_headers(headers);
    for (name, value) in proxy.add_headers.expose() {
        let name = HeaderName::from_bytes(name.as_bytes());
        let (Ok(name), Ok(value)) = (name, HeaderValue::from_bytes(value.as_bytes())) else {
            let text =
                "ui_config.metrics_proxy.add_headers contains an invalid header name or value";
            return Err(MetricsProxyError::Failed(text.to_owned()));
        };
        headers.insert(name, value);
    }
    let request = OutboundRequest { method: Method::GET, uri, headers, body: Bytes::new() };
    match timeout(BACKEND_TIMEOUT, request.send()).await {
        Ok(response) => response.map_err(MetricsProxyError::Failed),
        Err(_) => Err(MetricsProxyError::Failed(format!("timed out after {BACKEND_TIMEOUT:?}"))),
    }
}

/// Returns the headers that may be forwarded.
pub fn forwardable_headers(headers: &HeaderMap) -> HeaderMap {
    let mut headers = headers.clone();
    for name in STRIPPED_HEADERS {
        headers.remove(name);
    }
    headers
}

/// Characters to percent-encode in a path (RFC 3986, 3.3).
const PATH_ENCODE_SET: &AsciiSet = &COMPONENT_ENCODE_SET
    .remove(b'/')
    .remove(b':')
    .remove(b'@')
    .remove(b'!')
    .remove(b'$')
    .remove(b'&')
    .remove(b'\'')
    .remove(b'(')
    .remove(b')')
    .remove(b'*')
    .remove(b'+')
    .remove(b',')
    .remove(b';')
    .remove(b'=');

/// Builds a URL under `base`. Only the path and the query string come from the request.
fn backend_url<'q>(
    base: &Uri,
    path: &str,
    query: impl Iterator<Item = (&'q str, &'q str)>,
    allowed: &[String],
) -> Result<Uri, MetricsProxyError> {
    let inner = path.strip_suffix('/').unwrap_or(path);
    if !inner.is_empty() && inner.split('/').any(|part| matches!(part, "" | "." | "..")) {
        return Err(MetricsProxyError::InvalidPath);
    }
    let path = format!("{}/{path}", base.path().trim_end_matches('/'));
    if !allowed.is_empty() && !allowed.contains(&path) {
        return Err(MetricsProxyError::Forbidden(path));
    }
    let mut path_and_query = utf8_percent_encode(&path, PATH_ENCODE_SET).to_string();
    for (position, (name, value)) in query.enumerate() {
        path_and_query.push(if position == 0 { '?' } else { '&' });
        path_and_query.extend(utf8_percent_encode(name, COMPONENT_ENCODE_SET));
        path_and_query.push('=');
        path_and_query.extend(utf8_percent_encode(value, COMPONENT_ENCODE_SET));
    }
    let mut parts: Parts = base.clone().into_parts();
    parts.path_and_query =
        Some(PathAndQuery::try_from(path_and_query).map_err(|_| MetricsProxyError::InvalidPath)?);
    Uri::from_parts(parts).map_err(|_| MetricsProxyError::InvalidPath)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resolve(
        base: &'static str,
        path: &str,
        allowed: &[&str],
    ) -> Result<String, MetricsProxyError> {
        let allowed: Vec<String> = allowed.iter().map(ToString::to_string).collect();
        let query = [("query", "up{a=\"b c\"}"), ("time", "1&2")].into_iter();
        backend_url(&Uri::from_static(base), path, query, &allowed).map(|uri| uri.to_string())
    }

    #[test]
    fn requests_stay_under_base_url() {
        let query = "?query=up%7Ba%3D%22b%20c%22%7D&time=1%262";
        for (base, path, expected) in [
            ("http://prom:9090", "api/v1/query", "http://prom:9090/api/v1/query"),
            ("http://prom:9090/below/", "a b", "http://prom:9090/below/a%20b"),
            ("http://prom:9090", "@evil.example/?x", "http://prom:9090/@evil.example/%3Fx"),
            ("http://prom:9090", "", "http://prom:9090/"),
        ] {
            assert_eq!(resolve(base, path, &[]), Ok(format!("{expected}{query}")));
        }
        for path in ["../admin", "a/../../b", "a//b", "./a", ".."] {
            assert_eq!(
                resolve("http://prom/below", path, &[]),
                Err(MetricsProxyError::InvalidPath),
                "{path}"
            );
        }
    }

    #[test]
    fn allowlist_requires_exact_match() {
        let allowed = ["/api/v1/query"];
        assert!(resolve("http://prom", "api/v1/query", &allowed).is_ok());
        for path in ["api/v1/query/", "api/v1", "admin"] {
            let refused = resolve("http://prom", path, &allowed);
            assert_eq!(refused, Err(MetricsProxyError::Forbidden(format!("/{path}"))));
        }
    }

    #[test]
    fn strips_credential_headers() {
        let mut headers = HeaderMap::new();
        for name in ["authorization", "x-consul-token", "cookie", "accept", "connection"] {
            headers.insert(name, HeaderValue::from_static("x"));
        }
        let forwarded = forwardable_headers(&headers);
        assert_eq!(forwarded.keys().map(HeaderName::as_str).collect::<Vec<_>>(), ["accept"]);
    }
}
