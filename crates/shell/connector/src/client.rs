//! HTTP requests, each on a new connection. The caller supplies the policies: TLS, the forward
//! proxy, limits, timeouts, redirects and retries.

use std::{error::Error, io, sync::Arc};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{
    HeaderValue, Request, Response, Uri,
    header::{HOST, PROXY_AUTHORIZATION},
};
use http_body_util::{BodyExt, Full, Limited};
use hyper::client::conn::http1;
use hyper_util::{
    client::{
        legacy::{self, Client},
        proxy::matcher::Intercept,
    },
    rt::TokioExecutor,
};
use tokio::net::{TcpStream, UnixStream};
use tokio_rustls::{
    TlsConnector,
    rustls::{ClientConfig, pki_types::ServerName},
};

use crate::{http_stream::HttpStream, proxy, tcp::connect};

/// Maximum number of response headers. The limit is high because Consul's Go HTTP client limits
/// only the total size of the headers, not their number.
const MAX_HEADERS: usize = 1_000;

type BoxError = Box<dyn Error + Send + Sync>;

/// A function that opens a connection.
pub type Open = Arc<dyn Fn() -> BoxFuture<'static, io::Result<HttpStream>> + Send + Sync>;

/// The treatment of malformed response headers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Parsing {
    Strict,
    /// Accepts what Go's HTTP client accepts.
    Lenient,
}

/// Sends `request` in the HTTP version that the connection negotiates, and streams the response.
pub fn stream(
    open: Open,
    request: Request<Full<Bytes>>,
    parsing: Parsing,
) -> legacy::ResponseFuture {
    let mut builder = Client::builder(TokioExecutor::new());
    builder.pool_max_idle_per_host(0);
    if parsing == Parsing::Lenient {
        builder
            .http1_allow_obsolete_multiline_headers_in_responses(true)
            .http1_allow_spaces_after_header_name_in_responses(true)
            .http1_ignore_invalid_headers_in_responses(true)
            .http1_max_headers(MAX_HEADERS);
    }
    builder.build(tower::service_fn(move |_: Uri| open())).request(request)
}

/// The policies of a [`fetch`].
#[allow(missing_debug_implementations, reason = "it holds a function")]
pub struct FetchPolicy<'p> {
    /// The forward proxy. It is reached without TLS, whatever the scheme of its URL.
    pub proxy: Option<Intercept>,
    /// Builds the TLS configuration. It is called only for an `https` URL, because loading the
    /// system's roots is slow.
    pub tls: &'p (dyn Fn() -> Result<Arc<ClientConfig>, String> + Sync),
    /// Name to verify in the server's certificate, if it is not the URL's host.
    pub server_name: Option<&'p str>,
    pub max_body_bytes: usize,
}

/// The reason why a [`fetch`] has no response. Each caller words `ProxyUnreachable` and `Body` in
/// its own way.
#[derive(Debug)]
pub enum FetchError {
    ProxyUnreachable {
        address: String,
        cause: io::Error,
    },
    /// The body is incomplete or too large.
    Body(BoxError),
    Other(String),
}

/// Sends `request`, whose URI is absolute, over HTTP/1.1 and reads the whole response. An explicit
/// `Host` header is kept, because a signature may cover it. No task is spawned.
pub fn fetch(
    mut request: Request<Full<Bytes>>,
    policy: FetchPolicy<'_>,
) -> BoxFuture<'_, Result<Response<Bytes>, FetchError>> {
    Box::pin(async move {
        let uri = request.uri().clone();
        let is_tls = match uri.scheme_str() {
            Some("https") => true,
            Some("http") => false,
            _ => return Err(other("the URL must start with http:// or https://")),
        };
        set_target(&mut request, &uri, policy.proxy.as_ref().filter(|_| !is_tls)).map_err(other)?;
        let socket = dial(&uri, is_tls, policy.proxy.as_ref()).await?;
        let stream = if is_tls {
            let connector = TlsConnector::from((policy.tls)().map_err(other)?);
            let name = policy.server_name.unwrap_or_else(|| bare_host(&uri));
            let name = ServerName::try_from(name.to_owned()).map_err(other)?;
            HttpStream::new(connector.connect(name, socket).await.map_err(other)?)
        } else {
            HttpStream::new(socket)
        };
        round_trip(stream, request, policy.max_body_bytes).await
    })
}

/// Acts like [`fetch`], without TLS or a proxy, over the Unix socket at `path`.
pub fn fetch_unix(
    mut request: Request<Full<Bytes>>,
    path: &str,
    max_body_bytes: usize,
) -> BoxFuture<'_, Result<Response<Bytes>, FetchError>> {
    Box::pin(async move {
        let uri = request.uri().clone();
        set_target(&mut request, &uri, None).map_err(other)?;
        let socket = UnixStream::connect(path).await.map_err(other)?;
        round_trip(HttpStream::new(socket), request, max_body_bytes).await
    })
}

/// Sets the request target and `Host`, without the URL's user and password. `proxy` is set if the
/// request is sent to a forward proxy rather than through a tunnel.
fn set_target(
    request: &mut Request<Full<Bytes>>,
    uri: &Uri,
    proxy: Option<&Intercept>,
) -> http::Result<()> {
    let path = uri.path_and_query().map_or("/", |path| path.as_str());
    let host = uri.authority().and_then(|it| it.as_str().rsplit('@').next()).unwrap_or("");
    let target = if proxy.is_some() { format!("http://{host}{path}") } else { path.to_owned() };
    *request.uri_mut() = target.parse()?;
    // `Host` goes first, as RFC 9110 recommends.
    let given = std::mem::take(request.headers_mut());
    let headers = request.headers_mut();
    headers.insert(HOST, HeaderValue::from_bytes(host.as_bytes())?);
    headers.extend(given);
    if let Some(credentials) = proxy.and_then(Intercept::basic_auth) {
        headers.insert(PROXY_AUTHORIZATION, credentials.clone());
    }
    Ok(())
}

async fn dial(uri: &Uri, is_tls: bool, proxy: Option<&Intercept>) -> Result<TcpStream, FetchError> {
    let Some(proxy) = proxy else {
        let port = uri.port_u16().unwrap_or(if is_tls { 443 } else { 80 });
        return connect((bare_host(uri), port)).await.map_err(other);
    };
    let host = bare_host(proxy.uri());
    let port = proxy.uri().port_u16().unwrap_or(80);
    let failed = |cause| FetchError::ProxyUnreachable { address: format!("{host}:{port}"), cause };
    let socket = connect((host, port)).await.map_err(failed)?;
    if !is_tls {
        return Ok(socket);
    }
    proxy::tunnel(socket, proxy, uri).await.map_err(|error| other(format!("proxy: {error}")))
}

async fn round_trip(
    stream: HttpStream,
    request: Request<Full<Bytes>>,
    max_body_bytes: usize,
) -> Result<Response<Bytes>, FetchError> {
    let (mut sender, connection) = http1::handshake(stream).await.map_err(other)?;
    // Moving the sender into the future drops it on completion, which closes the connection.
    let exchange = async move {
        let (head, body) = sender.send_request(request).await.map_err(other)?.into_parts();
        let body = Limited::new(body, max_body_bytes).collect().await.map_err(FetchError::Body)?;
        Ok(Response::from_parts(head, body.to_bytes()))
    };
    tokio::join!(exchange, connection).0
}

fn bare_host(uri: &Uri) -> &str {
    uri.host().unwrap_or_default().trim_matches(['[', ']'])
}

fn other(cause: impl ToString) -> FetchError {
    FetchError::Other(cause.to_string())
}
