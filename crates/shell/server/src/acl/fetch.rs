//! HTTP client for identity providers, Kubernetes and AWS. It limits response size, uses the
//! forward proxy configured in the environment, follows redirects for GET requests, and optionally
//! retries.

mod redirect;
mod retry;

use std::time::Duration;

use bytes::Bytes;
use connector::{
    client::{FetchError, FetchPolicy, fetch},
    proxy,
    redirect::MAX_REDIRECTS,
};
use http::{
    HeaderMap, HeaderName, HeaderValue, Method, Request, StatusCode, Uri,
    header::{CONTENT_TYPE, HOST, USER_AGENT},
};
use http_body_util::Full;
use hyper_util::client::proxy::matcher::Intercept;
use raft::rt;

pub(crate) use self::retry::RetryPolicy;

/// Timeout of one attempt, including redirects.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
/// Maximum size of a response body, in bytes.
const MAX_RESPONSE_BYTES: usize = 1 << 20;

const USER_AGENT_VALUE: &str = concat!("proconsul/", env!("CARGO_PKG_VERSION"));

/// Connection-level headers, which are never copied from a client's signed request.
const CONNECTION_HEADERS: [&str; 9] = [
    "host",
    "content-length",
    "connection",
    "transfer-encoding",
    "proxy-authorization",
    "proxy-connection",
    "expect",
    "te",
    "upgrade",
];

/// A function that selects the proxy for a URL, or returns `None` to connect directly.
type ProxySelector<'p> = &'p (dyn Fn(&Uri) -> Option<Intercept> + Sync);

/// An outgoing HTTP request. It does not implement `Debug`, because its headers and body contain
/// credentials.
pub(crate) struct FetchRequest<'f> {
    pub(crate) method: Method,
    pub(crate) url: &'f str,
    /// Trusted CA certificates in PEM; the system roots if empty.
    pub(crate) ca: &'f str,
    pub(crate) headers: Vec<(String, String)>,
    pub(crate) body: String,
}

/// An HTTP response whose body has been read in full.
pub(crate) struct FetchResponse {
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
}

impl FetchResponse {
    /// Returns `true` if `Content-Type` is this media type, ignoring parameters.
    pub(crate) fn has_content_type(&self, media_type: &str) -> bool {
        let value = self.headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
        let found = value.and_then(|value| value.split(';').next());
        found.is_some_and(|found| found.trim().eq_ignore_ascii_case(media_type))
    }
}

/// Formats a URL for errors and logs, without user, password and query, which may hold secrets.
pub(crate) fn redacted_url(url: &str) -> String {
    let url = url.split(['?', '#']).next().unwrap_or_default();
    let Some((scheme, rest)) = url.split_once("://") else { return model::escaped(url) };
    let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    let host = authority.rsplit_once('@').map_or(authority, |(_, host)| host);
    model::escaped(&format!("{scheme}://{host}{path}"))
}

impl<'f> FetchRequest<'f> {
    pub(crate) fn get(url: &'f str, ca: &'f str) -> Self {
        Self { method: Method::GET, url, ca, headers: Vec::new(), body: String::new() }
    }

    /// Sends the request, retrying according to `retry`. Any response is `Ok`, whatever its HTTP
    /// status.
    ///
    /// # Errors
    /// Returns the reason why the last attempt received no response.
    pub(crate) async fn send(&self, retry: RetryPolicy) -> Result<FetchResponse, String> {
        let (start, mut retries) = (rt::now(), 0);
        loop {
            let attempt = Box::pin(self.send_with_redirects(&proxy_from_environment));
            let outcome = rt::timeout_at(rt::now() + REQUEST_TIMEOUT, attempt).await;
            let timed_out = |_| Err(format!("timed out after {} s", REQUEST_TIMEOUT.as_secs()));
            let outcome = outcome.unwrap_or_else(timed_out);
            let Some(delay) = retry.delay(retries, rt::now() - start, outcome.as_ref().ok()) else {
                return outcome;
            };
            rt::sleep(delay).await;
            retries += 1;
        }
    }

    /// Sends the request without retrying. Only GET follows redirects, so that signed requests and
    /// tokens in a body are never sent to another URL.
    async fn send_with_redirects(
        &self,
        proxy_for: ProxySelector<'_>,
    ) -> Result<FetchResponse, String> {
        let (mut url, mut headers) = (self.url.to_owned(), self.headers.clone());
        for _ in 0..=MAX_REDIRECTS {
            let response = self.send_once(&url, &headers, proxy_for).await?;
            let location = redirect::location(&response).filter(|_| self.method == Method::GET);
            let Some(location) = location else { return Ok(response) };
            let next = redirect::resolve(&url, location)?;
            if !next.is_same_origin {
                headers.retain(|(name, _)| name.eq_ignore_ascii_case("accept"));
            }
            url = next.url;
        }
        Err(format!("stopped after {MAX_REDIRECTS} redirects"))
    }

    async fn send_once(
        &self,
        url: &str,
        headers: &[(String, String)],
        proxy_for: ProxySelector<'_>,
    ) -> Result<FetchResponse, String> {
        let uri: Uri = url.parse().map_err(|_| "invalid URL".to_owned())?;
        let proxy = proxy_for(&uri);
        if proxy.as_ref().is_some_and(|proxy| proxy.uri().scheme_str() != Some("http")) {
            return Err("HTTP_PROXY and HTTPS_PROXY must name an http:// proxy".to_owned());
        }
        let system_roots = connector::system_roots;
        let tls =
            || pki::https_client_config(self.ca, system_roots).map_err(|error| error.to_string());
        let policy =
            FetchPolicy { proxy, tls: &tls, server_name: None, max_body_bytes: MAX_RESPONSE_BYTES };
        let response = fetch(self.build_request(uri, headers)?, policy).await;
        let response = response.map_err(|error| match error {
            FetchError::ProxyUnreachable { address, cause } => format!("proxy {address}: {cause}"),
            FetchError::Body(cause) => format!("failed to read the response body: {cause}"),
            FetchError::Other(text) => text,
        })?;
        let (head, body) = response.into_parts();
        Ok(FetchResponse { status: head.status, headers: head.headers, body })
    }

    fn build_request(
        &self,
        uri: Uri,
        headers: &[(String, String)],
    ) -> Result<Request<Full<Bytes>>, String> {
        let mut request = Request::builder().method(&self.method).uri(uri);
        let find_header = |header_name: &str| {
            headers.iter().find(|(name, _)| name.eq_ignore_ascii_case(header_name))
        };
        // Prefer an explicit `Host` header, because a signed request's signature covers it.
        if let Some((_, host)) = find_header("host") {
            request = request.header(HOST, host.as_bytes());
        }
        if find_header("user-agent").is_none() {
            request = request.header(USER_AGENT, USER_AGENT_VALUE);
        }
        for (name, value) in headers {
            if !CONNECTION_HEADERS.iter().any(|reserved| name.eq_ignore_ascii_case(reserved)) {
                let invalid = |_| format!("invalid value for header {name}");
                let header: HeaderName = name.parse().map_err(|_| "invalid header name")?;
                request = request
                    .header(header, HeaderValue::from_bytes(value.as_bytes()).map_err(invalid)?);
            }
        }
        request.body(Full::from(self.body.clone())).map_err(|error| error.to_string())
    }
}

fn proxy_from_environment(uri: &Uri) -> Option<Intercept> {
    proxy::for_target(uri, proxy::from_env())
}

#[cfg(test)]
mod tests;
