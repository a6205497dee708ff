//! `-pprof-addr`: serves the proxy's profiles at the paths that `go tool pprof` expects.

use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderValue, Response, StatusCode, Uri, header::CONTENT_TYPE};
use http_body_util::Full;
use hyper::{server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use mesh::HostPort;
use profiles::{Profile, StackFormat};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::report::{Failure, ResultExt};

/// Maximum number of concurrent connections. Further connections wait in the listen backlog.
const MAX_CONNECTIONS: usize = 8;
/// Default duration of a CPU profile, in seconds.
const DEFAULT_PROFILE_SECONDS: u64 = 30;
const MAX_PROFILE_SECONDS: u64 = 3_600;
/// Delay after a failed `accept`. Such a failure usually means that the process has run out of file
/// descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_secs(1);

const TEXT_CONTENT_TYPE: &str = "text/plain; charset=utf-8";
const BINARY_CONTENT_TYPE: &str = "application/octet-stream";
const INDEX_PAGE: &str = "\
/debug/pprof/profile?seconds=30  CPU time by function
/debug/pprof/goroutine           stacks of all threads; text with ?debug=1
/debug/pprof/heap                resident memory by mapping
";

/// Serves profiles on the address, if one is given. Returns only if binding fails.
pub(super) async fn serve(addr: Option<&HostPort>) -> Result<(), Failure> {
    let Some(addr) = addr else { return std::future::pending().await };
    let listener = TcpListener::bind((&*addr.address, addr.port)).await;
    let listener = listener.context(&format!("Error listening on -pprof-addr {addr}"))?;
    tracing::info!("serving profiles on http://{addr}/debug/pprof/");
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            Some(_) = connections.join_next() => {}
            accepted = listener.accept(), if connections.len() < MAX_CONNECTIONS => match accepted {
                Ok((stream, _)) => drop(connections.spawn(serve_connection(stream))),
                Err(_) => sleep(ACCEPT_BACKOFF).await,
            },
        }
    }
}

async fn serve_connection(stream: TcpStream) {
    let service = service_fn(|request: http::Request<hyper::body::Incoming>| {
        let uri = request.uri().clone();
        async move {
            let (status, content_type, body) = match profile(&uri).await {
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

/// Returns the content type and body of the requested profile.
async fn profile(uri: &Uri) -> Result<(&'static str, Vec<u8>), (StatusCode, String)> {
    let parameter = |name: &str| {
        let pairs = uri.query().unwrap_or_default().split('&');
        pairs
            .filter_map(|pair| pair.split_once('='))
            .find(|(key, _)| *key == name)
            .map(|(_, value)| value)
    };
    let (content_type, body) = match uri.path().strip_prefix("/debug/pprof") {
        Some("" | "/") => (TEXT_CONTENT_TYPE, Ok(INDEX_PAGE.into())),
        Some("/profile") => {
            let seconds = parameter("seconds")
                .map_or(Some(DEFAULT_PROFILE_SECONDS), |text| text.parse().ok());
            let seconds = seconds.filter(|seconds| (1..=MAX_PROFILE_SECONDS).contains(seconds));
            let invalid = || {
                (
                    StatusCode::BAD_REQUEST,
                    format!("seconds must be between 1 and {MAX_PROFILE_SECONDS}"),
                )
            };
            let profile =
                profiles::capture_cpu_profile(Duration::from_secs(seconds.ok_or_else(invalid)?));
            (BINARY_CONTENT_TYPE, profile.await.map_err(|error| error.to_string()))
        }
        Some("/goroutine" | "/threadcreate") => {
            let (content_type, stack_format) = match parameter("debug") {
                None | Some("" | "0") => (BINARY_CONTENT_TYPE, StackFormat::Pprof),
                Some(_) => (TEXT_CONTENT_TYPE, StackFormat::Text),
            };
            (
                content_type,
                profiles::capture_stacks("", stack_format).await.map_err(|error| error.to_string()),
            )
        }
        Some("/heap" | "/allocs") => (BINARY_CONTENT_TYPE, heap_profile()),
        _ => {
            return Err((
                StatusCode::NOT_FOUND,
                format!("Unknown profile; available profiles:\n{INDEX_PAGE}"),
            ));
        }
    };
    Ok((content_type, body.map_err(|text| (StatusCode::INTERNAL_SERVER_ERROR, text))?))
}

fn heap_profile() -> Result<Vec<u8>, String> {
    let mut profile = Profile::new(&[("inuse_space", "bytes")]);
    for (stack, bytes) in profiles::resident_memory().map_err(|error| error.to_string())? {
        profile.add_sample(&stack, vec![i64::try_from(bytes).unwrap_or(i64::MAX)], None);
    }
    profile.encode().map_err(|error| error.to_string())
}
