//! Decides which proxies to report to the leader. A change of a proxy's status or of a flow's state
//! is reported at once. Call statistics ("figures") are sent at an interval that grows with the
//! cluster.

use std::{collections::BTreeMap, time::Duration};

use model::mesh::{
    proxy_status::ProxyStatus,
    traffic::{FlowState, Reason, Traffic},
};
use server::ReportProxies;
use tokio::time::{Instant, sleep_until, timeout_at};

const MIN_REFRESH: Duration = Duration::from_secs(1);
/// Maximum interval between two reports of a proxy's call statistics. Every status is repeated
/// about this often anyway.
const MAX_REFRESH: Duration = Duration::from_secs(15);
/// Maximum interval between two reports of a proxy with failing calls.
///
/// It is short, because readers ignore the failures of a proxy whose last call seems much older
/// than that of another proxy.
const MAX_FAILING_REFRESH: Duration = Duration::from_secs(3);
/// Time that each proxy of the cluster adds to the interval between reports of call statistics.
const REFRESH_PER_PROXY: Duration = Duration::from_millis(5);
/// Time that each proxy of this agent adds to the pause between two reads of the proxies' calls.
const PAUSE_PER_PROXY: Duration = Duration::from_micros(800);
/// Number of flows at which a request is full.
const BATCH_FLOWS: usize = 512;

pub(super) type Report<K> = (K, ProxyStatus, Option<Traffic>);

struct Entry {
    /// The status that was sent, without the time of the last acknowledgement, which changes too
    /// often to be worth a report.
    status: ProxyStatus,
    states: Option<Vec<(FlowState, Option<Reason>)>>,
    /// Time at which the next figures are due; `None` if the proxy has no recent calls.
    refresh_at: Option<Instant>,
}

/// The last report of each proxy that was sent to the leader, from which changes are detected.
pub(super) struct Sent<K> {
    entries: BTreeMap<K, Entry>,
    /// `true` if the state of some flow has changed since `checked_at`.
    has_new_states: bool,
    checked_at: Instant,
}

impl<K> Default for Sent<K> {
    fn default() -> Self {
        Self { entries: BTreeMap::new(), has_new_states: false, checked_at: Instant::now() }
    }
}

impl<K: Clone + Ord> Sent<K> {
    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns the reports that are due, and records them as sent. The cluster is assumed to have
    /// `reporters` agents with as many proxies as this one.
    pub(super) fn replace(
        &mut self,
        all: Vec<(K, ProxyStatus)>,
        reporters: usize,
        read: impl Fn(&K) -> Option<Traffic>,
    ) -> Vec<Report<K>> {
        let proxies = reporters.saturating_mul(all.len());
        let has_new_states = std::mem::take(&mut self.has_new_states);
        let mut previous = std::mem::take(&mut self.entries);
        let mut due = Vec::new();
        for (id, status) in all {
            let known = previous.remove(&id);
            due.extend(self.compare(id, status, known, has_new_states, proxies, &read));
        }
        // Send an empty status for each proxy that was withdrawn from the catalog and is now
        // deregistered. Readers list a withdrawn proxy from its status alone, and would otherwise
        // keep showing it.
        let withdrawn = previous.into_iter().filter(|(_, it)| it.status.withdrawn.is_some());
        due.extend(withdrawn.map(|(id, _)| (id, ProxyStatus::default(), None)));
        due
    }

    /// Like [`Self::replace`], for one proxy whose status or flows may have changed. `proxies` is
    /// the number of proxies in the cluster. A proxy without a status is forgotten.
    pub(super) fn update(
        &mut self,
        id: K,
        status: Option<ProxyStatus>,
        proxies: usize,
        read: impl Fn(&K) -> Option<Traffic>,
    ) -> Option<Report<K>> {
        let known = self.entries.remove(&id);
        self.compare(id, status?, known, true, proxies, &read)
    }

    /// Returns the proxies whose figures are due.
    pub(super) fn stale(&self) -> impl Iterator<Item = &K> {
        let now = Instant::now();
        let entries = self.entries.iter();
        entries.filter(move |(_, it)| it.refresh_at.is_some_and(|at| at <= now)).map(|(id, _)| id)
    }

    /// Stores a proxy's entry, and returns a report unless the `known` entry is still current.
    fn compare(
        &mut self,
        id: K,
        mut status: ProxyStatus,
        known: Option<Entry>,
        has_new_states: bool,
        proxies: usize,
        read: &dyn Fn(&K) -> Option<Traffic>,
    ) -> Option<Report<K>> {
        let now = Instant::now();
        let last_acknowledged_at = status.last_acknowledged_at.take();
        let current =
            known.filter(|it| it.status == status && it.refresh_at.is_none_or(|at| now < at));
        let traffic = (current.is_none() || has_new_states)
            .then(|| read(&id))
            .flatten()
            .map(Traffic::truncated);
        let states: Option<Vec<_>> = traffic.as_ref().map(|it| {
            it.flows.iter().map(|flow| (flow.state(), flow.latest.main_reason())).collect()
        });
        if let Some(entry) = current.filter(|it| !has_new_states || it.states == states) {
            self.entries.insert(id, entry);
            return None;
        }
        let worst = states.iter().flatten().map(|(state, _)| *state).max();
        let limit =
            if worst > Some(FlowState::Degraded) { MAX_FAILING_REFRESH } else { MAX_REFRESH };
        let interval = times(REFRESH_PER_PROXY, proxies).clamp(MIN_REFRESH, limit);
        let reported = ProxyStatus { last_acknowledged_at, ..status.clone() };
        let entry = Entry { status, states, refresh_at: worst.map(|_| now + interval) };
        self.entries.insert(id.clone(), entry);
        Some((id, reported, traffic))
    }

    /// Waits until figures are due, or `changed` signals a new state of a flow. Cancel safe.
    pub(super) async fn traffic_due(&mut self, changed: impl Future<Output = ()>) {
        sleep_until(self.checked_at + times(PAUSE_PER_PROXY, self.entries.len())).await;
        let refresh_at = self.entries.values().filter_map(|it| it.refresh_at).min();
        self.has_new_states = match refresh_at {
            Some(at) => timeout_at(at, changed).await.is_ok(),
            None => {
                changed.await;
                true
            }
        };
        self.checked_at = Instant::now();
    }
}

fn times(each: Duration, count: usize) -> Duration {
    each.saturating_mul(u32::try_from(count).unwrap_or(u32::MAX))
}

/// Splits reports into requests of limited size.
pub(super) fn batches<K>(reports: Vec<Report<K>>) -> Vec<Vec<Report<K>>> {
    let mut batches: Vec<Vec<_>> = Vec::new();
    let mut flows = 0;
    for report in reports {
        let added = report.2.as_ref().map_or(0, |it| it.flows.len());
        flows += added;
        match batches.last_mut() {
            Some(last) if last.len() < ReportProxies::MAX_PROXIES && flows <= BATCH_FLOWS => {
                last.push(report)
            }
            _ => {
                flows = added;
                batches.push(vec![report]);
            }
        }
    }
    batches
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use model::{
        Timestamp,
        mesh::traffic::{Counts, Direction, Flow, FlowKey},
    };

    use super::*;

    fn traffic(failed: u64) -> Traffic {
        let latest =
            Counts { calls: 10, failures: [(Reason::Reset, failed)].into(), ..Counts::default() };
        let key =
            FlowKey { direction: Direction::Inbound, source: None, destination: None, port: None };
        let flow =
            Flow { recent: latest.clone(), period: MIN_REFRESH, latest, ..Flow::new(key, true) };
        Traffic { flows: vec![flow; 200], is_truncated: false }
    }

    #[test]
    fn an_acknowledgement_alone_causes_no_report() {
        let status = |connected, at| {
            let last_acknowledged_at = Some(Timestamp(at));
            vec![("p", ProxyStatus { connected, last_acknowledged_at, ..ProxyStatus::default() })]
        };
        let mut sent = Sent::default();
        let mut replace = |all| -> Vec<_> {
            sent.replace(all, 1, |_| None).into_iter().map(|it| (it.0, it.1)).collect()
        };
        assert_eq!(replace(status(true, 1)), status(true, 1));
        assert!(replace(status(true, 2)).is_empty());
        assert_eq!(replace(status(false, 3)), status(false, 3));
        replace(Vec::new());
        assert_eq!(replace(status(false, 3)).len(), 1, "registered again");
    }

    #[tokio::test(start_paused = true)]
    async fn a_large_cluster_reports_states_at_once_and_figures_slowly() {
        let mut sent = Sent::default();
        let report = |sent: &mut Sent<_>, traffic: Traffic| {
            sent.replace(vec![("p", ProxyStatus::default())], 5_000, |_| Some(traffic.clone()))
                .len()
        };
        let start = Instant::now();
        assert_eq!(report(&mut sent, traffic(0)), 1);
        sent.traffic_due(ready(())).await;
        assert_eq!(report(&mut sent, traffic(0)), 0);
        sent.traffic_due(pending()).await;
        assert_eq!((report(&mut sent, traffic(0)), (Instant::now() - start).as_secs()), (1, 15));
        sent.traffic_due(ready(())).await;
        assert_eq!((report(&mut sent, traffic(9)), (Instant::now() - start).as_secs()), (1, 15));
        sent.traffic_due(pending()).await;
        assert_eq!(
            (report(&mut sent, Traffic::default()), (Instant::now() - start).as_secs()),
            (1, 18)
        );
        assert!(timeout_at(start + 99 * MAX_REFRESH, sent.traffic_due(pending())).await.is_err());
    }

    #[test]
    fn a_request_has_a_limited_number_of_flows() {
        let reports = vec![("p", ProxyStatus::default(), Some(traffic(0))); 5];
        assert_eq!(batches(reports).iter().map(Vec::len).collect::<Vec<_>>(), [2, 2, 1]);
    }

    #[tokio::test(start_paused = true)]
    async fn update_of_one_proxy_leaves_the_others_until_their_figures_are_due() {
        let mut sent = Sent::default();
        let mut update = |id: u8, failed: u64| {
            sent.update(id, Some(ProxyStatus::default()), 5_000, |_| Some(traffic(failed)))
                .is_some()
        };
        let reported = [update(1, 0), update(2, 0), update(2, 0), update(2, 9)];
        assert_eq!(reported, [true, true, false, true]);
        assert_eq!(sent.stale().count(), 0);
        tokio::time::advance(MAX_FAILING_REFRESH).await;
        assert_eq!(Vec::from_iter(sent.stale().copied()), [2]);
        assert!(sent.update(2, None, 5_000, |_| None).is_none());
        tokio::time::advance(MAX_REFRESH).await;
        assert_eq!(Vec::from_iter(sent.stale().copied()), [1]);
    }
}
