//! Tells the agent how much of its configuration stream the proxy has applied.

use std::time::Duration;

use http::Method;
use mesh::plan::{Acknowledgement, Message};
use proxy::Counters;
use tokio::sync::watch::Receiver;
use tokio::time::{Instant, sleep, timeout};

use crate::agent_client::ClientFactory;
use crate::errors::ApiError;
use crate::spare::SpareDescriptor;
use crate::transport::ApiRequest;

const PATH: &str = "/v1/agent/connect/proxy-ack";
/// Maximum time by which the announcement of an exit delays it.
const EXIT_TIMEOUT: Duration = Duration::from_secs(1);
/// Time that new listeners get to bind before their errors are read.
const BIND_DELAY: Duration = Duration::from_millis(100);
/// Minimum time between acknowledgements, so that a burst of updates costs one request.
const MIN_INTERVAL: Duration = Duration::from_secs(1);
/// Interval at which errors are read again without an update. Also the timeout of a request.
const RECHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Time after which an acknowledgement is repeated, so that the agent notices a frozen proxy.
const REPEAT_INTERVAL: Duration = Message::HEARTBEAT_INTERVAL.saturating_mul(2);

/// The last update that was passed to the proxy.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Position {
    pub(crate) stream: u64,
    /// The update's number in its stream, from 1.
    pub(crate) in_stream: u64,
    /// The update's number among all that the proxy was passed.
    pub(crate) total: u64,
    /// The index of the last list of removed hosts.
    pub(crate) removals_index: Option<u64>,
}

/// Tells the agent that the proxy `id` exits on purpose. If that fails, the exit counts as a crash.
pub(crate) async fn announce_exit(
    connect: ClientFactory<'_>,
    id: &str,
    position: &Receiver<Position>,
    other_processes: usize,
    counters: &Counters,
) {
    let Position { stream, in_stream: updates, total, removals_index } = *position.borrow();
    if total == 0 {
        return;
    }
    let announcing = async {
        counters.wait_until_applied(total).await;
        let error = counters.bind_error();
        let ack = Acknowledgement {
            stream,
            updates,
            error,
            removals_index,
            stopping: true,
            other_processes,
        };
        let (Ok(body), Ok(client)) = (serde_json::to_value(&ack), connect()) else { return };
        let path = format!("{PATH}/{id}");
        let sending = client.send(&ApiRequest::new(Method::PUT, &path).json(&body));
        if let Err(error) = sending.await {
            tracing::debug!("cannot announce the exit to the agent: {error}");
        }
    };
    let _ = timeout(EXIT_TIMEOUT, announcing).await;
}

/// Acknowledges the updates of the registered proxy `id`, until `position` closes.
pub(crate) async fn acknowledge_updates(
    connect: ClientFactory<'_>,
    id: &str,
    mut position: Receiver<Position>,
    mut other_processes: Receiver<usize>,
    counters: &Counters,
) {
    let path = format!("{PATH}/{id}");
    let mut delivered = None;
    let mut ignored_stream = None;
    let mut repeat_at = Instant::now();
    let mut cached_client = None;
    let mut spare = SpareDescriptor::default();
    loop {
        let changed = async {
            tokio::select! {
                result = position.changed() => result,
                result = other_processes.changed() => result,
            }
        };
        if let Ok(Err(_)) = timeout(RECHECK_INTERVAL, changed).await {
            return;
        }
        let Position { stream, in_stream, total, removals_index } = *position.borrow_and_update();
        if total == 0 || ignored_stream == Some(stream) {
            continue;
        }
        counters.wait_until_applied(total).await;
        sleep(BIND_DELAY).await;
        let ack = Acknowledgement {
            stream,
            updates: in_stream,
            error: counters.bind_error(),
            removals_index,
            stopping: false,
            other_processes: *other_processes.borrow_and_update(),
        };
        if delivered.as_ref() == Some(&ack) && Instant::now() < repeat_at {
            continue;
        }
        let Ok(body) = serde_json::to_value(&ack) else { return };
        spare.release();
        // A new client reads the token and certificate files, so one is made only after a failure.
        let Ok(client) = cached_client.take().map_or_else(connect, Ok) else { continue };
        let sending = client.send(&ApiRequest::new(Method::PUT, &path).json(&body));
        let result = timeout(RECHECK_INTERVAL, sending).await;
        spare.reclaim(&*client);
        match result {
            Ok(Ok(_)) => {
                (delivered, cached_client) = (Some(ack), Some(client));
                repeat_at = Instant::now() + REPEAT_INTERVAL;
            }
            // The stream has ended.
            Ok(Err(ApiError::Status { code: 404 | 409, .. })) => ignored_stream = Some(stream),
            // The configuration stream reports the same errors.
            Ok(Err(_)) | Err(_) => {}
        }
        sleep(MIN_INTERVAL).await;
    }
}
