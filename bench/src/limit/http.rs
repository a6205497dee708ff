//! HTTP handler of the baseline server.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::net::TcpListener;
use tokio::sync::watch;

use super::commit::Log;
use super::relay::{RELAY_PATH, Relay};

const MAX_RESPONSE_BYTES: usize = 1 << 20;
static FILL: [u8; MAX_RESPONSE_BYTES] = [b'x'; MAX_RESPONSE_BYTES];

/// Serves connections until accepting one fails.
pub(super) async fn accept(listener: TcpListener, log: Arc<Log>) -> io::Result<()> {
    // Wake-up counter. A blocked request completes when it increases.
    let wakeups = Arc::new(watch::Sender::new(0_usize));
    let relay = Relay::default();
    loop {
        let (stream, _) = listener.accept().await?;
        stream.set_nodelay(true)?;
        let (log, wakeups, relay) = (Arc::clone(&log), Arc::clone(&wakeups), relay.clone());
        let service = service_fn(move |request| {
            let (log, wakeups, relay) = (Arc::clone(&log), Arc::clone(&wakeups), relay.clone());
            async move { Ok::<_, Infallible>(handle(request, &log, &wakeups, &relay).await) }
        });
        // Connections are detached, since the process is ended by a signal.
        tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
    }
}

async fn handle(
    request: Request<Incoming>,
    log: &Log,
    wakeups: &watch::Sender<usize>,
    relay: &Relay,
) -> Response<Full<Bytes>> {
    let path = request.uri().path().to_owned();
    if request.method() == Method::PUT {
        if path == "/waking" {
            wakeups.send_modify(|count| *count += 1);
            return respond(Bytes::from_static(b"true"));
        }
        let body = request.into_body().collect().await.map(|body| body.to_bytes());
        let Ok(bytes) = body else { return failed() };
        if !log.append(bytes).await {
            return failed();
        }
        if path == RELAY_PATH {
            wakeups.send_modify(|count| *count += 1);
        } else if let Some(port) = path.strip_prefix("/relayed/") {
            let Ok(port) = port.parse() else { return failed() };
            relay.forward(port);
        }
        return respond(Bytes::from_static(b"true"));
    }
    let mut parts = path.split('/').skip(2).map(|part| part.parse::<usize>().ok());
    let Some(body) = parts.next().flatten().and_then(|bytes| FILL.get(..bytes)) else {
        return failed();
    };
    if let Some(seen) = parts.next().flatten() {
        // The sender outlives every request.
        let _ = wakeups.subscribe().wait_for(|count| *count > seen).await;
    }
    respond(Bytes::from_static(body))
}

fn respond(body: Bytes) -> Response<Full<Bytes>> {
    Response::new(Full::new(body))
}

fn failed() -> Response<Full<Bytes>> {
    let mut response = respond(Bytes::new());
    *response.status_mut() = StatusCode::INTERNAL_SERVER_ERROR;
    response
}
