//! The HTTP accept loop.
//!
//! Each connection runs in its own task and holds a permit that counts against
//! `http_max_conns_per_client`. Plaintext connections use HTTP/1; TLS connections negotiate HTTP/1
//! or HTTP/2. Over the limit, plaintext clients get a 429, except for the local CLI, and TLS
//! connections are closed. On shutdown the loop stops accepting and drains in-flight requests.

use std::{
    convert::Infallible,
    io,
    net::SocketAddr,
    pin::{Pin, pin},
    time::Duration,
};

use agent::{Agent, ConnectionPermit, Listener, PrefaceTimeout};
use futures_util::{
    FutureExt,
    future::{BoxFuture, Either},
};
use http::{
    Request, Response, Version,
    header::{HOST, USER_AGENT},
};
use hyper::{
    server::conn::{http1, http2},
    service::service_fn,
};
use hyper_util::{
    rt::{TokioExecutor, TokioIo, TokioTimer},
    server::graceful::GracefulConnection,
};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    net::TcpStream,
    task::JoinSet,
};
use tokio_util::sync::CancellationToken;

use crate::{
    HttpApi, ReplyBody,
    dispatch::audit::ClientAddress,
    error::HttpError,
    response::reply::Reply,
    transport::{
        h2_reset::ResetRewriter, lenient_uri::LenientUriStream, overload,
        self_wake::repoll_on_self_wake,
    },
};

/// Maximum number of request headers (hyper's default is 100).
///
/// For every request, hyper initializes one 32-byte slot per allowed header. This allocation must
/// stay smaller than a connection buffer (8 KiB). Otherwise the allocator reuses the already
/// resident memory as the next connection's buffer, and each blocking query keeps 16 kB more
/// resident.
const MAX_HEADER_COUNT: usize = 200;
/// Timeout for the first request to start, and for reading each request head.
const HEADER_TIMEOUT: Duration = Duration::from_secs(120);
/// Timeout for the HTTP/2 preface after the TLS handshake.
const PREFACE_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval between HTTP/2 keepalive pings.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(30);
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(20);
/// Maximum number of concurrent streams per HTTP/2 connection.
const MAX_STREAMS: u32 = 250;
/// Grace period for in-flight requests at shutdown.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
/// Backoff after a failed accept, e.g. when out of file descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);
/// Timeout for delivering the 429 response to a client over its limit.
const REJECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum number of bytes drained from a rejected client.
const MAX_REJECT_DRAIN_BYTES: u64 = 64 * 1024;

const TOO_MANY_CONNECTIONS_RESPONSE: &[u8] = b"HTTP/1.1 429 Too Many Requests\r\n\
    Content-Type: text/plain; charset=utf-8\r\nContent-Length: 57\r\nConnection: close\r\n\r\n\
    too many open connections from this address: close some.\n";

/// A client connection of any transport.
trait ClientStream: AsyncRead + AsyncWrite + Unpin + Send + 'static {}
impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> ClientStream for S {}

/// Serves the HTTP API on `listener` until the agent stops, then gives in-flight requests five
/// seconds to finish.
pub fn serve(listener: Listener, agent: Agent) -> BoxFuture<'static, ()> {
    // Box the future. Otherwise it, and with it hyper's server, would be compiled in the crate that
    // polls it.
    Box::pin(accept_loop(listener, agent, Transport::Plaintext))
}

/// Like [`serve`], but over TLS as configured by `tls.https`.
pub fn serve_tls(listener: Listener, agent: Agent) -> BoxFuture<'static, ()> {
    Box::pin(accept_loop(listener, agent, Transport::Tls))
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Transport {
    Plaintext,
    Tls,
}

async fn accept_loop(listener: Listener, agent: Agent, transport: Transport) {
    let shutdown = agent.stopping().clone();
    let api = match transport {
        Transport::Plaintext => HttpApi::new(agent.clone()),
        Transport::Tls => HttpApi::over_tls(agent.clone()),
    };
    let mut tasks = JoinSet::new();
    loop {
        tokio::select! {
            () = shutdown.cancelled() => break,
            Some(result) = tasks.join_next() => {
                if let Err(error) = result {
                    tracing::error!(%error, "HTTP connection task failed");
                }
            }
            accepted = accept(&listener, &agent) => match accepted {
                Ok(Accepted::Connection(stream, client)) if transport == Transport::Tls => {
                    let (agent, api, shutdown) = (agent.clone(), api.clone(), shutdown.clone());
                    tasks.spawn(async move {
                        serve_tls_connection(stream, &client, agent, api, shutdown).await;
                        drop(client);
                    });
                }
                Ok(Accepted::Connection(stream, client)) => {
                    let (api, shutdown) = (api.clone(), shutdown.clone());
                    tasks.spawn(async move {
                        serve_http1(stream, &client, api, shutdown, RequestsPerConnection::Many).await;
                        drop(client);
                    });
                }
                // Close the connection without a 429. Sending one would require a TLS handshake,
                // and the limit exists to avoid that cost.
                Ok(Accepted::OverLimit(..)) if transport == Transport::Tls => {}
                Ok(Accepted::OverLimit(stream, client)) => {
                    let (api, shutdown) = (api.clone(), shutdown.clone());
                    tasks.spawn(async move {
                        let has_permit = client.permit.is_some();
                        if has_permit && overload::is_local_cli(&stream).await {
                            let stream = Box::new(stream);
                            serve_http1(stream, &client, api, shutdown, RequestsPerConnection::One).await;
                        } else {
                            reject_over_limit(stream, has_permit).await;
                        }
                        drop(client);
                    });
                }
                Err(error) => {
                    tracing::warn!(%error, "failed to accept HTTP connection");
                    tokio::time::sleep(ACCEPT_BACKOFF).await;
                }
            },
        }
    }
    drop(listener);
    let drained =
        tokio::time::timeout(DRAIN_TIMEOUT, async { while tasks.join_next().await.is_some() {} });
    if drained.await.is_err() {
        tracing::warn!(
            open = tasks.len(),
            "aborting HTTP connections still open after the drain timeout"
        );
        tasks.shutdown().await;
    }
}

/// The remote end of a connection.
struct Client {
    /// The connection's slot in the per-address connection limit. `None` on Unix sockets, and if no
    /// slot was available.
    permit: Option<ConnectionPermit>,
    address: Option<SocketAddr>,
}

enum Accepted {
    Connection(Box<dyn ClientStream>, Client),
    /// A connection that exceeds the per-address limit. The client holds a reserved permit if one
    /// was available.
    OverLimit(TcpStream, Client),
}

/// Accepts the next connection. Unix socket clients have no address and are not limited.
async fn accept(listener: &Listener, agent: &Agent) -> io::Result<Accepted> {
    let (stream, address) = match listener {
        Listener::Tcp(listener) => listener.accept().await?,
        Listener::Unix(listener) => {
            let client = Client { permit: None, address: None };
            return Ok(Accepted::Connection(Box::new(listener.accept().await?.0), client));
        }
    };
    // Ignore errors: `set_nodelay` fails if the client has already disconnected, and the connection
    // task detects that itself.
    let _ = stream.set_nodelay(true);
    let client = |permit| Client { permit, address: Some(address) };
    let (address, connections) = (address.ip(), agent.connections());
    let limit = agent.config().limits.http_max_conns_per_client;
    if let Some(permit) = connections.try_acquire(address, limit) {
        return Ok(Accepted::Connection(Box::new(stream), client(Some(permit))));
    }
    overload::warn_limit_reached(connections, address, limit);
    let reserved =
        connections.try_acquire(address, limit.saturating_add(overload::RESERVED_CONNECTIONS));
    Ok(Accepted::OverLimit(stream, client(reserved)))
}

/// Performs the TLS handshake and serves the negotiated protocol.
async fn serve_tls_connection(
    stream: Box<dyn ClientStream>,
    client: &Client,
    agent: Agent,
    api: HttpApi,
    shutdown: CancellationToken,
) {
    let handshake = tokio::select! {
        handshake = Box::pin(agent.accept_tls(stream)) => handshake,
        () = shutdown.cancelled() => return,
    };
    match handshake {
        Ok(handshake) if handshake.is_http2 => {
            Box::pin(serve_http2(handshake.stream, client, api, shutdown)).await;
        }
        Ok(handshake) => {
            serve_http1(
                Box::new(handshake.stream),
                client,
                api,
                shutdown,
                RequestsPerConnection::Many,
            )
            .await;
        }
        // Log only at debug level, because any client can connect and send invalid data.
        Err(error) => tracing::debug!(%error, "HTTPS handshake failed"),
    }
}

/// Number of requests allowed on a connection.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RequestsPerConnection {
    One,
    Many,
}

/// Records the connection's latest request for overload reports, and attaches the client address to
/// the request.
fn record_request<B>(client: &Client, request: &mut Request<B>) {
    if let Some(permit) = &client.permit {
        let user_agent = request.headers().get(USER_AGENT).and_then(|name| name.to_str().ok());
        let (method, path) = (request.method().as_str(), request.uri().path());
        permit.record_request(method, path, user_agent.unwrap_or_default());
    }
    if let Some(address) = client.address {
        request.extensions_mut().insert(ClientAddress(address));
    }
}

/// Serves an HTTP/1 connection until it closes.
async fn serve_http1(
    stream: Box<dyn ClientStream>,
    client: &Client,
    api: HttpApi,
    shutdown: CancellationToken,
    requests: RequestsPerConnection,
) {
    let max_header_bytes = api.agent().startup_config().limits.http_max_header_bytes;
    let service = service_fn(move |mut request| {
        record_request(client, &mut request);
        let response = if has_valid_host(&request) {
            Either::Left(api.respond(request))
        } else {
            Either::Right(std::future::ready(missing_host_response()))
        };
        response.map(Ok::<_, Infallible>)
    });
    let mut builder = http1::Builder::new();
    builder
        .title_case_headers(true)
        .keep_alive(requests == RequestsPerConnection::Many)
        .timer(TokioTimer::new())
        // Disable hyper's header timeout, because it also counts idle time between requests.
        // `LenientUriStream` enforces the timeout instead.
        .header_read_timeout(None)
        .max_buf_size(max_header_bytes as usize)
        .max_headers(MAX_HEADER_COUNT);
    let stream = TokioIo::new(LenientUriStream::new(HEADER_TIMEOUT, stream));
    let connection = pin!(builder.serve_connection(stream, service));
    drive_connection(connection, shutdown).await;
}

/// Returns `true` if the request has exactly one `Host` header, or none before HTTP/1.1 (RFC 9112,
/// section 3.2).
fn has_valid_host<B>(request: &Request<B>) -> bool {
    let hosts = request.headers().get_all(HOST).iter().count();
    hosts == 1 || (hosts == 0 && request.version() < Version::HTTP_11)
}

fn missing_host_response() -> Response<ReplyBody> {
    let text = "400 Bad Request: HTTP/1.1 requires exactly one Host header";
    Reply::from(HttpError::bad_request(text)).with_header("connection", "close").into_response()
}

/// Serves an HTTP/2 connection until it closes.
async fn serve_http2(
    stream: impl ClientStream,
    client: &Client,
    api: HttpApi,
    shutdown: CancellationToken,
) {
    let max_header_bytes = api.agent().startup_config().limits.http_max_header_bytes;
    let service = service_fn(move |mut request| {
        record_request(client, &mut request);
        api.respond(request).map(Ok::<_, Infallible>)
    });
    let mut builder = http2::Builder::new(TokioExecutor::new());
    builder
        .timer(TokioTimer::new())
        .keep_alive_interval(KEEPALIVE_INTERVAL)
        .keep_alive_timeout(KEEPALIVE_TIMEOUT)
        .max_concurrent_streams(MAX_STREAMS)
        .max_header_list_size(max_header_bytes);
    let stream = ResetRewriter::new(PrefaceTimeout::new(PREFACE_TIMEOUT, stream, None));
    let connection = pin!(builder.serve_connection(TokioIo::new(stream), service));
    drive_connection(connection, shutdown).await;
}

/// Drives a connection to completion. On shutdown, finishes in-flight requests and accepts no more.
/// The caller pins the connection so that the long-lived future holds only one copy of it.
async fn drive_connection<C>(mut connection: Pin<&mut C>, shutdown: CancellationToken)
where
    C: GracefulConnection<Error = hyper::Error>,
{
    let result = tokio::select! {
        result = repoll_on_self_wake(connection.as_mut()) => result,
        () = shutdown.cancelled() => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = result {
        // Log only at debug level, because clients may disconnect at any time.
        tracing::debug!(%error, "HTTP connection closed with an error");
    }
}

/// Sends a 429 and closes the connection. With `linger` set, drains the client's input first, so
/// that a TCP reset does not discard the response.
async fn reject_over_limit(mut stream: TcpStream, linger: bool) {
    let rejection = async {
        stream.write_all(TOO_MANY_CONNECTIONS_RESPONSE).await?;
        stream.shutdown().await?;
        let limit = if linger { MAX_REJECT_DRAIN_BYTES } else { 0 };
        tokio::io::copy(&mut stream.take(limit), &mut tokio::io::sink()).await
    };
    // Ignore errors: the connection is closing anyway.
    let _ = tokio::time::timeout(REJECT_TIMEOUT, rejection).await;
}
