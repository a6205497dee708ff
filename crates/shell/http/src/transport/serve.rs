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

use agent::{Agent, Listener, Prefaced, Seat};
use futures_util::{FutureExt, future::Either};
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
    error::Failure,
    response::reply::Reply,
    transport::{h2_reset::Resets, lenient_uri::Targets, overload, self_wake::repolled},
};

/// Maximum total size of a request's headers, in bytes. A filter expression alone can be 64 KiB.
const MAX_HEADERS: usize = 128 * 1024;
/// Maximum number of request headers (hyper's default is 100). hyper initializes a 32-byte slot per
/// header for every request. That allocation must stay below the 8 KiB of a connection buffer, or
/// the allocator reuses it as the next connection's buffer and each blocking query holds 16 kB of
/// needlessly resident memory.
const MAX_HEADER_COUNT: usize = 200;
/// Timeout for the first request to start, and for reading each request head.
const HEADER_PATIENCE: Duration = Duration::from_secs(120);
/// Timeout for the HTTP/2 preface after the TLS handshake.
const PREFACE_PATIENCE: Duration = Duration::from_secs(10);
/// Interval between HTTP/2 keepalive pings.
const KEEPALIVE: Duration = Duration::from_secs(30);
const KEEPALIVE_ANSWER: Duration = Duration::from_secs(20);
/// Maximum number of concurrent streams per HTTP/2 connection.
const MAX_STREAMS: u32 = 250;
/// Grace period for in-flight requests at shutdown.
const DRAIN: Duration = Duration::from_secs(5);
/// Backoff after a failed accept, e.g. when out of file descriptors.
const PAUSE: Duration = Duration::from_millis(50);
/// Timeout for delivering the 429 response to a client over its limit.
const REFUSAL_PATIENCE: Duration = Duration::from_secs(1);
/// Maximum number of bytes drained from a rejected client.
const REFUSAL_BYTES: u64 = 64 * 1024;

const TOO_MANY: &[u8] = b"HTTP/1.1 429 Too Many Requests\r\n\
    Content-Type: text/plain; charset=utf-8\r\nContent-Length: 57\r\nConnection: close\r\n\r\n\
    too many open connections from this address: close some.\n";

/// A client connection of any transport.
trait Stream: AsyncRead + AsyncWrite + Unpin + Send + 'static {}
impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> Stream for S {}

/// Serves the HTTP API on `listener` until the agent stops, then gives in-flight requests five
/// seconds to finish.
pub async fn serve(listener: Listener, agent: Agent) {
    serve_by(listener, agent, Transport::Clear).await;
}

/// Like [`serve`], but over TLS as configured by `tls.https`.
pub async fn serve_tls(listener: Listener, agent: Agent) {
    serve_by(listener, agent, Transport::Tls).await;
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Transport {
    Clear,
    Tls,
}

async fn serve_by(listener: Listener, agent: Agent, transport: Transport) {
    let shutdown = agent.stopping().clone();
    let api = match transport {
        Transport::Clear => HttpApi::new(agent.clone()),
        Transport::Tls => HttpApi::over_tls(agent.clone()),
    };
    let mut tasks = JoinSet::new();
    loop {
        tokio::select! {
            () = shutdown.cancelled() => break,
            Some(ended) = tasks.join_next() => {
                if let Err(error) = ended {
                    tracing::error!(%error, "HTTP connection task failed");
                }
            }
            accepted = accept(&listener, &agent) => match accepted {
                Ok(Accepted::Connection(stream, client)) if transport == Transport::Tls => {
                    let (agent, api, shutdown) = (agent.clone(), api.clone(), shutdown.clone());
                    tasks.spawn(async move {
                        secured(stream, &client, agent, api, shutdown).await;
                        drop(client);
                    });
                }
                Ok(Accepted::Connection(stream, client)) => {
                    let (api, shutdown) = (api.clone(), shutdown.clone());
                    tasks.spawn(async move {
                        over_http1(stream, &client, api, shutdown, Requests::Many).await;
                        drop(client);
                    });
                }
                // Sending a 429 would need a TLS handshake, the cost that the limit is meant to
                // avoid, so just close the connection.
                Ok(Accepted::TooMany(..)) if transport == Transport::Tls => {}
                Ok(Accepted::TooMany(stream, client)) => {
                    let (api, shutdown) = (api.clone(), shutdown.clone());
                    tasks.spawn(async move {
                        let has_seat = client.seat.is_some();
                        if has_seat && overload::is_command(&stream).await {
                            let stream = Box::new(stream);
                            over_http1(stream, &client, api, shutdown, Requests::One).await;
                        } else {
                            refuse(stream, has_seat).await;
                        }
                        drop(client);
                    });
                }
                Err(error) => {
                    tracing::warn!(%error, "failed to accept HTTP connection");
                    tokio::time::sleep(PAUSE).await;
                }
            },
        }
    }
    drop(listener);
    let drained = tokio::time::timeout(DRAIN, async { while tasks.join_next().await.is_some() {} });
    if drained.await.is_err() {
        tracing::warn!(open = tasks.len(), "aborting HTTP connections still open after the drain timeout");
        tasks.shutdown().await;
    }
}

/// The remote end of a connection.
struct Client {
    /// Counts against the per-address limit until the connection ends. `None` on Unix sockets.
    seat: Option<Seat>,
    address: Option<SocketAddr>,
}

enum Accepted {
    Connection(Box<dyn Stream>, Client),
    /// A connection over the limit, holding a reserved permit if one was available.
    TooMany(TcpStream, Client),
}

/// Accepts the next connection. Unix socket clients have no address and are not limited.
async fn accept(listener: &Listener, agent: &Agent) -> io::Result<Accepted> {
    let (stream, address) = match listener {
        Listener::Tcp(listener) => listener.accept().await?,
        Listener::Unix(listener) => {
            let client = Client { seat: None, address: None };
            return Ok(Accepted::Connection(Box::new(listener.accept().await?.0), client));
        }
    };
    // Fails if the client has already disconnected, which the connection task will detect.
    let _ = stream.set_nodelay(true);
    let client = |seat| Client { seat, address: Some(address) };
    let (address, connections) = (address.ip(), agent.connections());
    let limit = agent.config().limits.http_max_conns_per_client;
    if let Some(seat) = connections.take(address, limit) {
        return Ok(Accepted::Connection(Box::new(stream), client(Some(seat))));
    }
    overload::report(connections, address, limit);
    let kept = connections.take(address, limit.saturating_add(overload::KEPT));
    Ok(Accepted::TooMany(stream, client(kept)))
}

/// Performs the TLS handshake and serves the negotiated protocol.
async fn secured(
    stream: Box<dyn Stream>,
    client: &Client,
    agent: Agent,
    api: HttpApi,
    shutdown: CancellationToken,
) {
    let secured = tokio::select! {
        secured = Box::pin(agent.secure(stream)) => secured,
        () = shutdown.cancelled() => return,
    };
    match secured {
        Ok(secured) if secured.is_http2 => {
            Box::pin(over_http2(secured.stream, client, api, shutdown)).await;
        }
        Ok(secured) => {
            over_http1(Box::new(secured.stream), client, api, shutdown, Requests::Many).await;
        }
        // Debug level only: any client can connect and send garbage.
        Err(error) => tracing::debug!(%error, "HTTPS handshake failed"),
    }
}

/// Number of requests allowed on a connection.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Requests {
    One,
    Many,
}

/// Records the connection's latest request for overload reports, and attaches the client address to
/// the request.
fn note<B>(client: &Client, request: &mut Request<B>) {
    if let Some(seat) = &client.seat {
        let program = request.headers().get(USER_AGENT).and_then(|name| name.to_str().ok());
        let (method, path) = (request.method().as_str(), request.uri().path());
        seat.used_for(method, path, program.unwrap_or_default());
    }
    if let Some(address) = client.address {
        request.extensions_mut().insert(ClientAddress(address));
    }
}

/// Serves an HTTP/1 connection until it closes.
async fn over_http1(
    stream: Box<dyn Stream>,
    client: &Client,
    api: HttpApi,
    shutdown: CancellationToken,
    requests: Requests,
) {
    let service = service_fn(move |mut request| {
        note(client, &mut request);
        let answered = match names_its_host(&request) {
            true => Either::Left(api.answer(request)),
            false => Either::Right(std::future::ready(without_host())),
        };
        answered.map(Ok::<_, Infallible>)
    });
    let mut builder = http1::Builder::new();
    builder
        .title_case_headers(true)
        .keep_alive(requests == Requests::Many)
        .timer(TokioTimer::new())
        // hyper's timeout would also count idle time between requests; `Targets` does not.
        .header_read_timeout(None)
        .max_buf_size(MAX_HEADERS)
        .max_headers(MAX_HEADER_COUNT);
    let stream = TokioIo::new(Targets::within(HEADER_PATIENCE, stream));
    let connection = pin!(builder.serve_connection(stream, service));
    until_ended(connection, shutdown).await;
}

/// Returns `true` if the request has exactly one `Host` header, or none before HTTP/1.1 (RFC 9112,
/// 3.2).
fn names_its_host<B>(request: &Request<B>) -> bool {
    let hosts = request.headers().get_all(HOST).iter().count();
    hosts == 1 || (hosts == 0 && request.version() < Version::HTTP_11)
}

fn without_host() -> Response<ReplyBody> {
    let text = "400 Bad Request: HTTP/1.1 needs one Host header";
    Reply::from(Failure::bad_request(text)).with_header("connection", "close").into_response()
}

/// Serves an HTTP/2 connection until it closes.
async fn over_http2(
    stream: impl Stream,
    client: &Client,
    api: HttpApi,
    shutdown: CancellationToken,
) {
    let service = service_fn(move |mut request| {
        note(client, &mut request);
        api.answer(request).map(Ok::<_, Infallible>)
    });
    let mut builder = http2::Builder::new(TokioExecutor::new());
    builder
        .timer(TokioTimer::new())
        .keep_alive_interval(KEEPALIVE)
        .keep_alive_timeout(KEEPALIVE_ANSWER)
        .max_concurrent_streams(MAX_STREAMS)
        .max_header_list_size(MAX_HEADERS as u32);
    let stream = Resets::new(Prefaced::within(PREFACE_PATIENCE, stream, None));
    let connection = pin!(builder.serve_connection(TokioIo::new(stream), service));
    until_ended(connection, shutdown).await;
}

/// Drives a connection to completion. On shutdown, finishes in-flight requests and accepts no more.
/// The caller pins the connection so that the long-lived future holds only one copy of it.
async fn until_ended<C>(mut connection: Pin<&mut C>, shutdown: CancellationToken)
where
    C: GracefulConnection<Error = hyper::Error>,
{
    let ended = tokio::select! {
        ended = repolled(connection.as_mut()) => ended,
        () = shutdown.cancelled() => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = ended {
        // Debug level only: clients may disconnect at any time.
        tracing::debug!(%error, "HTTP connection closed with an error");
    }
}

/// Sends a 429 and closes the connection. With `has_time` set, drains the client's input first, so
/// that a TCP reset does not discard the response.
async fn refuse(mut stream: TcpStream, has_time: bool) {
    let refusal = async {
        stream.write_all(TOO_MANY).await?;
        stream.shutdown().await?;
        let most = if has_time { REFUSAL_BYTES } else { 0 };
        tokio::io::copy(&mut stream.take(most), &mut tokio::io::sink()).await
    };
    // Ignore errors: the connection is closing anyway.
    let _ = tokio::time::timeout(REFUSAL_PATIENCE, refusal).await;
}
