//! The accept loop: connections are bounded by client address, and drained when the agent stops.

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

/// Size of all headers of a request together, in bytes. A filter expression alone may have 64 KiB.
const MAX_HEADERS: usize = 128 * 1024;
/// Number of headers of a request. hyper takes 100 unless it is told otherwise, and clears the room
/// for all of them for each request, 32 bytes each. That room must not be as large as a
/// connection's buffers, 8 KiB: the allocator would give it to the next connection as a buffer, and
/// each waiting reader would hold 16 kB of memory that were touched for nothing.
const MAX_HEADER_COUNT: usize = 200;
/// How long a connection may be idle before its first request, and each head may take.
const HEADER_PATIENCE: Duration = Duration::from_secs(120);
/// How long after its handshake an HTTP/2 client may take for its first bytes.
const PREFACE_PATIENCE: Duration = Duration::from_secs(10);
/// How often a silent HTTP/2 client is asked whether it is still there, and how long it may take to
/// answer.
const KEEPALIVE: Duration = Duration::from_secs(30);
const KEEPALIVE_ANSWER: Duration = Duration::from_secs(20);
/// Number of concurrent requests on one HTTP/2 connection.
const MAX_STREAMS: u32 = 250;
/// How long running requests may take to end once the agent stops.
const DRAIN: Duration = Duration::from_secs(5);
/// Pause after a failed accept, for instance because no file descriptor is left.
const PAUSE: Duration = Duration::from_millis(50);
/// How long a client with too many connections may take to read the refusal.
const REFUSAL_PATIENCE: Duration = Duration::from_secs(1);
/// Number of bytes that are read from such a client at most.
const REFUSAL_BYTES: u64 = 64 * 1024;

const TOO_MANY: &[u8] = b"HTTP/1.1 429 Too Many Requests\r\n\
    Content-Type: text/plain; charset=utf-8\r\nContent-Length: 57\r\nConnection: close\r\n\r\n\
    too many open connections from this address: close some.\n";

/// A byte stream with a client.
trait Stream: AsyncRead + AsyncWrite + Unpin + Send + 'static {}
impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> Stream for S {}

/// Answers the HTTP API of `agent` on one socket until the agent stops. Requests that run then have
/// another five seconds.
pub async fn serve(listener: Listener, agent: Agent) {
    serve_by(listener, agent, Transport::Clear).await;
}

/// The same over TLS, by the rules of the agent's `tls.https`.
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
                    tracing::error!(%error, "answering an HTTP request failed");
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
                // A refusal could be read only after a TLS handshake, and saving handshakes is the
                // point of the limit. So the connection is just closed.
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
                    tracing::warn!(%error, "accepting an HTTP connection failed");
                    tokio::time::sleep(PAUSE).await;
                }
            },
        }
    }
    drop(listener);
    let drained = tokio::time::timeout(DRAIN, async { while tasks.join_next().await.is_some() {} });
    if drained.await.is_err() {
        tracing::warn!(open = tasks.len(), "HTTP connections were cut");
        tasks.shutdown().await;
    }
}

/// Who is at the other end of a connection.
struct Client {
    /// Counts the connection against its address's limit. It is given back when the connection
    /// ends. Clients of a Unix socket have none.
    seat: Option<Seat>,
    address: Option<SocketAddr>,
}

enum Accepted {
    Connection(Box<dyn Stream>, Client),
    /// One more than its address may have, with one of the places that are kept, if there is one.
    TooMany(TcpStream, Client),
}

/// Accepts the next connection. Clients of a Unix socket have no address, and so no limit.
async fn accept(listener: &Listener, agent: &Agent) -> io::Result<Accepted> {
    let (stream, address) = match listener {
        Listener::Tcp(listener) => listener.accept().await?,
        Listener::Unix(listener) => {
            let client = Client { seat: None, address: None };
            return Ok(Accepted::Connection(Box::new(listener.accept().await?.0), client));
        }
    };
    // This fails if the client is gone already. Its own task finds that out; the accept loop goes
    // on.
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

/// One connection of a TLS client: the handshake, and then the protocol that was agreed on.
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
        // Not worth a warning: anybody can connect and send garbage.
        Err(error) => tracing::debug!(%error, "a TLS handshake of the HTTPS API failed"),
    }
}

/// How many requests a connection may have.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Requests {
    One,
    Many,
}

/// Remembers what a connection is used for, so that the operator can be told, and tells the request
/// where it comes from.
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

/// One connection from its first request to its last.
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
        // hyper would count the silence between two requests too; `Targets` does not.
        .header_read_timeout(None)
        .max_buf_size(MAX_HEADERS)
        .max_headers(MAX_HEADER_COUNT);
    let stream = TokioIo::new(Targets::within(HEADER_PATIENCE, stream));
    let connection = pin!(builder.serve_connection(stream, service));
    until_ended(connection, shutdown).await;
}

/// Whether a request has the one `Host` that HTTP/1.1 demands (RFC 9112, 3.2).
fn names_its_host<B>(request: &Request<B>) -> bool {
    let hosts = request.headers().get_all(HOST).iter().count();
    hosts == 1 || (hosts == 0 && request.version() < Version::HTTP_11)
}

fn without_host() -> Response<ReplyBody> {
    let text = "400 Bad Request: HTTP/1.1 needs one Host header";
    Reply::from(Failure::bad_request(text)).with_header("connection", "close").into_response()
}

/// Serves one HTTP/2 connection from its first request to its last.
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

/// Runs a connection to its end. When the agent stops, the request that runs is answered, and no
/// other. The caller pins the connection, so that it is not moved and takes its memory only once:
/// it may be open for days.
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
        // Clients may hang up at any time, so this is no warning.
        tracing::debug!(%error, "an HTTP connection ended early");
    }
}

/// Refuses a connection. A client that `has_time` is read from until it has understood; otherwise
/// its system might drop the refusal.
async fn refuse(mut stream: TcpStream, has_time: bool) {
    let refusal = async {
        stream.write_all(TOO_MANY).await?;
        stream.shutdown().await?;
        let most = if has_time { REFUSAL_BYTES } else { 0 };
        tokio::io::copy(&mut stream.take(most), &mut tokio::io::sink()).await
    };
    // Errors do not matter: the connection is closed anyway.
    let _ = tokio::time::timeout(REFUSAL_PATIENCE, refusal).await;
}
