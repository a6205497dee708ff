//! Sends the agent the calls that the proxy has observed.

use std::time::Duration;

use http::Method;
use mesh::traffic::Report;
use proxy::Counters;
use tokio::sync::watch::Receiver;
use tokio::time::{sleep, timeout};

use crate::acknowledge::Position;
use crate::agent_client::ClientFactory;
use crate::errors::ApiError;
use crate::transport::ApiRequest;

const INTERVAL: Duration = Duration::from_secs(1);
/// Interval until the first update, so that a new proxy is soon known to report.
const STARTUP_INTERVAL: Duration = Duration::from_millis(100);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// Reports the calls of the registered proxy `id`. The first report of each stream is sent even if
/// it is empty, which tells an idle proxy from one that cannot report.
///
/// A report that fails is dropped, because the agent would take its calls for current ones later.
pub(crate) async fn report_calls(
    connect: ClientFactory<'_>,
    id: &str,
    position: Receiver<Position>,
    counters: &Counters,
) {
    let path = format!("/v1/agent/connect/proxy-traffic/{id}");
    let mut accepted_stream = None;
    let mut ignored_stream = None;
    let mut cached_client = None;
    loop {
        let is_starting = position.borrow().total == 0;
        sleep(if is_starting { STARTUP_INTERVAL } else { INTERVAL }).await;
        let stream = position.borrow().stream;
        let Some(report) = counters.take_calls() else { continue };
        let is_known = accepted_stream == Some(stream);
        if ignored_stream == Some(stream) || is_known && report.batches.is_empty() {
            continue;
        }
        let Ok(body) = serde_json::to_value(Report { stream, ..report }) else { continue };
        // A new stream may have a new token.
        let Ok(client) = cached_client.take().filter(|_| is_known).map_or_else(connect, Ok) else {
            continue;
        };
        let sending = client.send(&ApiRequest::new(Method::PUT, &path).json(&body));
        let result = timeout(REQUEST_TIMEOUT, sending).await;
        // An idle connection would count against the agent's limit per client address.
        client.close_idle_connection();
        match result {
            Ok(Ok(_)) => (accepted_stream, cached_client) = (Some(stream), Some(client)),
            // The stream has ended, or the agent's `http_config` rejects reports.
            Ok(Err(ApiError::Status { code: 404 | 409, .. })) => ignored_stream = Some(stream),
            Ok(Err(ApiError::Status { code: 403, .. })) if !is_known => {
                ignored_stream = Some(stream)
            }
            Ok(Err(error)) => tracing::debug!("cannot report calls to the agent: {error}"),
            Err(_) => tracing::debug!("the report of calls to the agent timed out"),
        }
    }
}
