//! One HTTP request on its own connection. Redirects are not followed, so credentials reach only
//! the configured endpoint.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use connector::proxy;
use http::{HeaderValue, Method, Uri, header::HOST};
use http_body_util::{BodyExt, Full, Limited};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use rustls::{ClientConfig, pki_types::ServerName};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;

use crate::environment::Environment;

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum size of a response body, in bytes. Lists are requested in pages well below it.
const MAX_RESPONSE_BYTES: usize = 16 << 20;
/// Maximum number of pages of one list, so that a repeating page token cannot loop forever.
pub(crate) const MAX_PAGES: usize = 100;

pub(crate) struct Request<'r> {
    pub(crate) method: Method,
    pub(crate) url: String,
    pub(crate) headers: Vec<(String, String)>,
    pub(crate) body: String,
    /// `None` trusts the system's CAs.
    pub(crate) tls: Option<Arc<ClientConfig>>,
    /// Source of `HTTPS_PROXY` and `NO_PROXY`; `None` for endpoints that are local to the host.
    pub(crate) proxy: Option<&'r Environment>,
    pub(crate) timeout: Duration,
}

pub(crate) struct Response {
    pub(crate) status: u16,
    pub(crate) body: String,
}

impl Response {
    /// Returns the body if the status is 200.
    pub(crate) fn require_ok(self) -> Result<String, String> {
        match self.status {
            200 => Ok(self.body),
            status => Err(format!("the endpoint responded with status {status}")),
        }
    }
}

/// Percent-encodes all but the unreserved characters of RFC 3986.
pub(crate) fn encode(text: &str) -> String {
    const RESERVED: &AsciiSet =
        &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(text, RESERVED).to_string()
}

pub(crate) fn system_roots() -> Vec<rustls::pki_types::CertificateDer<'static>> {
    rustls_native_certs::load_native_certs().certs
}

impl Request<'_> {
    pub(crate) fn new(method: Method, url: impl Into<String>) -> Self {
        let (url, headers, body) = (url.into(), Vec::new(), String::new());
        Self { method, url, headers, body, tls: None, proxy: None, timeout: DEFAULT_TIMEOUT }
    }

    /// Adds a header, unless `value` is `None`.
    pub(crate) fn header(mut self, name: &str, value: Option<&str>) -> Self {
        self.headers.extend(value.map(|value| (name.to_owned(), value.to_owned())));
        self
    }

    /// Sends the request. Any response is `Ok`, whatever its status.
    pub(crate) async fn send(self) -> Result<Response, String> {
        let uri: Uri = self.url.parse().map_err(|_| "the endpoint is not a valid URL")?;
        let host = uri.host().unwrap_or_default();
        let outcome = tokio::time::timeout(self.timeout, Box::pin(self.exchange(&uri))).await;
        let timed_out = |_| Err(format!("timed out after {}s", self.timeout.as_secs()));
        outcome.unwrap_or_else(timed_out).map_err(|cause| format!("request to {host}: {cause}"))
    }

    async fn exchange(&self, uri: &Uri) -> Result<Response, String> {
        let is_tls = match uri.scheme_str() {
            Some("https") => true,
            Some("http") => false,
            _ => return Err("the URL must start with http:// or https://".to_owned()),
        };
        let request = self.build(uri)?;
        let proxies = self.proxy.filter(|_| is_tls);
        let proxies = proxies.map(|it| proxy::matcher(|name| it.variable(name).map(str::to_owned)));
        let stream = match proxies.and_then(|proxies| proxy::for_target(uri, &proxies)) {
            None => connect(uri, if is_tls { 443 } else { 80 }).await?,
            Some(proxy) => {
                let tunnel = proxy::tunnel(connect(proxy.uri(), 80).await?, &proxy, uri).await;
                tunnel.map_err(|error| format!("proxy: {error}"))?
            }
        };
        if !is_tls {
            return round_trip(stream, request).await;
        }
        let config = match &self.tls {
            Some(config) => Arc::clone(config),
            None => pki::https_client_config("", system_roots).map_err(|e| e.to_string())?,
        };
        let name = ServerName::try_from(bare_host(uri).to_owned()).map_err(|e| e.to_string())?;
        let stream = TlsConnector::from(config).connect(name, stream).await;
        round_trip(stream.map_err(|error| error.to_string())?, request).await
    }

    fn build(&self, uri: &Uri) -> Result<http::Request<Full<Bytes>>, String> {
        let path = uri.path_and_query().map_or("/", |path| path.as_str());
        let host = uri.authority().and_then(|it| it.as_str().rsplit('@').next()).unwrap_or("");
        let mut request =
            http::Request::builder().method(&self.method).uri(path).header(HOST, host);
        for (name, value) in self.headers.iter().filter(|(name, _)| name != "host") {
            let value = HeaderValue::from_str(value);
            request = request.header(name, value.map_err(|_| format!("invalid {name} header"))?);
        }
        request.body(Full::from(self.body.clone())).map_err(|error| error.to_string())
    }
}

fn bare_host(uri: &Uri) -> &str {
    uri.host().unwrap_or_default().trim_matches(['[', ']'])
}

async fn connect(uri: &Uri, default_port: u16) -> Result<tokio::net::TcpStream, String> {
    let address = (bare_host(uri), uri.port_u16().unwrap_or(default_port));
    connector::connect(address).await.map_err(|error| error.to_string())
}

async fn round_trip<S>(stream: S, request: http::Request<Full<Bytes>>) -> Result<Response, String>
where
    S: AsyncRead + AsyncWrite + Unpin + Send,
{
    let handshake = http1::handshake(TokioIo::new(stream)).await;
    let (mut sender, connection) = handshake.map_err(|error| error.to_string())?;
    // Moving the sender into the future drops it on completion, which closes the connection.
    let exchange = async move {
        let response = sender.send_request(request).await.map_err(|error| error.to_string())?;
        let status = response.status().as_u16();
        let body = Limited::new(response.into_body(), MAX_RESPONSE_BYTES).collect().await;
        let body = body.map_err(|error| format!("failed to read the response: {error}"))?;
        Ok(Response { status, body: String::from_utf8_lossy(&body.to_bytes()).into_owned() })
    };
    tokio::join!(exchange, connection).0
}
