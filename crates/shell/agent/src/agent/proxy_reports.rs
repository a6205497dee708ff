//! Reports the status of this agent's proxies to the leader: changes at once, and everything
//! periodically. An agent without proxies sends nothing. A server also reports the proxies without
//! an agent whose streams it has held.

use std::{collections::BTreeMap, time::Duration};

use model::{Scope, agent::ScopedId, mesh::proxy_status::ProxyStatus};
use proxy_config::CatalogProxy;
use server::{ReportProxies, RpcError, Server};
use state::{Reader, Store};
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
struct Sent<K>(BTreeMap<K, ProxyStatus>);

impl<K> Default for Sent<K> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<K: Clone + Ord> Sent<K> {
    /// Records the statuses as sent, and returns those that changed.
    fn replace(&mut self, all: Vec<(K, ProxyStatus)>) -> Vec<(K, ProxyStatus)> {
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
    tokio::join!(report_local_proxies(agent), report_catalog_proxies(agent));
}

async fn report_local_proxies(agent: &Agent) {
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

async fn report_catalog_proxies(agent: &Agent) {
    let Some(server) = agent.server() else { return };
    let configs = agent.proxy_configs();
    let mut sent = Sent::default();
    let mut repeat_at = Instant::now();
    loop {
        if Instant::now() >= repeat_at {
            repeat_at = Instant::now() + jittered(MIN_INTERVAL);
            sent = Sent::default();
        }
        let deadline = configs.catalog_status_deadline();
        let all = configs.catalog_statuses(&|proxy| is_registered(&server.store(), proxy));
        if let Err(error) = send_streams(server, sent.replace(all)).await {
            tracing::debug!(%error, "failed to report the status of proxies without an agent; will retry");
            sent = Sent::default();
            sleep(jittered(MIN_INTERVAL / RETRIES)).await;
            continue;
        }
        let wake_at = deadline.map_or(repeat_at, |at| at.min(repeat_at));
        tokio::select! {
            () = configs.catalog_status_changed() => {}
            () = sleep_until(wake_at), if !sent.0.is_empty() => {}
        }
        sleep(BATCH_DELAY).await;
    }
}

/// Compares the ID exactly, as readers of the status do, so that other spellings cannot accumulate.
fn is_registered(store: &Store, CatalogProxy { partition, node, id }: &CatalogProxy) -> bool {
    let scope = Scope::local(partition);
    let found = Reader::new(store).node_with_service(&scope, node, &id.namespace, &id.id);
    found.is_some_and(|(_, service)| *service.effective_id() == id.id)
}

async fn send_streams(
    server: &Server,
    statuses: Vec<(CatalogProxy, ProxyStatus)>,
) -> Result<(), RpcError> {
    for batch in statuses.chunks(ReportProxies::MAX_PROXIES) {
        let mut reports: Vec<ReportProxies> = Vec::new();
        for (CatalogProxy { partition, node, id }, status) in batch {
            let row = (id.namespace.clone(), id.id.clone(), status.clone());
            match reports.last_mut() {
                Some(last) if last.partition == *partition && last.node == *node => {
                    last.proxies.push(row)
                }
                _ => reports.push(ReportProxies {
                    partition: partition.clone(),
                    node: node.clone(),
                    valid_for: VALID_INTERVALS * MIN_INTERVAL,
                    proxies: vec![row],
                }),
            }
        }
        server.report_streams(reports).await?;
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
