//! Sends the agent the calls that the proxy has observed.

use std::time::Duration;

use http::Method;
use mesh::traffic::{Batch, Report};
use tokio::sync::watch::Receiver;
use tokio::time::{Instant, sleep, timeout};

use crate::acknowledge::Position;
use crate::agent_client::ClientFactory;
use crate::errors::ApiError;
use crate::spare::SpareDescriptor;
use crate::transport::ApiRequest;

const INTERVAL: Duration = Duration::from_secs(1);
/// Interval between attempts to report until the first configuration has arrived. It is short, so
/// that the agent soon knows that a new proxy reports.
const STARTUP_INTERVAL: Duration = Duration::from_millis(100);
/// Interval between empty reports. The agent counts a proxy as not reporting after it misses three.
const IDLE_INTERVAL: Duration = Duration::from_secs(3);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// Reports the calls of the registered proxy `id`. Empty reports, at the start of a stream and
/// periodically, let the agent tell an idle proxy from one that cannot report.
///
/// A report that cannot be delivered is dropped, because the agent would later mistake its calls
/// for current ones. If it contained failed calls, the next report is marked as truncated, so that
/// the proxy does not appear idle.
pub(crate) async fn report_calls(
    connect: ClientFactory<'_>,
    id: &str,
    position: Receiver<Position>,
    mut take_calls: impl FnMut() -> Option<Report>,
) {
    let path = format!("/v1/agent/connect/proxy-traffic/{id}");
    let mut accepted_stream = None;
    let mut ignored_stream = None;
    let mut cached_client = None;
    let mut spare = SpareDescriptor::default();
    let mut has_lost_failures = false;
    let mut idle_until = Instant::now();
    loop {
        let is_starting = position.borrow().total == 0;
        sleep(if is_starting { STARTUP_INTERVAL } else { INTERVAL }).await;
        let stream = position.borrow().stream;
        let Some(report) = take_calls() else { continue };
        let is_known = accepted_stream == Some(stream);
        let is_truncated = report.is_truncated || is_known && has_lost_failures;
        let now = Instant::now();
        let can_wait = is_known && report.batches.is_empty() && !is_truncated && now < idle_until;
        if ignored_stream == Some(stream) || can_wait {
            continue;
        }
        idle_until = now + IDLE_INTERVAL;
        has_lost_failures |= report.batches.iter().any(Batch::has_failures);
        let Ok(body) = serde_json::to_value(Report { stream, is_truncated, ..report }) else {
            continue;
        };
        spare.release();
        // Create a new client for a new stream, because the token may have changed.
        let Ok(client) = cached_client.take().filter(|_| is_known).map_or_else(connect, Ok) else {
            continue;
        };
        let sending = client.send(&ApiRequest::new(Method::PUT, &path).json(&body));
        let result = timeout(REQUEST_TIMEOUT, sending).await;
        spare.reclaim(&*client);
        match result {
            Ok(Ok(_)) => {
                accepted_stream = Some(stream);
                cached_client = Some(client);
                has_lost_failures = false;
            }
            // Stop reporting for this stream: it has ended, or the agent's `http_config` rejects
            // reports.
            Ok(Err(ApiError::Status { code: 404 | 409, .. })) => ignored_stream = Some(stream),
            Ok(Err(ApiError::Status { code: 403, .. })) if !is_known => {
                ignored_stream = Some(stream)
            }
            Ok(Err(error)) => tracing::debug!("cannot report calls to the agent: {error}"),
            Err(_) => tracing::debug!("the report of calls to the agent timed out"),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::future::{pending, ready};
    use std::rc::Rc;

    use bytes::Bytes;
    use model::mesh::traffic::{Direction, FlowKey, Reason};

    use super::*;
    use crate::errors::SessionError;
    use crate::transport::{Lines, Pending, Transport};

    /// Notes whether each report is truncated, and responds only to empty ones.
    struct FakeAgent(Rc<RefCell<Vec<bool>>>);

    impl Transport for FakeAgent {
        fn send(&self, request: &ApiRequest<'_>) -> Pending<'_, Bytes> {
            let report: Report = serde_json::from_value(request.body.unwrap().clone()).unwrap();
            self.0.borrow_mut().push(report.is_truncated);
            if report.batches.is_empty() {
                Box::pin(ready(Ok(Bytes::new())))
            } else {
                Box::pin(pending())
            }
        }

        fn open_stream(&self, _: &ApiRequest<'_>) -> Pending<'_, Box<dyn Lines>> {
            unreachable!("a report opens no stream")
        }

        fn close_idle_connection(&self) {}
    }

    #[tokio::test(start_paused = true)]
    async fn agent_learns_once_that_a_report_with_failures_was_lost() {
        let received = Rc::new(RefCell::new(Vec::new()));
        let connect = || -> Result<Box<dyn Transport>, SessionError> {
            Ok(Box::new(FakeAgent(Rc::clone(&received))))
        };
        let key =
            FlowKey { direction: Direction::Inbound, source: None, destination: None, port: None };
        let mut failed = Batch::new(key, true);
        failed.counts.failures.insert(Reason::Reset, 1);
        let mut calls = [Vec::new(), vec![failed]].into_iter();
        let take =
            || Some(Report { batches: calls.next().unwrap_or_default(), ..Report::default() });
        let (_sender, position) = tokio::sync::watch::channel(Position::default());
        timeout(10 * INTERVAL, report_calls(&connect, "p", position, take)).await.unwrap_err();
        // The last two are the periodic reports of an idle proxy.
        assert_eq!(*received.borrow(), [false, false, true, false, false]);
    }
}
