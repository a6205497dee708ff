//! Calls through a proxy's loopback listener to the servers in `backend`.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::{Body, Frame};
use hyper::client::conn::{http1, http2};
use hyper::{HeaderMap, Request};
use hyper_util::rt::{TokioExecutor, TokioIo};
use product_tests::mesh;
use tokio::runtime::Runtime;
use tokio_rustls::{TlsConnector, rustls::ClientConfig};

use crate::backend::{TcpBackend, header_map};

/// Maximum duration of one call, after which it counts as failed.
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(30);

static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| {
    tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap()
});

/// Returns a text that no other call of this process sends, and that is valid in a path.
pub(crate) fn marker() -> String {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    format!("marker-{:08}", NEXT.fetch_add(1, Ordering::Relaxed))
}

/// An open connection to a [`TcpBackend`].
pub(crate) struct TcpConnection(BufReader<TcpStream>);

impl TcpConnection {
    pub(crate) fn open(port: u16) -> Result<Self, String> {
        let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port));
        let stream = stream.map_err(|e| format!("port {port}: {e}"))?;
        stream.set_read_timeout(Some(CALL_TIMEOUT)).map_err(|e| e.to_string())?;
        Ok(Self(BufReader::new(stream)))
    }

    /// Sends a line, checks that it is echoed, and returns the name of the backend.
    pub(crate) fn send(&mut self, line: &str) -> Result<String, String> {
        let line = format!("{line}\n");
        self.0.get_mut().write_all(line.as_bytes()).map_err(|e| e.to_string())?;
        let mut reply = String::new();
        self.0.read_line(&mut reply).map_err(|e| e.to_string())?;
        match reply.strip_suffix(&format!(":{line}")) {
            Some(name) => Ok(name.to_owned()),
            None if reply.is_empty() => Err("the connection was closed".to_owned()),
            None => Err(format!("unexpected reply {reply:?}")),
        }
    }

    pub(crate) fn call(&mut self) -> Result<String, String> {
        self.send(&marker())
    }
}

/// Calls a [`TcpBackend`] on a new connection and returns its name.
pub(crate) fn tcp(port: u16) -> Result<String, String> {
    TcpConnection::open(port)?.call()
}

/// Waits until a TCP call reaches the backend `name`.
#[track_caller]
pub(crate) fn wait_for_tcp(port: u16, name: &str) {
    mesh::wait_eq(&format!("a TCP call reaches {name}"), name, || tcp(port));
}

/// Waits until the listener accepts a connection but the call fails, and asserts that none of that
/// call's bytes arrived.
#[track_caller]
pub(crate) fn wait_for_tcp_denial(port: u16, backend: &TcpBackend) {
    let denied = mesh::wait("a TCP call is denied", || {
        let line = marker();
        match TcpConnection::open(port)?.send(&line) {
            Ok(name) => Err(format!("{name} replied")),
            // A proxy may also end a call that was admitted just before the change.
            Err(_) if backend.has_received(&line) => Err("the denied bytes arrived".to_owned()),
            Err(_) => Ok(line),
        }
    });
    assert!(!backend.has_received(&denied));
}

/// An HTTP request. The path is sent as given, without normalization.
#[derive(Debug, Clone)]
pub(crate) struct HttpCall {
    method: String,
    path: String,
    host: String,
    headers: Vec<(String, String)>,
    body: String,
}

#[derive(Debug, Clone)]
pub(crate) struct HttpResponse {
    pub(crate) status: u16,
    /// Headers and trailers, by lowercase name.
    pub(crate) headers: BTreeMap<String, String>,
    pub(crate) body: String,
}

impl HttpCall {
    pub(crate) fn new(method: &str, path: &str) -> Self {
        let (method, path, host) = (method.to_owned(), path.to_owned(), "localhost".to_owned());
        Self { method, path, host, headers: Vec::new(), body: String::new() }
    }

    pub(crate) fn get(path: &str) -> Self {
        Self::new("GET", path)
    }

    /// Describes a gRPC call, which must be sent over HTTP/2.
    pub(crate) fn grpc(path: &str) -> Self {
        Self::new("POST", path).header("content-type", "application/grpc").header("te", "trailers")
    }

    pub(crate) fn header(mut self, name: &str, value: &str) -> Self {
        match name {
            "host" => value.clone_into(&mut self.host),
            _ => self.headers.push((name.to_owned(), value.to_owned())),
        }
        self
    }

    pub(crate) fn body(self, body: &str) -> Self {
        Self { body: body.to_owned(), ..self }
    }

    /// Sends the request on a new HTTP/1.1 connection.
    pub(crate) fn send(&self, port: u16) -> Result<HttpResponse, String> {
        HttpConnection::http1(port)?.send(self)
    }

    /// Sends the request on a new HTTP/2 connection.
    pub(crate) fn send_http2(&self, port: u16) -> Result<HttpResponse, String> {
        HttpConnection::http2(port)?.send(self)
    }

    fn to_request(&self, is_http2: bool) -> Result<Request<Full<Bytes>>, String> {
        let mut request = Request::builder().method(self.method.as_str());
        request = if is_http2 {
            request.uri(format!("http://{}{}", self.host, self.path))
        } else {
            request.uri(&self.path).header("host", &self.host)
        };
        for (name, value) in &self.headers {
            request = request.header(name, value);
        }
        request.body(Full::from(self.body.clone())).map_err(|e| e.to_string())
    }
}

/// An open HTTP connection, which is never reopened.
pub(crate) enum HttpConnection {
    Http1(http1::SendRequest<Full<Bytes>>),
    Http2(http2::SendRequest<Full<Bytes>>),
}

impl HttpConnection {
    pub(crate) fn http1(port: u16) -> Result<Self, String> {
        run(async {
            let (sender, connection) = http1::handshake(connect(port).await?).await?;
            tokio::spawn(connection);
            Ok(Self::Http1(sender))
        })
    }

    pub(crate) fn http2(port: u16) -> Result<Self, String> {
        run(async {
            let stream = connect(port).await?;
            let (sender, connection) = http2::handshake(TokioExecutor::new(), stream).await?;
            tokio::spawn(connection);
            Ok(Self::Http2(sender))
        })
    }

    pub(crate) fn http2_over_tls(
        port: u16,
        config: Arc<ClientConfig>,
        server_name: &str,
    ) -> Result<Self, String> {
        run(handshake_over_tls(port, config, server_name)).map(Self::Http2)
    }

    pub(crate) fn send(&mut self, call: &HttpCall) -> Result<HttpResponse, String> {
        let request = call.to_request(matches!(self, Self::Http2(_)))?;
        run(async {
            let response = match self {
                Self::Http1(sender) => {
                    sender.ready().await?;
                    sender.send_request(request).await?
                }
                Self::Http2(sender) => {
                    sender.ready().await?;
                    sender.send_request(request).await?
                }
            };
            let (head, body) = response.into_parts();
            let body = body.collect().await?;
            let mut headers = header_map(&head.headers);
            headers.extend(body.trailers().map(header_map).unwrap_or_default());
            let body = String::from_utf8_lossy(&body.to_bytes()).into_owned();
            Ok(HttpResponse { status: head.status.as_u16(), headers, body })
        })
    }
}

/// Sends a GET request on a new connection and returns the name of the backend. Any status other
/// than 200 is an error.
pub(crate) fn http(port: u16, path: &str) -> Result<String, String> {
    match HttpCall::get(path).send(port)? {
        HttpResponse { status: 200, body, .. } => Ok(body),
        HttpResponse { status, body, .. } => Err(format!("GET {path}: {status} {body}")),
    }
}

/// Like [`http`], but gives up after `timeout`. The request itself ends at [`CALL_TIMEOUT`].
pub(crate) fn http_within(
    timeout: Duration,
    port: u16,
    path: &'static str,
) -> Result<String, String> {
    let (sender, receiver) = std::sync::mpsc::sync_channel(1);
    std::thread::spawn(move || sender.send(http(port, path)).is_ok());
    receiver
        .recv_timeout(timeout)
        .unwrap_or_else(|_| Err(format!("no response within {timeout:?}")))
}

/// Waits until a GET request for `path` reaches the backend `name`.
#[track_caller]
pub(crate) fn wait_for_http(port: u16, path: &str, name: &str) {
    mesh::wait_eq(&format!("GET {path} reaches {name}"), name, || http(port, path));
}

/// Makes a unary call with tonic's client. Both messages are a `google.protobuf.StringValue`.
pub(crate) fn grpc(port: u16, message: &str) -> Result<String, String> {
    run(async {
        let endpoint = tonic::transport::Endpoint::from_shared(format!("http://127.0.0.1:{port}"))?;
        let mut client = tonic::client::Grpc::new(endpoint.connect().await?);
        client.ready().await?;
        let request = tonic::Request::new(message.to_owned());
        let codec = tonic_prost::ProstCodec::<String, String>::default();
        Ok(client.unary(request, "/test.Names/Get".parse()?, codec).await?.into_inner())
    })
}

/// Sends `trailers` to `/echo` over HTTP/2, once the body has returned. Returns the names of those
/// that have reached the backend.
pub(crate) fn echo_trailers(port: u16, trailers: &[&str]) -> Result<Vec<String>, String> {
    run(async {
        let (frames, receiver) = tokio::sync::mpsc::channel::<Result<_, std::io::Error>>(1);
        let body = StreamBody::new(tokio_stream::wrappers::ReceiverStream::new(receiver));
        let request = HttpCall::grpc("/echo").to_request(true)?.map(|_| body);
        let stream = connect(port).await?;
        let (mut sender, connection) = http2::handshake(TokioExecutor::new(), stream).await?;
        tokio::spawn(connection);
        let mut response = sender.send_request(request).await?.into_body();
        frames.send(Ok(Frame::data(Bytes::from("body")))).await?;
        response.frame().await.ok_or("the body has not returned")??;
        let mut sent = HeaderMap::new();
        for name in trailers {
            sent.append(name.parse::<hyper::header::HeaderName>()?, 0.into());
        }
        frames.send(Ok(Frame::trailers(sent))).await?;
        let received = response.collect().await?.trailers().map(header_map);
        Ok(received.unwrap_or_default().into_keys().collect())
    })
}

/// Makes a gRPC call to `/echo`, and sends each message only after the previous one has returned.
pub(crate) fn grpc_stream(
    port: u16,
    config: Arc<ClientConfig>,
    server_name: &str,
) -> Result<(), String> {
    run(async {
        let (frames, receiver) = tokio::sync::mpsc::channel::<Result<_, std::io::Error>>(1);
        let body = StreamBody::new(tokio_stream::wrappers::ReceiverStream::new(receiver));
        let request = HttpCall::grpc("/echo").to_request(true)?.map(|_| body);
        let mut sender = handshake_over_tls(port, config, server_name).await?;
        let mut response = sender.send_request(request).await?.into_body();
        let trailers = HeaderMap::from_iter([("grpc-status".parse()?, 0.into())]);
        let messages = ["one", "two"].map(|text| Frame::data(Bytes::from(text)));
        for frame in messages.into_iter().chain([Frame::trailers(trailers)]) {
            let expected = format!("{frame:?}");
            frames.send(Ok(frame)).await?;
            assert_eq!(format!("{:?}", response.frame().await.ok_or("no frame")??), expected);
        }
        Ok(())
    })
}

async fn handshake_over_tls<B>(
    port: u16,
    config: Arc<ClientConfig>,
    server_name: &str,
) -> Result<http2::SendRequest<B>, Box<dyn std::error::Error>>
where
    B: Body<Data = Bytes, Error: std::error::Error + Send + Sync> + Send + Unpin + 'static,
{
    let socket = connect(port).await?.into_inner();
    socket.set_nodelay(true)?;
    let stream = TlsConnector::from(config).connect(pki::sni(server_name), socket).await?;
    let (sender, connection) = http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await?;
    tokio::spawn(connection);
    Ok(sender)
}

async fn connect(port: u16) -> std::io::Result<TokioIo<tokio::net::TcpStream>> {
    tokio::net::TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await.map(TokioIo::new)
}

fn run<T>(call: impl Future<Output = Result<T, Box<dyn std::error::Error>>>) -> Result<T, String> {
    match RUNTIME.block_on(async { tokio::time::timeout(CALL_TIMEOUT, call).await }) {
        Ok(outcome) => outcome.map_err(|error| format!("{error:?}")),
        Err(_) => Err(format!("no response within {CALL_TIMEOUT:?}")),
    }
}
