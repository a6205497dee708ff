//! Reports a mesh gateway's tunnels, from which the servers derive routing and health.

use std::collections::BTreeSet;
use std::time::Duration;

use http::Method;
use mesh::plan::TunnelReport;
use model::Str;
use model::peering::TUNNEL_REPORT_INTERVAL;
use model::{mesh::proxy_status::ProxyStatus, tunnel::TunnelStatus};
use tokio::sync::watch::Receiver;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::agent_client::{AgentClient, ClientFactory};
use crate::errors::{ApiError, LastError};
use crate::transport::ApiRequest;

/// Minimum time between two reports, each of which may be a write to the Raft log.
const MIN_INTERVAL: Duration = Duration::from_secs(1);
/// Interval between the first attempts, which may precede the gateway's row in the catalog. It is
/// short, because a token that is generated before the first report offers no tunnels.
const STARTUP_INTERVAL: Duration = Duration::from_millis(100);
const STARTUP_ATTEMPTS: u32 = 50;
/// Time that sidecars get to learn that a stopping gateway takes no more calls.
const WITHDRAWAL_DELAY: Duration = Duration::from_millis(500);

struct Reporter<'c> {
    connect: ClientFactory<'c>,
    path: String,
    client: Option<AgentClient<'c>>,
    last_error: LastError,
    /// Set once the servers may have stored a tunnel of this gateway.
    has_sites: bool,
}

/// Reports the tunnels of the registered proxy `id` while `sites` has a value. Once `stopping` is
/// cancelled, withdraws them and returns.
pub(crate) async fn report_tunnels(
    connect: ClientFactory<'_>,
    id: &str,
    sites: Receiver<Option<BTreeSet<Str>>>,
    statuses: impl Fn() -> Vec<TunnelStatus>,
    stopping: &CancellationToken,
) {
    let path = format!("/v1/agent/connect/proxy-tunnels/{id}");
    let last_error = LastError::default();
    let mut reporter = Reporter { connect, path, client: None, last_error, has_sites: false };
    stopping.run_until_cancelled(reporter.run(sites, statuses)).await;
    if reporter.has_sites && reporter.send(&TunnelReport::default()).await {
        sleep(WITHDRAWAL_DELAY).await;
    }
}

impl Reporter<'_> {
    async fn run(
        &mut self,
        mut sites: Receiver<Option<BTreeSet<Str>>>,
        statuses: impl Fn() -> Vec<TunnelStatus>,
    ) {
        let mut delivered = None;
        let mut repeat_at = Instant::now();
        let mut quick_attempts = STARTUP_ATTEMPTS;
        while sites.wait_for(Option::is_some).await.is_ok() {
            let sites = sites.borrow().clone().unwrap_or_default();
            let mut report = TunnelReport { sites, statuses: statuses() };
            ProxyStatus::truncate_tunnels(&mut report.statuses);
            // Round-trip times and counts of streams always change, so they wait for a repetition.
            let states = report.statuses.iter().map(|status| {
                (status.tunnels > 0, status.last_error.as_ref().map(|error| error.detail.clone()))
            });
            let outline = Some((report.sites.clone(), states.collect::<Vec<_>>()));
            if delivered != outline || Instant::now() >= repeat_at {
                repeat_at = Instant::now() + TUNNEL_REPORT_INTERVAL;
                let is_stored = self.send(&report).await;
                quick_attempts = if is_stored { 0 } else { quick_attempts.saturating_sub(1) };
                // After a failure, only a gateway that has had a tunnel retries before the next
                // repetition. Any other may have an agent that does not know these reports.
                let retries = !is_stored && (quick_attempts > 0 || self.has_sites);
                delivered = outline.filter(|_| !retries);
            }
            sleep(if quick_attempts > 0 { STARTUP_INTERVAL } else { MIN_INTERVAL }).await;
        }
    }

    /// Returns `true` if the servers have stored the report.
    async fn send(&mut self, report: &TunnelReport) -> bool {
        self.has_sites |= !report.sites.is_empty();
        let Ok(body) = serde_json::to_value(report) else { return false };
        let client = self.client.take().map_or_else(|| AgentClient::new(self.connect), Ok);
        let Ok(mut client) = client else { return false };
        let request = ApiRequest::new(Method::PUT, &self.path).json(&body);
        let result = timeout(TUNNEL_REPORT_INTERVAL, client.fetch::<bool>(&request)).await;
        let timed_out = |_| Err(ApiError::InvalidRequest("the agent did not respond".into()));
        match result.unwrap_or_else(timed_out) {
            Ok(is_stored) => {
                self.client = Some(client);
                self.last_error = LastError::default();
                is_stored
            }
            Err(error) => {
                if !report.statuses.is_empty()
                    && let Some(line) = self.last_error.record(&error)
                {
                    tracing::warn!("failed to report the gateway's tunnels; retrying: {line}");
                }
                false
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::future::ready;
    use std::rc::Rc;

    use bytes::Bytes;
    use tokio::sync::watch::channel;

    use super::*;
    use crate::errors::SessionError;
    use crate::transport::{Lines, Pending, Transport};

    /// Notes the time and the number of sites of each report, and cannot store the first.
    struct FakeAgent(Rc<RefCell<Vec<(u128, usize)>>>, Instant);

    impl Transport for FakeAgent {
        fn send(&self, request: &ApiRequest<'_>) -> Pending<'_, Bytes> {
            let report: TunnelReport =
                serde_json::from_value(request.body.unwrap().clone()).unwrap();
            let mut received = self.0.borrow_mut();
            received.push(((Instant::now() - self.1).as_millis(), report.sites.len()));
            Box::pin(ready(Ok((received.len() > 1).to_string().into())))
        }

        fn open_stream(&self, _: &ApiRequest<'_>) -> Pending<'_, Box<dyn Lines>> {
            unreachable!("a report opens no stream")
        }

        fn close_idle_connection(&self) {}
    }

    #[tokio::test(start_paused = true)]
    async fn tunnels_are_reported_on_change_then_repeated_and_withdrawn() {
        let received = Rc::new(RefCell::new(Vec::new()));
        let start = Instant::now();
        let connect = || -> Result<Box<dyn Transport>, SessionError> {
            Ok(Box::new(FakeAgent(Rc::clone(&received), start)))
        };
        let (sender, sites) = channel(Some(BTreeSet::new()));
        let stopping = CancellationToken::new();
        let pause = |millis| timeout(Duration::from_millis(millis), std::future::pending::<()>());
        let events = async {
            pause(500).await.unwrap_err();
            sender.send_replace(Some(["east".into()].into()));
            pause(6_000).await.unwrap_err();
            stopping.cancel();
        };
        tokio::join!(report_tunnels(&connect, "g", sites, Vec::new, &stopping), events);
        assert_eq!(*received.borrow(), [(0, 0), (100, 0), (1_100, 1), (6_100, 1), (6_500, 0)]);
    }
}
