//! An HTTP/1.1 server and an HTTP/2 server that do what a generated call says, and record it.

use std::io::{self, BufReader, Write};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use hyper::body::Incoming;
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use product_tests::ports;
use tokio::runtime::Runtime;

use super::generate::{Behaviour, Call, Content};
use super::message::{Http2Body, ID, Message, http2_body, http2_headers, to_http1};

/// Maximum number of concurrent requests on an HTTP/2 connection.
pub(super) const MAX_STREAMS: usize = 4;

type Scripts = Arc<Mutex<Vec<Arc<Script>>>>;

pub(super) struct Application {
    pub(super) http1_port: u16,
    pub(super) http2_port: u16,
    scripts: Scripts,
}

/// One call, with the requests that have arrived for it.
pub(super) struct Script {
    pub(super) id: usize,
    call: Call,
    requests: Mutex<Vec<Message>>,
    /// Each request that is being held has a clone.
    held: Arc<()>,
}

impl Script {
    pub(super) fn requests(&self) -> Vec<Message> {
        self.requests.lock().unwrap().clone()
    }

    pub(super) fn held(&self) -> usize {
        Arc::strong_count(&self.held) - 1
    }

    /// Records a request, and returns the status of its response.
    fn record(&self, request: Message) -> u16 {
        let mut requests = self.requests.lock().unwrap();
        requests.push(request.normalize());
        match self.call.behaviour {
            Behaviour::Conflict(count) if requests.len() <= count => 409,
            _ => self.call.status,
        }
    }
}

impl Application {
    pub(super) fn start(runtime: &Runtime) -> Self {
        let scripts = Scripts::default();
        let http1_port = ports::free_port();
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, http1_port)).unwrap();
        let shared = Arc::clone(&scripts);
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let scripts = Arc::clone(&shared);
                std::thread::spawn(move || serve_http1(&stream, &scripts));
            }
        });
        let http2_port = ports::free_port();
        let listener = tokio::net::TcpListener::bind((Ipv4Addr::LOCALHOST, http2_port));
        runtime.spawn(serve_http2(runtime.block_on(listener).unwrap(), Arc::clone(&scripts)));
        Self { http1_port, http2_port, scripts }
    }

    pub(super) fn expect(&self, call: &Call) -> Arc<Script> {
        let mut scripts = self.scripts.lock().unwrap();
        let id = scripts.len();
        let requests = Mutex::default();
        scripts.push(Arc::new(Script { id, call: call.clone(), requests, held: Arc::default() }));
        Arc::clone(&scripts[id])
    }
}

fn find(scripts: &Scripts, request: &Message) -> Option<Arc<Script>> {
    scripts.lock().unwrap().get(request.header(ID)?.parse::<usize>().ok()?).cloned()
}

fn serve_http1(mut stream: &TcpStream, scripts: &Scripts) -> Option<()> {
    stream.set_nodelay(true).ok()?;
    let mut reader = BufReader::new(stream);
    let last = loop {
        let Some(mut request) = Message::read_http1_head(&mut reader) else {
            break b"HTTP/1.1 400 Bad Request\r\n\r\n".to_vec();
        };
        let script = find(scripts, &request)?;
        let call = &script.call;
        let is_early = call.behaviour == Behaviour::RespondEarly;
        if !is_early {
            if request.header("expect").is_some() {
                stream.write_all(b"HTTP/1.1 100 Continue\r\n\r\n").ok()?;
            }
            request = request.read_http1_body(&mut reader)?;
        }
        let option = if is_early { "close" } else { "keep-alive" };
        let start = format!("HTTP/1.1 {} X\r\nConnection: {option}", script.record(request));
        let [head, body] = to_http1(&start, script.id, &call.response);
        match call.behaviour {
            Behaviour::Hold(_) => {
                let _held = Arc::clone(&script.held);
                return io::copy(&mut reader, &mut io::sink()).ok().map(drop);
            }
            Behaviour::Raw(text) => break text.into(),
            Behaviour::RespondEarly => break [head, body].concat(),
            Behaviour::Truncate => break [&head, &body[..body.len() / 2]].concat(),
            _ if call.method == "HEAD" => stream.write_all(&head).ok()?,
            _ => stream.write_all(&[head, body].concat()).ok()?,
        }
    };
    stream.write_all(&last).ok()?;
    stream.shutdown(Shutdown::Write).ok()?;
    io::copy(&mut reader, &mut io::sink()).ok().map(drop)
}

async fn serve_http2(listener: tokio::net::TcpListener, scripts: Scripts) {
    let service = service_fn(move |request| {
        let scripts = Arc::clone(&scripts);
        async move {
            respond(request, &scripts).await.ok_or_else(|| io::Error::other("invalid request"))
        }
    });
    let mut server = http2::Builder::new(TokioExecutor::new());
    server.max_concurrent_streams(MAX_STREAMS as u32);
    while let Ok((stream, _)) = listener.accept().await {
        stream.set_nodelay(true).unwrap();
        tokio::spawn(server.serve_connection(TokioIo::new(stream), service.clone()));
    }
}

async fn respond(request: Request<Incoming>, scripts: &Scripts) -> Option<Response<Http2Body>> {
    let (head, body) = request.into_parts();
    let start = format!("{} {}", head.method, head.uri.path_and_query()?);
    let mut request = Message::from_http2_head(start, &head.headers);
    request.add_header("host", head.uri.authority()?.as_str());
    let script = find(scripts, &request)?;
    let call = &script.call;
    if call.behaviour == Behaviour::RespondEarly {
        tokio::spawn(Message::default().read_http2_body(body));
    } else {
        request = request.read_http2_body(body).await?;
    }
    let status = script.record(request);
    if let Behaviour::Hold(_) = call.behaviour {
        let _held = Arc::clone(&script.held);
        std::future::pending::<()>().await;
    }
    let content = if call.method == "HEAD" { &Content::default() } else { &call.response };
    let mut response = Response::new(http2_body(content, call.behaviour == Behaviour::Truncate));
    *response.status_mut() = status.try_into().ok()?;
    *response.headers_mut() = http2_headers(script.id, &call.response);
    Some(response)
}
