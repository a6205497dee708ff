//! The calls of each flow since the previous report to the agent.

use std::{
    collections::BTreeMap,
    fmt::Display,
    io,
    ops::Range,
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
/// Number of reports with new requests but no response after which the next hop counts as hung. A
/// single long request, such as a blocking query, is new in only one report and so does not
/// suffice.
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

/// The calls of one flow. Each connection looks its flow up once, so a call costs one short lock.
#[derive(Debug)]
pub(crate) struct FlowStats {
    pub(crate) reaches_application: bool,
    /// Set once any connection has had a response. From then on, a missing response is a failure.
    pub(crate) responds: AtomicBool,
    /// Set if the last response came before the caller had sent anything.
    pub(crate) greets: AtomicBool,
    idle_reports: AtomicU64,
    /// The number of the next request.
    next_request: AtomicU64,
    unreported: Mutex<Unreported>,
}

#[derive(Debug)]
struct Unreported {
    batch: Batch,
    stall: Stall,
}

/// The state for counting requests to a hung next hop as they arrive instead of when they end,
/// because a request without a timeout may never end.
#[derive(Debug, Default)]
struct Stall {
    /// The number of the first request since the previous report.
    first_new: u64,
    /// Number of requests from `first_new` on that have ended.
    ended_new: u64,
    reports: u64,
    max_latency: Duration,
    /// The requests that were counted while they waited, and are not counted again at their end.
    counted: Range<u64>,
    /// The most recent failure of a waiting request. It is assumed to be the cause for the requests
    /// that still wait.
    cause: Option<Box<LastError>>,
}

impl Stall {
    const fn is_detected(&self) -> bool {
        self.reports >= STALLED_REPORTS + 2 * self.max_latency.as_secs()
    }

    /// Notes the end of a request. Returns `false` if the request was already counted while it
    /// waited.
    fn end(&mut self, request: u64) -> bool {
        self.ended_new += u64::from(request >= self.first_new);
        !self.counted.contains(&request)
    }

    fn count_waiting(&mut self, next_request: u64, batch: &mut Batch) {
        let first = std::mem::replace(&mut self.first_new, next_request);
        let waiting = (next_request - first).saturating_sub(std::mem::take(&mut self.ended_new));
        if !self.is_detected() {
            let has_calls = batch.counts.calls > 0;
            self.reports = if has_calls { 0 } else { self.reports + u64::from(waiting > 0) };
            if !self.is_detected() {
                return;
            }
            self.counted.start = first;
            self.cause = None;
        }
        self.counted.end = next_request;
        if waiting > 0 {
            let unknown =
                || failure(Reason::Other, "requests are waiting, and none gets a response");
            batch.add(waiting, None, Some(self.cause.as_deref().cloned().unwrap_or_else(unknown)));
        }
    }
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
            // Check for users before taking the calls, so that a flow is not dropped with a call
            // that ends in between.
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
        let unreported = Unreported { batch, stall: Stall::default() };
        Arc::new(Self {
            reaches_application: spec.reaches_application,
            responds: AtomicBool::new(false),
            greets: AtomicBool::new(false),
            idle_reports: AtomicU64::new(0),
            next_request: AtomicU64::new(0),
            unreported: Mutex::new(unreported),
        })
    }

    /// Returns the number of a new request.
    pub(crate) fn begin_request(&self) -> u64 {
        self.next_request.fetch_add(1, Relaxed)
    }

    /// Records a connection.
    pub(crate) fn record(&self, latency: Option<Duration>, error: Option<LastError>) {
        self.unreported.lock().batch.add(1, latency, error);
    }

    /// Records a request that has ended without a response of the next hop.
    pub(crate) fn record_unanswered(
        &self,
        request: u64,
        latency: Option<Duration>,
        error: Option<LastError>,
    ) {
        let Unreported { batch, stall } = &mut *self.unreported.lock();
        if request < stall.first_new && stall.is_detected() {
            stall.cause = error.clone().map(Box::new);
        }
        if stall.end(request) {
            batch.add(1, latency, error);
        }
    }

    /// Records the next hop's response. Returns `true` if it was counted as a success.
    pub(crate) fn record_response(
        &self,
        request: u64,
        latency: Duration,
        error: Option<LastError>,
        is_4xx: bool,
    ) -> bool {
        let Unreported { batch, stall } = &mut *self.unreported.lock();
        stall.reports = 0;
        stall.max_latency = stall.max_latency.max(latency);
        if !stall.end(request) {
            return false;
        }
        let is_success = error.is_none();
        batch.counts.client_errors += u64::from(is_4xx && is_success);
        batch.add(1, Some(latency), error);
        is_success
    }

    /// Records the failure of a call that was counted as a success when its response began.
    pub(crate) fn record_late_failure(&self, error: LastError) {
        let batch = &mut self.unreported.lock().batch;
        batch.counts.calls -= u64::from(batch.counts.calls > batch.counts.failed());
        batch.add(1, None, Some(error));
    }

    fn take(&self) -> Option<Batch> {
        let Unreported { batch, stall } = &mut *self.unreported.lock();
        stall.count_waiting(self.next_request.load(Relaxed), batch);
        let empty =
            (batch.counts.calls > 0).then(|| Batch::new(batch.key.clone(), batch.is_http))?;
        Some(std::mem::replace(batch, empty))
    }
}
