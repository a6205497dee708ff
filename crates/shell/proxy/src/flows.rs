//! The calls of each flow since the previous report to the agent.

use std::{
    collections::BTreeMap,
    fmt::Display,
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use mesh::traffic::{Batch, Report};
use model::mesh::traffic::{FlowKey, LastError, Reason, Traffic};
use parking_lot::Mutex;

/// Maximum number of flows in memory.
const MAX_TRACKED: usize = 16_384;
/// Number of reports for which an unused flow keeps what it has learned about its next hop.
const MAX_IDLE_REPORTS: u64 = 600;
/// Number of reports with new requests and no response, from which the next hop counts as hung.
/// One long request, such as a blocking query, never reaches it.
const STALLED_REPORTS: u64 = 5;

/// The flow of a filter chain's calls, without the caller of an inbound one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FlowSpec {
    pub(crate) key: FlowKey,
    pub(crate) is_http: bool,
    pub(crate) reaches_application: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Flows {
    tracked: Mutex<BTreeMap<FlowSpec, Arc<FlowStats>>>,
    is_truncated: AtomicBool,
}

/// Each connection looks its flow up once, so a call costs one short lock.
#[derive(Debug)]
pub(crate) struct FlowStats {
    pub(crate) reaches_application: bool,
    /// Set once a connection has had a response, so that the lack of one is a failure.
    pub(crate) responds: AtomicBool,
    /// Set if the last response came before the caller had sent anything.
    pub(crate) greets: AtomicBool,
    idle_reports: AtomicU64,
    /// Requests that have begun since the last call ended.
    waiting: AtomicU64,
    unreported: Mutex<Unreported>,
}

#[derive(Debug)]
struct Unreported {
    batch: Batch,
    /// The value of `waiting` at the previous report.
    waiting: u64,
    stalled_reports: u64,
    max_latency: Duration,
}

/// Describes a failed call. `detail` must hold no part of a request.
pub(crate) fn failure(reason: Reason, detail: impl Display) -> LastError {
    let detail: String = detail.to_string().chars().take(Traffic::MAX_TEXT_BYTES).collect();
    let (age, http_status, endpoint) = Default::default();
    LastError { reason, age, http_status, endpoint, detail: detail.into() }
}

/// Classifies an error of a connection to the next hop.
pub(crate) fn reason_of(error: &io::Error) -> Reason {
    use io::ErrorKind::{BrokenPipe, ConnectionReset, NotConnected, TimedOut, UnexpectedEof};
    match error.kind() {
        _ if error.get_ref().is_some_and(|inner| inner.is::<rustls::Error>()) => Reason::Tls,
        BrokenPipe | ConnectionReset | NotConnected | UnexpectedEof => Reason::Reset,
        TimedOut => Reason::ConnectTimeout,
        _ => Reason::ConnectFailed,
    }
}

impl Flows {
    pub(crate) fn get(&self, spec: FlowSpec) -> Option<Arc<FlowStats>> {
        let mut tracked = self.tracked.lock();
        if tracked.len() >= MAX_TRACKED && !tracked.contains_key(&spec) {
            self.is_truncated.store(true, Relaxed);
            return None;
        }
        Some(Arc::clone(tracked.entry(spec).or_insert_with_key(FlowStats::new)))
    }

    pub(crate) fn fail(&self, spec: Option<FlowSpec>, error: LastError) {
        if let Some(flow) = spec.and_then(|spec| self.get(spec)) {
            flow.record(None, Some(error));
        }
    }

    pub(crate) fn take(&self) -> Report {
        let mut batches = Vec::new();
        self.tracked.lock().retain(|_, flow| {
            // Read this first, so that a call that ends meanwhile is not lost.
            let is_in_use = Arc::strong_count(flow) > 1;
            batches.extend(flow.take().inspect(|_| flow.idle_reports.store(0, Relaxed)));
            is_in_use || flow.idle_reports.fetch_add(1, Relaxed) < MAX_IDLE_REPORTS
        });
        let is_truncated =
            self.is_truncated.swap(false, Relaxed) || batches.len() > Traffic::MAX_FLOWS;
        batches.sort_by_key(|batch| batch.counts.failures.is_empty());
        batches.truncate(Traffic::MAX_FLOWS);
        Report { batches, is_truncated, ..Report::default() }
    }
}

impl FlowStats {
    fn new(spec: &FlowSpec) -> Arc<Self> {
        let batch = Batch::new(spec.key.clone(), spec.is_http);
        let unreported =
            Unreported { batch, waiting: 0, stalled_reports: 0, max_latency: Duration::ZERO };
        Arc::new(Self {
            reaches_application: spec.reaches_application,
            responds: AtomicBool::new(false),
            greets: AtomicBool::new(false),
            idle_reports: AtomicU64::new(0),
            waiting: AtomicU64::new(0),
            unreported: Mutex::new(unreported),
        })
    }

    pub(crate) fn begin_request(&self) {
        self.waiting.fetch_add(1, Relaxed);
    }

    pub(crate) fn record(&self, latency: Option<Duration>, error: Option<LastError>) {
        self.record_response(latency, error, false);
    }

    pub(crate) fn record_response(
        &self,
        latency: Option<Duration>,
        error: Option<LastError>,
        is_4xx: bool,
    ) {
        let mut unreported = self.unreported.lock();
        unreported.batch.counts.client_errors += u64::from(is_4xx && error.is_none());
        self.waiting.store(0, Relaxed);
        unreported.max_latency = unreported.max_latency.max(latency.unwrap_or_default());
        unreported.batch.add(1, latency, error);
    }

    /// Records the failure of a call that was counted as a success when its response began.
    pub(crate) fn record_late_failure(&self, error: LastError) {
        let batch = &mut self.unreported.lock().batch;
        batch.counts.calls -= u64::from(batch.counts.calls > batch.counts.failed());
        batch.add(1, None, Some(error));
    }

    fn take(&self) -> Option<Batch> {
        let Unreported { batch, waiting, stalled_reports, max_latency } =
            &mut *self.unreported.lock();
        let earlier = std::mem::replace(waiting, self.waiting.load(Relaxed));
        if batch.counts.calls > 0 {
            *stalled_reports = 0;
        } else if *waiting > earlier {
            // Requests have no default timeout, so those to a hung application may never end.
            *stalled_reports += 1;
            if *stalled_reports >= STALLED_REPORTS + 2 * max_latency.as_secs() {
                let detail = format!("{waiting} requests are waiting, and none gets a response");
                batch.add(*waiting - earlier, None, Some(failure(Reason::Other, detail)));
            }
        }
        let empty =
            (batch.counts.calls > 0).then(|| Batch::new(batch.key.clone(), batch.is_http))?;
        Some(std::mem::replace(batch, empty))
    }
}
