//! Samples the calls of every pair of services for the hour of history.
//!
//! Each server samples its own copy of the reports, so the history survives an election. A server
//! that restarts begins with none.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use mesh::traffic::{Histories, Observation, Survey};
use model::{
    CheckServiceNode, Timestamp,
    mesh::{
        history::{PairHistory, Sample},
        proxy_status::ReportedStatus,
        traffic::{FlowEnd, Traffic},
    },
    peering::StoredPeering,
};
use parking_lot::Mutex;
use raft::rt;
use state::{
    Reader,
    query::{LeaderView, PartitionList, Query, has_proxies},
};
use troubleshoot::pairs::{PairTraffic, TrafficQuery};

use super::ProxyStatuses;

/// Time between two samples. With the delay of a report it is less than the time for which a call
/// is recent, so that no call is missed.
const INTERVAL: Duration = Duration::from_secs(20);

#[derive(Debug)]
pub(crate) struct History {
    origin: rt::Instant,
    pairs: Mutex<Histories>,
}

impl History {
    pub(super) fn new() -> Self {
        Self { origin: rt::now(), pairs: Mutex::default() }
    }

    fn now(&self) -> Duration {
        rt::now().saturating_duration_since(self.origin)
    }

    pub(crate) fn last_success_age(&self, from: &FlowEnd, to: &FlowEnd) -> Option<Duration> {
        self.pairs.lock().last_success_age(from, to, self.now())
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

/// Never returns.
pub(super) async fn run(statuses: &ProxyStatuses) {
    loop {
        rt::sleep(INTERVAL).await;
        sample(statuses);
    }
}

fn sample(statuses: &ProxyStatuses) {
    let history = &statuses.history;
    let store = statuses.replica.store();
    if !has_proxies(&store) && history.pairs.lock().is_empty() {
        return;
    }
    let mut surveys = BTreeMap::new();
    for partition in store.query(&PartitionList) {
        let query = TrafficQuery {
            partition: partition.name.clone(),
            datacenter: statuses.replica.options().datacenter.clone(),
            ..TrafficQuery::default()
        };
        let list = Query::run(&query, &Reader::new(&store), &Reports(statuses));
        let survey = Survey {
            pairs: list.pairs.into_iter().filter_map(observation).collect(),
            unreported: list.unreported,
        };
        surveys.insert(query.partition, survey);
    }
    history.pairs.lock().record(&surveys, history.now());
}

/// Returns `None` for the calls of an unknown source.
fn observation(pair: PairTraffic) -> Option<Observation> {
    let failed = pair.failures.values().copied().fold(0, u64::saturating_add);
    let p95 = pair.latency_microseconds.map(|latency| latency.p95);
    let age = Duration::from_secs(pair.last_call_seconds);
    Some(Observation {
        source: pair.ends.0?,
        destination: pair.ends.1,
        is_http: pair.is_http,
        sample: Sample::new(pair.calls_per_second, pair.calls, failed, p95),
        success_age: (failed < pair.calls).then_some(age),
    })
}
