//! The calls of each flow since the previous report to the agent.

mod avoided;
mod waiting;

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

use mesh::{
    ApplicationAddress,
    traffic::{Baseline, Batch, BodyKind, Report},
};
use model::mesh::traffic::{
    Coverage, FAILURE_RETENTION, FlowKey, LastError, Reason, Traffic, WINDOW,
};
use nix::errno::Errno;
use parking_lot::Mutex;
use tokio::time::Instant;

use self::{
    avoided::Avoided,
    waiting::{Bodies, Requests},
};
pub(crate) use self::{avoided::Ejections, waiting::BodyProgress};

/// Maximum number of flows in memory.
const MAX_TRACKED: usize = 16_384;
/// Number of reports for which an unused flow keeps what it has learned about its next hop.
const MAX_IDLE_REPORTS: u64 = 600;
/// Time for which a failure to accept counts. A listener tries again every second.
const ACCEPT_ERROR_AGE: Duration = Duration::from_secs(2);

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

/// The calls of one flow. Each connection looks its flow up once, so a call costs two short locks.
#[derive(Debug)]
pub(crate) struct FlowStats {
    pub(crate) reaches_application: bool,
    /// Set once any connection has had a response. From then on, a missing response is a failure.
    pub(crate) responds: AtomicBool,
    /// Set if the last response came before the caller had sent anything.
    pub(crate) greets: AtomicBool,
    /// Set for a peer's calls to the application.
    pub(crate) usage: Option<Arc<Usage>>,
    idle_reports: AtomicU64,
    /// The number of the next request.
    next_request: AtomicU64,
    /// The number after that of the last request whose response may rightly take any time.
    after_open_ended: AtomicU64,
    created_at: Instant,
    unreported: Mutex<Unreported>,
}

/// The bytes from and to a flow's callers since the previous report.
#[derive(Debug, Default)]
pub(crate) struct Usage([AtomicU64; 2]);

impl Usage {
    pub(crate) fn add(&self, received: u64, sent: u64) {
        for (sum, bytes) in self.0.iter().zip([received, sent]).filter(|(_, bytes)| *bytes > 0) {
            sum.fetch_add(bytes, Relaxed);
        }
    }

    fn take(&self) -> [u64; 2] {
        self.0.each_ref().map(|sum| sum.swap(0, Relaxed))
    }
}

#[derive(Debug)]
struct Unreported {
    batch: Batch,
    /// A second for each report so far. It is the clock of the HTTP calls.
    now: Duration,
    active_at: Duration,
    /// The time until which the agent remembers the last reported failure.
    remembered_until: Duration,
    requests: Requests,
    bodies: Bodies,
    connections: Connections,
    /// The last failure to accept connections, and its time.
    accept_error: Option<Box<(LastError, Duration)>>,
    had_stalls: bool,
    avoided: Avoided,
}

/// The relayed connections of a flow.
#[derive(Debug, Default)]
struct Connections {
    /// The history of their first responses, and that of their later ones.
    baselines: [Baseline; 2],
    /// Number of them that had a later response since the previous report.
    answered: u64,
    stalled: u64,
    last_stall: Option<Box<LastError>>,
}

impl Unreported {
    fn add_open_calls(&mut self, next_request: u64, after_open_ended: u64) {
        let Self { batch, now, requests, bodies, connections, accept_error, had_stalls, .. } = self;
        let waiting = requests.count_stalled(next_request, after_open_ended, *now);
        if waiting > 0 {
            let unknown =
                || failure(Reason::Unanswered, "requests are waiting, and none gets a response");
            let cause = requests.cause.as_deref().cloned().unwrap_or_else(unknown);
            batch.add_open(waiting, Some(cause));
        }
        if let Some((count, endpoint)) = bodies.count_stalled(*now) {
            let error = failure(Reason::Stalled, "the response has stopped before its end");
            let endpoint = endpoint.to_string().into();
            batch.add_open(count, Some(LastError { endpoint, ..error }));
        }
        if connections.stalled > 0 {
            batch.add_open(connections.stalled, connections.last_stall.as_deref().cloned());
        }
        accept_error.take_if(|it| now.saturating_sub(it.1) > ACCEPT_ERROR_AGE);
        if let Some((error, _)) = accept_error.as_deref() {
            batch.add_open(1, Some(error.clone()));
        }
        // Report the end of a stall too, so that the agent need not wait for it to expire.
        let answered = std::mem::take(&mut connections.answered);
        if std::mem::replace(had_stalls, batch.open.is_some()) || answered > 0 {
            batch.add_open(answered, None);
        }
    }

    fn add_ejections(&mut self) {
        let Self { batch, now, active_at, avoided, .. } = self;
        if !batch.is_empty() {
            *active_at = *now;
        }
        avoided.report(batch, now.saturating_sub(*active_at) >= WINDOW);
    }
}

/// Describes a failed call. `detail` must hold no part of a request.
pub(crate) fn failure(reason: Reason, detail: impl Display) -> LastError {
    let detail: String = detail.to_string().chars().take(Traffic::MAX_TEXT_BYTES).collect();
    let (age, http_status, endpoint) = Default::default();
    LastError { reason, age, http_status, endpoint, detail: detail.into() }
}

/// Returns `true` if the process or the system has no free file descriptor.
pub fn is_out_of_files(error: &io::Error) -> bool {
    [Errno::EMFILE, Errno::ENFILE].iter().any(|errno| error.raw_os_error() == Some(*errno as i32))
}

/// Classifies an error of a connection to the next hop.
pub(crate) fn reason_of(error: &io::Error) -> Reason {
    use io::ErrorKind::{BrokenPipe, ConnectionReset, NotConnected, TimedOut, UnexpectedEof};
    match error.kind() {
        _ if error.get_ref().is_some_and(|inner| inner.is::<rustls::Error>()) => Reason::Tls,
        _ if is_out_of_files(error) => Reason::FileLimit,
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
            flow.record_failure(error);
        }
    }

    pub(crate) fn take(&self) -> Report {
        let mut batches = Vec::new();
        self.tracked.lock().retain(|_, flow| {
            // Check for users before taking the calls, so that a flow is not dropped with a call
            // that ends in between.
            let is_in_use = Arc::strong_count(flow) > 1
                || flow.usage.as_ref().is_some_and(|usage| Arc::strong_count(usage) > 1);
            batches.extend(flow.take().inspect(|_| flow.idle_reports.store(0, Relaxed)));
            is_in_use || flow.idle_reports.fetch_add(1, Relaxed) < MAX_IDLE_REPORTS
        });
        let is_truncated =
            self.is_truncated.swap(false, Relaxed) || batches.len() > Traffic::MAX_FLOWS;
        batches.sort_by_key(|batch| !batch.has_failures());
        batches.truncate(Traffic::MAX_FLOWS);
        Report { batches, is_truncated, ..Report::default() }
    }
}

fn empty_batch(key: FlowKey, is_http: bool) -> Batch {
    Batch { coverage: Coverage::FULL, ..Batch::new(key, is_http) }
}

impl FlowStats {
    fn new(spec: &FlowSpec) -> Arc<Self> {
        let unreported = Unreported {
            batch: empty_batch(spec.key.clone(), spec.is_http),
            now: Duration::ZERO,
            active_at: Duration::ZERO,
            remembered_until: Duration::ZERO,
            requests: Requests::default(),
            bodies: Bodies::default(),
            connections: Connections::default(),
            accept_error: None,
            had_stalls: false,
            avoided: Avoided::default(),
        };
        Arc::new(Self {
            reaches_application: spec.reaches_application,
            responds: AtomicBool::new(false),
            greets: AtomicBool::new(false),
            usage: (spec.reaches_application && unreported.batch.is_from_peer()).then(Arc::default),
            idle_reports: AtomicU64::new(0),
            next_request: AtomicU64::new(0),
            after_open_ended: AtomicU64::new(0),
            created_at: Instant::now(),
            unreported: Mutex::new(unreported),
        })
    }

    pub(crate) fn record_failure(&self, error: LastError) {
        self.unreported.lock().batch.add(1, None, Some(error));
    }

    /// Records that connections wait to be accepted. That counts as a stall, which ends by itself,
    /// because the flow of a gateway's unidentified connections never has a success.
    pub(crate) fn record_accept_error(&self, error: LastError) {
        let Unreported { accept_error, now, .. } = &mut *self.unreported.lock();
        *accept_error = Some(Box::new((error, *now)));
    }

    /// Reports the ejected endpoints of `source`, from which a call has just chosen.
    pub(crate) fn watch<S: Ejections + 'static>(&self, source: &Arc<S>) {
        let Unreported { now, active_at, avoided, .. } = &mut *self.unreported.lock();
        *active_at = *now;
        avoided.watch(Arc::<S>::downgrade(source));
    }

    fn take(&self) -> Option<Batch> {
        let unreported = &mut *self.unreported.lock();
        unreported.now += Duration::from_secs(1);
        let next_request = self.next_request.load(Relaxed);
        unreported.add_open_calls(next_request, self.after_open_ended.load(Relaxed));
        unreported.add_ejections();
        let batch = &mut unreported.batch;
        if batch.has_failures() {
            unreported.remembered_until = unreported.now + FAILURE_RETENTION;
        }
        let bytes @ [received_bytes, sent_bytes] =
            self.usage.as_deref().map_or([0; 2], Usage::take);
        if !batch.has_outcomes() && bytes == [0; 2] {
            return None;
        }
        // Without an outcome, the latencies so far stay for the next report.
        let mut taken = empty_batch(batch.key.clone(), batch.is_http);
        if batch.has_outcomes() {
            std::mem::swap(batch, &mut taken);
        }
        Some(Batch { received_bytes, sent_bytes, ..taken })
    }
}

/// HTTP requests.
impl FlowStats {
    /// Returns the number of a new request. It `is_open_ended` if its response may take any time.
    pub(crate) fn begin_request(&self, is_open_ended: bool) -> u64 {
        let number = self.next_request.fetch_add(1, Relaxed);
        if is_open_ended {
            self.after_open_ended.fetch_max(number + 1, Relaxed);
        }
        number
    }

    /// Records a request that has ended without a response of the next hop.
    pub(crate) fn record_unanswered(
        &self,
        request: u64,
        latency: Option<Duration>,
        error: Option<LastError>,
    ) {
        let Unreported { batch, now, requests, .. } = &mut *self.unreported.lock();
        requests.end(request, error.as_ref(), *now);
        batch.add(1, latency, error);
    }

    /// Records a response whose head decides the outcome.
    pub(crate) fn record_response(
        &self,
        latency: Duration,
        error: Option<LastError>,
        is_4xx: bool,
    ) {
        let Unreported { batch, now, requests, .. } = &mut *self.unreported.lock();
        requests.respond(self.next_request.load(Relaxed), latency, *now);
        batch.counts.client_errors += u64::from(is_4xx && error.is_none());
        batch.add(1, Some(latency), error);
    }

    /// Records the head of a response that is counted at its end. Also returns the present time.
    pub(crate) fn begin_body(
        &self,
        latency: Duration,
        kind: BodyKind,
        endpoint: ApplicationAddress,
    ) -> (BodyProgress, Duration) {
        let Unreported { batch, now, requests, bodies, .. } = &mut *self.unreported.lock();
        requests.respond(self.next_request.load(Relaxed), latency, *now);
        batch.latency.record(latency, 1);
        (bodies.begin(kind, endpoint, *now), *now)
    }

    /// Records a successful body. `unsized_wait` is the time that one without a length has taken.
    pub(crate) fn record_body(&self, unsized_wait: Option<Duration>) {
        let Unreported { batch, now, bodies, .. } = &mut *self.unreported.lock();
        if let Some(wait) = unsized_wait {
            bodies.baseline.end(wait, *now);
        }
        batch.add(1, None, None);
    }

    /// Returns `true` if a body whose caller has left after `silence` is a failure.
    pub(crate) fn is_abandoned(
        &self,
        kind: BodyKind,
        silence: Duration,
        began_at: Duration,
    ) -> bool {
        let Unreported { now, bodies, .. } = &mut *self.unreported.lock();
        let is_abandoned = kind.is_abandoned(silence, began_at, &bodies.baseline, *now);
        if is_abandoned {
            bodies.baseline.abandon(*now);
        }
        is_abandoned
    }

    /// Records the failure of a call that was counted as a success when its response began.
    pub(crate) fn record_late_failure(&self, error: LastError) {
        let batch = &mut self.unreported.lock().batch;
        batch.counts.calls -= u64::from(batch.counts.calls > batch.counts.failed());
        batch.add(1, None, Some(error));
    }
}

/// Relayed connections. Each `now` is from [`Self::connection_time`].
impl FlowStats {
    pub(crate) fn connection_time(&self, instant: Instant) -> Duration {
        instant.duration_since(self.created_at)
    }

    /// Returns the history of the first responses, and that of the later ones.
    pub(crate) fn connection_baselines(&self) -> [Baseline; 2] {
        self.unreported.lock().connections.baselines
    }

    /// Records a connection at its first response, for which the caller has waited for `wait`.
    pub(crate) fn record_connection(&self, latency: Duration, wait: Duration, now: Duration) {
        let Unreported { batch, connections, .. } = &mut *self.unreported.lock();
        connections.baselines[0].end(wait, now);
        batch.response_times.record(wait, 1);
        batch.add(1, Some(latency), None);
    }

    pub(crate) fn record_failed_connection(&self, error: LastError, now: Duration) {
        let Unreported { batch, connections, .. } = &mut *self.unreported.lock();
        connections.baselines.iter_mut().for_each(|baseline| baseline.abandon(now));
        batch.add(1, None, Some(error));
    }

    /// Records a connection whose data has no response. It is reported only if it may resolve a
    /// failure, so that a healthy one-way flow causes no reports.
    pub(crate) fn record_one_way(&self, age: Duration) {
        let Unreported { batch, now, remembered_until, .. } = &mut *self.unreported.lock();
        if *now < *remembered_until && !self.responds.load(Relaxed) {
            batch.add_one_way(age);
        }
    }

    /// Records a later response. Each connection is counted at most once a second.
    pub(crate) fn record_answer(&self, wait: Option<Duration>, is_counted: bool, now: Duration) {
        let Unreported { batch, connections, .. } = &mut *self.unreported.lock();
        connections.answered += u64::from(is_counted);
        if let Some(wait) = wait {
            connections.baselines[1].end(wait, now);
            batch.response_times.record(wait, 1);
        }
    }

    /// Counts a connection as stalled until [`Self::end_stall`].
    pub(crate) fn begin_stall(&self, error: LastError) {
        let connections = &mut self.unreported.lock().connections;
        connections.stalled += 1;
        connections.last_stall = Some(Box::new(error));
    }

    pub(crate) fn end_stall(&self) {
        self.unreported.lock().connections.stalled -= 1;
    }
}
