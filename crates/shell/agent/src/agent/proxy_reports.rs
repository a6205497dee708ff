//! Reports the status of this agent's proxies to the leader: changes at once, and everything
//! periodically. An agent without proxies sends nothing. A server also reports the proxies without
//! an agent whose streams it has held.

mod sent;

use std::{future::pending, time::Duration};

use model::{Scope, agent::ScopedId};
use proxy_config::{CatalogProxy, ProxyConfigs};
use server::{ReportProxies, RpcError, Server};
use state::{Reader, Store};
use throttle::jitter;
use tokio::time::{Instant, sleep, sleep_until};

use self::sent::{Report, Sent, batches};
use super::{Agent, dial_relay};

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
/// Assumed number of servers that share the streams of the proxies without an agent.
const TYPICAL_SERVERS: usize = 3;

/// Never returns.
pub(super) async fn run(agent: &Agent) {
    agent.proxy_configs().register_status_caches(agent.metrics());
    tokio::join!(
        report_local_proxies(agent),
        report_catalog_proxies(agent),
        dial_relay::run(agent)
    );
}

async fn report_local_proxies(agent: &Agent) {
    let configs = agent.proxy_configs();
    let mut registrations = agent.local().subscribe_to_registrations();
    let mut sent = Sent::default();
    let mut has_warned = false;
    let mut repeat_at = Instant::now();
    let mut interval = MIN_INTERVAL;
    let mut members = 1;
    loop {
        registrations.mark_unchanged();
        if Instant::now() >= repeat_at {
            members = agent.pool().members().len();
            interval = repeat_interval(members);
            repeat_at = Instant::now() + jittered(interval);
            sent = Sent::default();
        }
        configs.prune_statuses();
        let deadline = configs.status_deadline();
        let ids = agent.local().proxies().ids().into_iter();
        let all = ids.map(|id| (id.clone(), configs.status_for_leader(&id).truncated())).collect();
        let due = sent.replace(all, members, |id| configs.traffic(id));
        let result = send(agent, due, VALID_INTERVALS * interval).await;
        let cause = result.as_ref().err().and_then(lasting_cause);
        if let Some(cause) = cause.as_ref().filter(|_| !has_warned) {
            failures::notice!(
                warn,
                "the status of this node's proxies is unknown to other agents: {cause}"
            );
        }
        has_warned = cause.is_some() || has_warned && result.is_err();
        configs.set_cut_off(result.is_err() && cause.is_none());
        if let Err(error) = result {
            tracing::debug!(%error, "failed to report the status of proxies; will retry");
            sent = Sent::default();
            sleep(jittered(if cause.is_some() { interval } else { interval / RETRIES })).await;
            continue;
        }
        let has_proxies = !sent.is_empty();
        tokio::select! {
            () = configs.status_changed() => {}
            () = sent.traffic_due(configs.traffic_changed()) => {}
            Ok(()) = registrations.changed() => {}
            () = sleep_until(repeat_at), if has_proxies => {}
            () = sleep_until(deadline.unwrap_or(repeat_at)), if deadline.is_some() => {}
        }
        sleep(BATCH_DELAY).await;
    }
}

async fn send(
    agent: &Agent,
    statuses: Vec<Report<ScopedId>>,
    valid_for: Duration,
) -> Result<(), RpcError> {
    let node = agent.local().node();
    for batch in batches(statuses) {
        let (proxies, traffic) = batch
            .into_iter()
            .map(|(id, status, traffic)| ((id.namespace, id.id, status), traffic))
            .unzip();
        let partition = node.partition.clone();
        let node = node.node.clone();
        let report = ReportProxies { partition, node, valid_for, proxies, traffic };
        Box::pin(agent.cluster().operate(&agent.own_caller(), report)).await?;
    }
    Ok(())
}

/// Reads only the proxies that have changed or whose figures are due, because among thousands some
/// proxy is always changing.
async fn report_catalog_proxies(agent: &Agent) {
    let Some(server) = agent.server() else { return };
    let configs = agent.proxy_configs();
    let mut sent = Sent::<CatalogProxy>::default();
    let mut repeat_at = Instant::now();
    loop {
        let mut proxies = configs.take_changed_catalog_proxies();
        if Instant::now() >= repeat_at {
            repeat_at = Instant::now() + jittered(MIN_INTERVAL);
            sent = Sent::default();
            proxies.extend(configs.catalog_proxies());
        }
        proxies.extend(sent.stale().cloned());
        let proxies = Vec::from_iter(proxies);
        if let Err(error) = send_changes(server, configs, &proxies, &mut sent).await {
            tracing::debug!(%error, "failed to report the status of proxies without an agent; will retry");
            repeat_at = Instant::now();
            sleep(jittered(MIN_INTERVAL / RETRIES)).await;
            continue;
        }
        let deadline = configs.catalog_status_deadline();
        let has_proxies = !sent.is_empty();
        tokio::select! {
            () = configs.catalog_status_changed() => {}
            () = sent.traffic_due(pending()) => {}
            () = sleep_until(repeat_at), if has_proxies => {}
            () = sleep_until(deadline.unwrap_or(repeat_at)), if deadline.is_some() => {}
        }
        sleep(BATCH_DELAY).await;
    }
}

/// Reports those of `proxies` that differ from `sent`. It reads them in chunks, so that a
/// repetition does not copy the flows of all proxies at once.
async fn send_changes(
    server: &Server,
    configs: &ProxyConfigs,
    proxies: &[CatalogProxy],
    sent: &mut Sent<CatalogProxy>,
) -> Result<(), RpcError> {
    let in_cluster = TYPICAL_SERVERS * sent.len().max(proxies.len());
    for chunk in proxies.chunks(ReportProxies::MAX_PROXIES) {
        let mut due = Vec::new();
        for proxy in chunk {
            let status = configs.catalog_status(proxy, &|| is_registered(&server.store(), proxy));
            let read = |proxy: &CatalogProxy| configs.catalog_traffic(proxy);
            due.extend(sent.update(proxy.clone(), status, in_cluster, read));
        }
        send_streams(server, due).await?;
    }
    Ok(())
}

/// Returns `true` if the catalog has the proxy. The ID is compared exactly, as readers of the
/// status do, so that statuses under other spellings cannot accumulate.
fn is_registered(store: &Store, CatalogProxy { partition, node, id }: &CatalogProxy) -> bool {
    let scope = Scope::local(partition);
    let found = Reader::new(store).node_with_service(&scope, node, &id.namespace, &id.id);
    found.is_some_and(|(_, service)| *service.effective_id() == id.id)
}

async fn send_streams(
    server: &Server,
    statuses: Vec<Report<CatalogProxy>>,
) -> Result<(), RpcError> {
    for batch in batches(statuses) {
        let mut reports: Vec<ReportProxies> = Vec::new();
        for (CatalogProxy { partition, node, id }, status, traffic) in batch {
            let row = (id.namespace, id.id, status);
            match reports.last_mut() {
                Some(last) if last.partition == partition && last.node == node => {
                    last.proxies.push(row);
                    last.traffic.push(traffic);
                }
                _ => reports.push(ReportProxies {
                    partition,
                    node,
                    valid_for: VALID_INTERVALS * MIN_INTERVAL,
                    proxies: vec![row],
                    traffic: vec![traffic],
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
    jitter(delay, 0.8..1.0, rand::random())
}

fn repeat_interval(members: usize) -> Duration {
    let count = u32::try_from(members).unwrap_or(u32::MAX);
    MIN_INTERVAL.max(Duration::from_secs(1) * count / TARGET_RATE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interval_grows_with_the_pool() {
        assert_eq!(
            [1, 3_000, 10_000].map(|members| repeat_interval(members).as_secs()),
            [15, 15, 50]
        );
    }
}
