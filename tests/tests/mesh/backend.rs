//! Applications behind the proxies, which record what reaches them.
//!
//! Envoy connects to the application before it authorizes a TCP caller, so a test of a denial
//! looks at bytes and requests, never at connections.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use futures_util::stream;
use http_body_util::{BodyExt, Either, StreamBody};
use hyper::body::{Body, Frame, Incoming};
use hyper::header::{HeaderMap, HeaderValue};
use hyper::service::service_fn;
use hyper::{Request, Response, Version};
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use product_tests::{mesh, ports};
use tokio::runtime::Runtime;

/// Listens on a port that may just have been closed. A child that another thread is spawning holds
/// the previous socket until it executes its program.
pub(crate) fn listen(port: u16) -> TcpListener {
    mesh::wait(&format!("port {port} is free"), || {
        TcpListener::bind((Ipv4Addr::LOCALHOST, port)).map_err(|e| e.to_string())
    })
}

/// A TCP server that answers each line with `NAME:LINE`. It runs until the process ends.
pub(crate) struct TcpBackend {
    pub(crate) port: u16,
    received: Arc<Mutex<Vec<u8>>>,
}

impl TcpBackend {
    pub(crate) fn start(name: &str) -> Self {
        let port = ports::free_port();
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).unwrap();
        let received = Arc::<Mutex<Vec<u8>>>::default();
        let (name, record) = (name.to_owned(), Arc::clone(&received));
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let (name, record) = (name.clone(), Arc::clone(&record));
                std::thread::spawn(move || echo_lines(&stream, &name, &record));
            }
        });
        Self { port, received }
    }

    /// Returns `true` if `text` was part of a line on any connection.
    pub(crate) fn has_received(&self, text: &str) -> bool {
        String::from_utf8_lossy(&self.received.lock().unwrap()).contains(text)
    }
}

fn echo_lines(mut stream: &TcpStream, name: &str, record: &Mutex<Vec<u8>>) {
    let mut reader = BufReader::new(stream);
    loop {
        let mut line = Vec::new();
        let is_open = reader.read_until(b'\n', &mut line).is_ok_and(|length| length > 0);
        record.lock().unwrap().extend_from_slice(&line);
        if !is_open || stream.write_all(&[name.as_bytes(), b":", &line].concat()).is_err() {
            return;
        }
    }
}

/// A request as an [`HttpBackend`] received it.
#[derive(Debug, Clone)]
pub(crate) struct ReceivedRequest {
    pub(crate) is_http2: bool,
    pub(crate) method: String,
    /// The path with its query string.
    pub(crate) path: String,
    /// Headers by lowercase name, with repeated values joined by commas. It includes `host`.
    pub(crate) headers: BTreeMap<String, String>,
    pub(crate) body: String,
}

#[derive(Default)]
struct HttpState {
    requests: Vec<ReceivedRequest>,
    /// Status of the next responses, and their number.
    failures: (u16, usize),
}

/// An HTTP/1.1 and HTTP/2 server that responds with its name as the body. It stops on drop.
///
/// A request with the header `x-hang` gets no response, and one with a gRPC content type gets the
/// trailer `grpc-status: 0`. The path `/echo` streams the request's body and trailers back.
pub(crate) struct HttpBackend {
    pub(crate) port: u16,
    state: Arc<Mutex<HttpState>>,
    _runtime: Runtime,
}

impl HttpBackend {
    pub(crate) fn start(name: &str) -> Self {
        Self::start_on(name, ports::free_port())
    }

    pub(crate) fn start_on(name: &str, port: u16) -> Self {
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime = builder.worker_threads(1).enable_all().build().unwrap();
        let listener = listen(port);
        listener.set_nonblocking(true).unwrap();
        let state = Arc::<Mutex<HttpState>>::default();
        let (name, shared) = (Bytes::from(name.to_owned()), Arc::clone(&state));
        let service = service_fn(move |request| respond(request, name.clone(), shared.clone()));
        runtime.spawn(async move {
            let listener = tokio::net::TcpListener::from_std(listener).unwrap();
            while let Ok((stream, _)) = listener.accept().await {
                let service = service.clone();
                tokio::spawn(async move {
                    let server = auto::Builder::new(TokioExecutor::new());
                    drop(server.serve_connection(TokioIo::new(stream), service).await);
                });
            }
        });
        Self { port, state, _runtime: runtime }
    }

    pub(crate) fn requests(&self) -> Vec<ReceivedRequest> {
        self.state.lock().unwrap().requests.clone()
    }

    /// Returns the last request with `text` in its path, a header value or its body.
    pub(crate) fn find(&self, text: &str) -> Option<ReceivedRequest> {
        self.requests().into_iter().rfind(|request| {
            let mut parts = request.headers.values().chain([&request.path, &request.body]);
            parts.any(|part| part.contains(text))
        })
    }

    pub(crate) fn has_received(&self, text: &str) -> bool {
        self.find(text).is_some()
    }

    /// Responds to the next `count` requests with `status`.
    pub(crate) fn fail_next(&self, count: usize, status: u16) {
        self.state.lock().unwrap().failures = (status, count);
    }
}

async fn respond(
    request: Request<Incoming>,
    name: Bytes,
    state: Arc<Mutex<HttpState>>,
) -> Result<Response<Either<Incoming, impl Body<Data = Bytes, Error = Infallible>>>, Infallible> {
    let (head, body) = request.into_parts();
    if head.uri.path() == "/echo" {
        return Ok(Response::new(Either::Left(body)));
    }
    let body = body.collect().await.map(|body| body.to_bytes()).unwrap_or_default();
    let mut headers = header_map(&head.headers);
    headers.extend(head.uri.authority().map(|host| ("host".to_owned(), host.to_string())));
    let is_grpc = headers.get("content-type").is_some_and(|kind| kind.contains("/grpc"));
    let status = {
        let mut state = state.lock().unwrap();
        state.requests.push(ReceivedRequest {
            is_http2: head.version == Version::HTTP_2,
            method: head.method.to_string(),
            path: head.uri.path_and_query().map(ToString::to_string).unwrap_or_default(),
            headers,
            body: String::from_utf8_lossy(&body).into_owned(),
        });
        let (status, remaining) = state.failures;
        state.failures.1 = remaining.saturating_sub(1);
        if remaining > 0 { status } else { 200 }
    };
    if head.headers.contains_key("x-hang") {
        std::future::pending::<()>().await;
    }
    let mut response = Response::builder().status(status);
    let mut frames = vec![Ok::<_, Infallible>(Frame::data(name.clone()))];
    if is_grpc {
        response = response.header("content-type", "application/grpc");
        let mut trailers = HeaderMap::new();
        trailers.insert("grpc-status", HeaderValue::from_static("0"));
        frames.push(Ok(Frame::trailers(trailers)));
    } else {
        response = response.header("content-length", name.len());
    }
    Ok(response.body(Either::Right(StreamBody::new(stream::iter(frames)))).unwrap())
}

pub(crate) fn header_map(headers: &HeaderMap) -> BTreeMap<String, String> {
    let join = |name| {
        let values = headers.get_all(name).iter();
        values.map(|value| String::from_utf8_lossy(value.as_bytes())).collect::<Vec<_>>().join(",")
    };
    headers.keys().map(|name| (name.to_string(), join(name))).collect()
}
