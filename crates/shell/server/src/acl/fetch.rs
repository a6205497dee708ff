//! HTTP client for identity providers, Kubernetes and AWS. It limits response size, uses the
//! forward proxy configured in the environment, follows redirects for GET requests, and optionally
//! retries.

mod proxy;
mod redirect;
mod retry;

use std::time::Duration;

use bytes::Bytes;
use http::{
    HeaderMap, HeaderName, HeaderValue, Method, Request, StatusCode, Uri,
    header::{CONTENT_TYPE, HOST, PROXY_AUTHORIZATION, USER_AGENT},
};
use http_body_util::{BodyExt, Full, Limited};
use hyper::{
    client::conn::http1,
    rt::{Read, Write},
};
use hyper_util::{client::proxy::matcher::Intercept, rt::TokioIo};
use raft::rt;
use tokio_rustls::{TlsConnector, rustls::pki_types::ServerName};

use self::proxy::ProxySelector;

pub(crate) use self::retry::RetryPolicy;

/// Timeout of one attempt, including redirects.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
/// Maximum size of a response body, in bytes.
const MAX_RESPONSE_BYTES: usize = 1 << 20;
/// Maximum number of redirects that one request follows.
const MAX_REDIRECTS: usize = 10;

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
            let attempt = Box::pin(self.send_with_redirects(&proxy::from_environment));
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
        let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
        let is_tls = match uri.scheme_str() {
            Some("https") => true,
            Some("http") => false,
            _ => return Err("the URL must start with http:// or https://".to_owned()),
        };
        let port = uri.port_u16().unwrap_or(if is_tls { 443 } else { 80 });
        let proxy = proxy_for(&uri);
        let request = self.build_request(&uri, headers, proxy.as_ref().filter(|_| !is_tls))?;
        let stream = match &proxy {
            None => connector::connect((host, port)).await.map_err(|error| error.to_string())?,
            Some(proxy) if is_tls => proxy::tunnel(proxy, &uri).await?,
            Some(proxy) => proxy::connect(proxy).await?,
        };
        if !is_tls {
            return round_trip(TokioIo::new(stream), request).await;
        }
        let system_roots = || rustls_native_certs::load_native_certs().certs;
        let config =
            pki::https_client_config(self.ca, system_roots).map_err(|error| error.to_string())?;
        let name = ServerName::try_from(host.to_owned()).map_err(|error| error.to_string())?;
        let stream = TlsConnector::from(config).connect(name, stream).await;
        round_trip(TokioIo::new(stream.map_err(|error| error.to_string())?), request).await
    }

    /// Builds the HTTP request. `proxy` is set if the request is sent to a forward proxy rather
    /// than through a tunnel.
    fn build_request(
        &self,
        uri: &Uri,
        headers: &[(String, String)],
        proxy: Option<&Intercept>,
    ) -> Result<Request<Full<Bytes>>, String> {
        let path = uri.path_and_query().map_or("/", |path| path.as_str());
        let host = uri.authority().map_or("", |authority| authority.as_str());
        let host = host.rsplit_once('@').map_or(host, |(_, host)| host);
        let target = if proxy.is_some() { format!("http://{host}{path}") } else { path.to_owned() };
        let find_header = |header_name: &str| {
            headers.iter().find(|(name, _)| name.eq_ignore_ascii_case(header_name))
        };
        // Prefer an explicit `Host` header, because a signed request's signature covers it.
        let host = find_header("host").map_or(host, |(_, host)| host);
        let mut request = Request::builder().method(&self.method).uri(target).header(HOST, host);
        if find_header("user-agent").is_none() {
            request = request.header(USER_AGENT, USER_AGENT_VALUE);
        }
        if let Some(credentials) = proxy.and_then(Intercept::basic_auth) {
            request = request.header(PROXY_AUTHORIZATION, credentials);
        }
        for (name, value) in headers {
            if !CONNECTION_HEADERS.iter().any(|reserved| name.eq_ignore_ascii_case(reserved)) {
                let invalid = |_| format!("invalid value for header {name}");
                let header: HeaderName = name.parse().map_err(|_| "invalid header name")?;
                request = request.header(header, HeaderValue::from_str(value).map_err(invalid)?);
            }
        }
        request.body(Full::from(self.body.clone())).map_err(|error| error.to_string())
    }
}

async fn round_trip<S>(stream: S, request: Request<Full<Bytes>>) -> Result<FetchResponse, String>
where
    S: Read + Write + Unpin + Send,
{
    let describe_error = |error: hyper::Error| error.to_string();
    let (mut sender, connection) = http1::handshake(stream).await.map_err(describe_error)?;
    // Moving the sender into the future drops it on completion, which closes the connection.
    let exchange = async move {
        let (head, body) = sender.send_request(request).await.map_err(describe_error)?.into_parts();
        let body = Limited::new(body, MAX_RESPONSE_BYTES).collect().await;
        let body = body.map_err(|error| format!("failed to read the response body: {error}"))?;
        Ok(FetchResponse { status: head.status, headers: head.headers, body: body.to_bytes() })
    };
    tokio::join!(exchange, connection).0
}

#[cfg(test)]
mod tests;
