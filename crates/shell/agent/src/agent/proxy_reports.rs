//! Reports the status of this agent's proxies to the leader: changes at once, and everything
//! periodically. An agent without proxies sends nothing.

use std::{collections::BTreeMap, time::Duration};

use model::{agent::ScopedId, mesh::proxy_status::ProxyStatus};
use server::{ReportProxies, RpcError};
use tokio::time::{Instant, sleep, sleep_until};

use super::Agent;

/// Minimum interval at which every status is repeated.
const MIN_INTERVAL: Duration = Duration::from_secs(15);
/// Number of repetitions per second that all members together may send.
const TARGET_RATE: u32 = 200;
/// Number of intervals for which a report is valid.
const VALID_INTERVALS: u32 = 3;
/// Time for which changes are collected into one report.
const BATCH_DELAY: Duration = Duration::from_millis(200);
/// Interval at which a proxy that is behind is looked at again.
const PENDING_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_DELAY: Duration = Duration::from_secs(3);

/// The statuses that the leader has, without the time of the last acknowledgement, which changes
/// too often to be worth a report.
#[derive(Default)]
struct Sent(BTreeMap<ScopedId, ProxyStatus>);

impl Sent {
    /// Records the statuses as sent, and returns those that changed.
    fn replace(&mut self, all: Vec<(ScopedId, ProxyStatus)>) -> Vec<(ScopedId, ProxyStatus)> {
        let (previous, mut changed) = (std::mem::take(&mut self.0), Vec::new());
        for (id, mut status) in all {
            let last_acknowledged_at = status.last_acknowledged_at.take();
            if previous.get(&id) != Some(&status) {
                changed.push((id.clone(), ProxyStatus { last_acknowledged_at, ..status.clone() }));
            }
            self.0.insert(id, status);
        }
        changed
    }
}

/// Never returns.
pub(super) async fn run(agent: &Agent) {
    let (configs, mut registrations) = (agent.proxy_configs(), agent.local().subscribe());
    let (mut sent, mut is_denied) = (Sent::default(), false);
    let (mut repeat_at, mut interval) = (Instant::now(), MIN_INTERVAL);
    loop {
        registrations.mark_unchanged();
        if Instant::now() >= repeat_at {
            interval = repeat_interval(agent.pool().members().len());
            repeat_at = Instant::now() + interval.mul_f64(1.0 - rand::random::<f64>() / 5.0);
            sent = Sent::default();
        }
        let is_pending = configs.has_pending_proxy();
        let ids = agent.local().proxy_ids().into_iter();
        let all = ids.map(|id| (id.clone(), configs.status(&id).truncated())).collect();
        match send(agent, sent.replace(all), VALID_INTERVALS * interval).await {
            Ok(()) => is_denied = false,
            Err(error) => {
                if !matches!(error, RpcError::PermissionDenied(_)) {
                    tracing::debug!(%error, "failed to report the status of proxies; will retry");
                } else if !std::mem::replace(&mut is_denied, true) {
                    tracing::warn!(
                        "the status of this node's proxies is unknown to other agents; give the \
                         agent token write permission on this node"
                    );
                }
                sent = Sent::default();
                sleep(if is_denied { interval } else { RETRY_DELAY }).await;
                continue;
            }
        }
        tokio::select! {
            () = configs.status_changed() => {}
            Ok(()) = registrations.changed() => {}
            () = sleep_until(repeat_at), if !sent.0.is_empty() => {}
            () = sleep(PENDING_INTERVAL), if is_pending => {}
        }
        sleep(BATCH_DELAY).await;
    }
}

async fn send(
    agent: &Agent,
    statuses: Vec<(ScopedId, ProxyStatus)>,
    valid_for: Duration,
) -> Result<(), RpcError> {
    let node = agent.local().node();
    for batch in statuses.chunks(ReportProxies::MAX_PROXIES) {
        let proxies =
            batch.iter().map(|(id, status)| (id.namespace.clone(), id.id.clone(), status.clone()));
        let (partition, node) = (node.partition.clone(), node.node.clone());
        let report = ReportProxies { partition, node, valid_for, proxies: proxies.collect() };
        Box::pin(agent.cluster().operate(&agent.own_caller(), report)).await?;
    }
    Ok(())
}

fn repeat_interval(members: usize) -> Duration {
    let count = u32::try_from(members).unwrap_or(u32::MAX);
    MIN_INTERVAL.max(Duration::from_secs(1) * count / TARGET_RATE)
}

#[cfg(test)]
mod tests {
    use model::Timestamp;

    use super::*;

    #[test]
    fn an_acknowledgement_alone_causes_no_report() {
        let status = |connected, at| {
            let last_acknowledged_at = Some(Timestamp(at));
            let status = ProxyStatus { connected, last_acknowledged_at, ..ProxyStatus::default() };
            vec![(ScopedId::in_default_namespace("p"), status)]
        };
        let mut sent = Sent::default();
        assert_eq!(sent.replace(status(true, 1)), status(true, 1));
        assert!(sent.replace(status(true, 2)).is_empty());
        assert_eq!(sent.replace(status(false, 3)), status(false, 3));
        sent.replace(Vec::new());
        assert_eq!(sent.replace(status(false, 3)).len(), 1, "registered again");
    }

    #[test]
    fn interval_grows_with_the_pool() {
        assert_eq!(
            [1, 3_000, 10_000].map(|members| repeat_interval(members).as_secs()),
            [15, 15, 50]
        );
    }
}
