//! `-pprof-addr`: serves the proxy's profiles at the paths that `go tool pprof` expects.

use std::time::Duration;

use http::{StatusCode, Uri};
use mesh::HostPort;
use profiles::{Profile, StackFormat};
use proxy::Handover;

use super::web_server::{self, Page, TEXT_CONTENT_TYPE};
use crate::report::{Failure, ResultExt};

/// Default duration of a CPU profile, in seconds.
const DEFAULT_PROFILE_SECONDS: u64 = 30;
const MAX_PROFILE_SECONDS: u64 = 3_600;

const BINARY_CONTENT_TYPE: &str = "application/octet-stream";
const INDEX_PAGE: &str = "\
/debug/pprof/profile?seconds=30  CPU time by function
/debug/pprof/goroutine           stacks of all threads; text with ?debug=1
/debug/pprof/heap                resident memory by mapping
";

/// Serves profiles on the address, if one is given. Returns only if binding fails.
pub(super) async fn serve(addr: Option<&HostPort>, handover: &Handover) -> Result<(), Failure> {
    let Some(addr) = addr else { return std::future::pending().await };
    let listener = web_server::bind("pprof", addr, handover).await;
    let listener = listener.context(&format!("Error listening on -pprof-addr {addr}"))?;
    tracing::info!("serving profiles on http://{addr}/debug/pprof/");
    match web_server::serve(listener, handover, profile).await {}
}

async fn profile(uri: Uri) -> Page {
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
