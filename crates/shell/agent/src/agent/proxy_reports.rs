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
/// Number of attempts in one interval while no leader responds.
const RETRIES: u32 = 5;

/// The statuses that the leader has, without the time of the last acknowledgement, which changes
/// too often to be worth a report.
#[derive(Default)]
struct Sent(BTreeMap<ScopedId, ProxyStatus>);

impl Sent {
    /// Records the statuses as sent, and returns those that changed.
    fn replace(&mut self, all: Vec<(ScopedId, ProxyStatus)>) -> Vec<(ScopedId, ProxyStatus)> {
        let previous = std::mem::take(&mut self.0);
        let mut changed = Vec::new();
        for (id, mut status) in all {
            let last_acknowledged_at = status.last_acknowledged_at.take();
            if previous.get(&id) != Some(&status) {
                changed.push((id.clone(), ProxyStatus { last_acknowledged_at, ..status.clone() }));
            }
            self.0.insert(id, status);
        }
        // Readers list a withdrawn proxy although the catalog lacks it, so its report is replaced.
        let withdrawn = previous.into_iter().filter(|(_, status)| status.withdrawn.is_some());
        let deregistered = withdrawn.filter(|(id, _)| !self.0.contains_key(id));
        changed.extend(deregistered.map(|(id, _)| (id, ProxyStatus::default())));
        changed
    }
}

/// Never returns.
pub(super) async fn run(agent: &Agent) {
    let configs = agent.proxy_configs();
    let mut registrations = agent.local().subscribe_to_registrations();
    let mut sent = Sent::default();
    let mut has_warned = false;
    let mut repeat_at = Instant::now();
    let mut interval = MIN_INTERVAL;
    loop {
        registrations.mark_unchanged();
        if Instant::now() >= repeat_at {
            interval = repeat_interval(agent.pool().members().len());
            repeat_at = Instant::now() + jittered(interval);
            sent = Sent::default();
        }
        let deadline = configs.status_deadline();
        let ids = agent.local().proxies().ids().into_iter();
        let all = ids.map(|id| (id.clone(), configs.status_for_leader(&id).truncated())).collect();
        let result = send(agent, sent.replace(all), VALID_INTERVALS * interval).await;
        let cause = result.as_ref().err().and_then(lasting_cause);
        if let Some(cause) = cause.as_ref().filter(|_| !has_warned) {
            tracing::warn!("the status of this node's proxies is unknown to other agents: {cause}");
        }
        has_warned = cause.is_some() || has_warned && result.is_err();
        configs.set_cut_off(result.is_err() && cause.is_none());
        if let Err(error) = result {
            tracing::debug!(%error, "failed to report the status of proxies; will retry");
            sent = Sent::default();
            sleep(jittered(if cause.is_some() { interval } else { interval / RETRIES })).await;
            continue;
        }
        tokio::select! {
            () = configs.status_changed() => {}
            Ok(()) = registrations.changed() => {}
            () = sleep_until(repeat_at), if !sent.0.is_empty() => {}
            () = sleep_until(deadline.unwrap_or(repeat_at)), if deadline.is_some() => {}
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
        let partition = node.partition.clone();
        let node = node.node.clone();
        let report = ReportProxies { partition, node, valid_for, proxies: proxies.collect() };
        Box::pin(agent.cluster().operate(&agent.own_caller(), report)).await?;
    }
    Ok(())
}

/// Returns the cause and the remedy of an error that a quick retry does not resolve.
fn lasting_cause(error: &RpcError) -> Option<String> {
    match error {
        _ if error.is_denial() => Some("the agent token needs node:write on this node".into()),
        RpcError::InvalidRequest(_) => {
            Some("the servers do not accept the report; upgrade them to this release".into())
        }
        _ => None,
    }
}

fn jittered(delay: Duration) -> Duration {
    delay.mul_f64(1.0 - rand::random::<f64>() / 5.0)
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
