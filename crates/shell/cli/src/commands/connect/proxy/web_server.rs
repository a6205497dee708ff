//! A minimal HTTP server for the proxy's profiles and metrics.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderValue, Response, StatusCode, Uri, header::CONTENT_TYPE};
use http_body_util::Full;
use hyper::{server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use mesh::HostPort;
use proxy::{Handover, Stage};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::sleep;

/// Maximum number of concurrent connections. Further connections wait in the listen backlog.
const MAX_CONNECTIONS: usize = 8;
/// Delay after a failed `accept`. Such a failure usually means that the process has run out of file
/// descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_secs(1);

pub(super) const TEXT_CONTENT_TYPE: &str = "text/plain; charset=utf-8";

/// A content type with a body, or an error status with a message.
pub(super) type Page = Result<(&'static str, Vec<u8>), (StatusCode, String)>;

/// Listens on `address`, with the previous process's socket if it had one for this `purpose`.
pub(super) async fn bind(
    purpose: &str,
    address: &HostPort,
    handover: &Handover,
) -> std::io::Result<Arc<TcpListener>> {
    let bind = TcpListener::bind((&*address.address, address.port));
    handover.listen_tcp(format!("{purpose} {address}"), bind).await
}

/// Serves the page that `respond` returns for each request, until the process retires.
pub(super) async fn serve<F: Future<Output = Page> + Send + 'static>(
    listener: Arc<TcpListener>,
    handover: &Handover,
    respond: impl Fn(Uri) -> F + Clone + Send + 'static,
) -> Infallible {
    // The old process describes the proxy until this one has taken over.
    handover.wait_for(|stage| stage != Stage::Starting).await;
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            biased;
            () = handover.retired() => break,
            Some(_) = connections.join_next() => {}
            accepted = listener.accept(), if connections.len() < MAX_CONNECTIONS => match accepted {
                Ok((stream, _)) => drop(connections.spawn(serve_connection(stream, respond.clone()))),
                Err(_) => sleep(ACCEPT_BACKOFF).await,
            },
        }
    }
    drop(listener);
    while connections.join_next().await.is_some() {}
    std::future::pending().await
}

async fn serve_connection<F: Future<Output = Page>>(stream: TcpStream, respond: impl Fn(Uri) -> F) {
    let service = service_fn(move |request: http::Request<hyper::body::Incoming>| {
        let page = respond(request.uri().clone());
        async move {
            let (status, content_type, body) = match page.await {
                Ok((content_type, body)) => (StatusCode::OK, content_type, body),
                Err((status, text)) => (status, TEXT_CONTENT_TYPE, text.into_bytes()),
            };
            let mut response = Response::new(Full::new(Bytes::from(body)));
            *response.status_mut() = status;
            response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
            Ok::<_, Infallible>(response)
        }
    });
    let mut builder = http1::Builder::new();
    // hyper enforces its header read timeout only if a timer is set.
    builder.timer(TokioTimer::new()).keep_alive(false);
    // Errors such as a client disconnect affect only this connection and are ignored.
    let _ = builder.serve_connection(TokioIo::new(stream), service).await;
}
