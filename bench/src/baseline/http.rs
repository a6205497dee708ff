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

use super::commit::CommitLog;
use super::relay::{RELAY_PATH, Relay};

const MAX_RESPONSE_BYTES: usize = 16 << 20;
/// The body of the responses that fit in it, which then cost no allocation.
static RESPONSE_FILLER: [u8; 1 << 20] = [b'x'; 1 << 20];

/// Serves connections until accepting one fails.
pub(super) async fn serve_connections(
    listener: TcpListener,
    log: Arc<CommitLog>,
) -> io::Result<()> {
    // Number of wakeups so far. A blocked request completes once this exceeds the count in its
    // path.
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
        // The connection tasks are not joined, because the process is always ended by a signal.
        tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
    }
}

async fn handle(
    request: Request<Incoming>,
    log: &CommitLog,
    wakeups: &watch::Sender<usize>,
    relay: &Relay,
) -> Response<Full<Bytes>> {
    let path = request.uri().path().to_owned();
    if request.method() == Method::PUT {
        if path == "/waking" {
            wakeups.send_modify(|count| *count += 1);
            return ok_response(Bytes::from_static(b"true"));
        }
        let body = request.into_body().collect().await.map(|body| body.to_bytes());
        let Ok(bytes) = body else { return internal_error() };
        if !log.append(bytes).await {
            return internal_error();
        }
        if path == RELAY_PATH {
            wakeups.send_modify(|count| *count += 1);
        } else if let Some(port) = path.strip_prefix("/relayed/") {
            let Ok(port) = port.parse() else { return internal_error() };
            relay.forward(port);
        }
        return ok_response(Bytes::from_static(b"true"));
    }
    let mut parts = path.split('/').skip(2).map(|part| part.parse::<usize>().ok());
    let Some(bytes) = parts.next().flatten().filter(|bytes| *bytes <= MAX_RESPONSE_BYTES) else {
        return internal_error();
    };
    let body =
        RESPONSE_FILLER.get(..bytes).map_or_else(|| vec![b'x'; bytes].into(), Bytes::from_static);
    if let Some(seen) = parts.next().flatten() {
        // `wait_for` cannot fail, because the sender outlives every request.
        let _ = wakeups.subscribe().wait_for(|count| *count > seen).await;
    }
    ok_response(body)
}

fn ok_response(body: Bytes) -> Response<Full<Bytes>> {
    Response::new(Full::new(body))
}

fn internal_error() -> Response<Full<Bytes>> {
    let mut response = ok_response(Bytes::new());
    *response.status_mut() = StatusCode::INTERNAL_SERVER_ERROR;
    response
}
