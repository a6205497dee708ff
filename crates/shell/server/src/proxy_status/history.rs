//! Samples the calls of every pair of services for the hour of history.
//!
//! Each server samples its own copy of the reports, so the history survives an election. A server
//! that restarts begins with none.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use mesh::traffic::{Histories, Observation, RecentPairs, Survey};
use metrics::{CacheSize, Metrics};
use model::{
    CheckServiceNode, Timestamp,
    mesh::{
        history::{KnownPair, PairHistory, Sample},
        proxy_status::ReportedStatus,
        traffic::{FlowEnd, Traffic, WINDOW},
    },
    peering::StoredPeering,
};
use parking_lot::Mutex;
use raft::rt;
use state::{
    Reader,
    query::{LeaderView, PartitionList, has_proxies},
};
use troubleshoot::pairs::{CalledNames, PairFlows, Verdict};

use super::ProxyStatuses;

/// Time between two samples. With the delay of a report it is less than the time for which a call
/// is recent, so that no call is missed.
pub(super) const INTERVAL: Duration = Duration::from_secs(20);

#[derive(Debug)]
pub(crate) struct History {
    origin: rt::Instant,
    pairs: Arc<Mutex<Histories>>,
}

impl History {
    pub(super) fn new(metrics: &Metrics) -> Self {
        let pairs = Arc::new(Mutex::new(Histories::default()));
        metrics.register_cache("call_histories", &pairs, |pairs| {
            let pairs = pairs.lock();
            CacheSize { entries: pairs.len(), bytes: pairs.bytes() }
        });
        Self { origin: rt::now(), pairs }
    }

    fn now(&self) -> Duration {
        rt::now().saturating_duration_since(self.origin)
    }

    pub(crate) fn last_success_age(&self, from: &FlowEnd, to: &FlowEnd) -> Option<Duration> {
        self.pairs.lock().last_success_age(from, to, self.now())
    }

    pub(crate) fn recent_pairs(&self) -> RecentPairs {
        self.pairs.lock().recent_pairs(self.now())
    }

    pub(crate) fn known_pairs(&self, partition: &str) -> Vec<KnownPair> {
        self.pairs.lock().known_pairs(partition, self.now())
    }

    pub(crate) fn of_service(&self, service: &FlowEnd) -> Vec<PairHistory> {
        self.pairs.lock().of_service(service, self.now())
    }
}

/// The reports without the replies of peers, so that sampling sends no inquiries.
struct Reports<'a>(&'a ProxyStatuses);

impl LeaderView for Reports<'_> {
    fn now(&self) -> Timestamp {
        self.0.readers.now()
    }

    fn with_live_state(&self, row: &StoredPeering) -> StoredPeering {
        self.0.readers.with_live_state(row)
    }

    fn with_stream_status(&self, row: &Arc<StoredPeering>) -> Arc<StoredPeering> {
        self.0.readers.with_stream_status(row)
    }

    fn proxy_status(&self, proxy: &CheckServiceNode) -> Option<ReportedStatus> {
        self.0.get(proxy)
    }

    fn proxy_traffic(&self, proxy: &CheckServiceNode) -> Option<Traffic> {
        self.0.traffic(proxy)
    }
}

pub(super) fn sample(statuses: &ProxyStatuses) {
    let history = &statuses.history;
    let store = statuses.replica.store();
    if !has_proxies(&store) && history.pairs.lock().is_empty() {
        return;
    }
    let mut surveys = BTreeMap::new();
    for partition in store.query(&PartitionList) {
        let reader = Reader::new(&store);
        let reports = Reports(statuses);
        let datacenter = &statuses.replica.options().datacenter;
        let all = PairFlows::read(&reader, &reports, &partition.name, datacenter);
        let verdicts = all.pairs().flat_map(|pair| all.verdicts(&reader, &reports, pair));
        let names = CalledNames::read(&reader, &all);
        let pairs = verdicts.filter_map(|it| observation(it, &names)).collect();
        surveys.insert(partition.name.clone(), Survey { pairs, unreported: all.unreported });
    }
    history.pairs.lock().record(&surveys, history.now());
}

/// Returns `None` for a pair without a known source, or without current figures.
fn observation(verdict: Verdict<'_>, names: &CalledNames<'_>) -> Option<Observation> {
    let Verdict { pair, port, assessment: found, .. } = verdict;
    let age = found.last_call_age.filter(|age| *age < WINDOW && found.stale_node.is_none())?;
    let failed = found.recent.failed();
    let called = names.of(&pair, port.as_deref());
    let source = pair.0?;
    let has_success = failed.saturating_add(found.recent.client_errors) < found.recent.calls;
    // If the latest calls have all failed, the last success precedes the first failure.
    let is_cut_off = found.latest.failed() >= found.latest.calls;
    let outage = found.failures.filter(|it| is_cut_off && !it.is_intermittent);
    let outage_age = outage.map(|it| it.start_age);
    let p95 = found.latency.map(|latency| latency.p95);
    Some(Observation {
        source,
        destination: pair.1,
        port,
        called,
        is_http: found.is_http,
        sample: Sample::new(found.rate, found.recent.calls, failed, p95),
        success_age: has_success.then(|| outage_age.map_or(age, |it| it.clamp(age, WINDOW))),
    })
}
