//! The applications of one host, with their sidecars.

use std::collections::BTreeMap;
use std::error::Error;
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use product_tests::hosts::Host;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::Instant;

use super::{Protocol, spawn_on};

type Failure = Box<dyn Error + Send + Sync>;

/// Number of arrivals of each request, at all hosts. A test with hosts has a process of its own.
static ARRIVALS: Mutex<BTreeMap<u64, usize>> = Mutex::new(BTreeMap::new());

/// Returns the numbers of the requests that have arrived more than once.
pub(crate) fn repeated_requests() -> Vec<u64> {
    let arrivals = ARRIVALS.lock().unwrap();
    assert!(!arrivals.is_empty(), "no request has arrived");
    arrivals.iter().filter(|(_, count)| **count > 1).map(|(number, _)| *number).collect()
}

/// The response to an HTTP request. Health checks only connect, so they always pass.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Behavior {
    pub(crate) status: u16,
    pub(crate) latency: Duration,
}

impl Behavior {
    pub(crate) const HEALTHY: Self = Self { status: 200, latency: Duration::ZERO };
}

#[derive(Debug, Clone)]
pub(crate) struct Applications {
    host_name: String,
    behavior: Arc<Mutex<Behavior>>,
}

impl Applications {
    /// Starts one for each protocol. They run until the test's process exits.
    pub(crate) fn start(host: &Host) -> Self {
        let behavior = Arc::new(Mutex::new(Behavior::HEALTHY));
        let applications = Self { host_name: host.name.clone(), behavior };
        for protocol in Protocol::ALL {
            let port = protocol.application_port();
            let listener = host.inside(|| std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, port)));
            spawn_on(host, applications.clone().accept(listener.unwrap(), protocol));
            let name = protocol.service();
            host.start(&format!("consul connect run {name} -port {port}")).wait_ready();
        }
        applications
    }

    pub(crate) fn set_behavior(&self, behavior: Behavior) {
        *self.behavior.lock().unwrap() = behavior;
    }

    async fn accept(self, listener: std::net::TcpListener, protocol: Protocol) {
        listener.set_nonblocking(true).unwrap();
        let listener = TcpListener::from_std(listener).unwrap();
        loop {
            let (stream, _) = listener.accept().await.unwrap();
            tokio::spawn(self.clone().serve(stream, protocol));
        }
    }

    async fn serve(self, mut stream: TcpStream, protocol: Protocol) -> Result<(), Failure> {
        stream.set_nodelay(true)?;
        let applications = self.clone();
        let service = service_fn(move |request| applications.clone().respond(request));
        match protocol {
            Protocol::Tcp => {
                let mut line = String::new();
                BufReader::new(&mut stream).read_line(&mut line).await?;
                stream.write_all(self.record(&line).unwrap_or_default().as_bytes()).await?;
            }
            Protocol::Http1 => {
                http1::Builder::new().serve_connection(TokioIo::new(stream), service).await?;
            }
            Protocol::Http2 => {
                let server = http2::Builder::new(TokioExecutor::new());
                server.serve_connection(TokioIo::new(stream), service).await?;
            }
        }
        Ok(())
    }

    async fn respond(self, request: Request<Incoming>) -> hyper::Result<Response<Full<Bytes>>> {
        let Behavior { status, latency } = *self.behavior.lock().unwrap();
        let due = Instant::now() + latency;
        // The path repeats the body, so that a request counts even if only its head arrives.
        let body = self.record(request.uri().path()).unwrap_or_default();
        request.collect().await?;
        // This is the emulated application's own latency, and no wait for the product.
        tokio::time::sleep_until(due).await;
        Ok(Response::builder().status(status).body(Full::from(body)).unwrap())
    }

    /// Counts a request, and returns its response. Returns `None` for a probe.
    fn record(&self, request: &str) -> Option<String> {
        let (number, length) = request.trim().strip_prefix('/')?.split_once('/')?;
        let length: usize = length.parse().ok()?;
        *ARRIVALS.lock().unwrap().entry(number.parse().ok()?).or_default() += 1;
        Some(format!("{:length$}\n", self.host_name))
    }
}
