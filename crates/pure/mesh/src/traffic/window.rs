//! The recent calls of one proxy, in bounded memory.

use std::{cmp::Reverse, time::Duration};

use model::{
    Str,
    mesh::traffic::{
        CURRENT_AGE, Counts, Coverage, FAILURE_RETENTION, FailedDial, Flow, FlowKey, FlowState,
        LATEST_PERIOD, LastError, Reason, Traffic, WINDOW,
    },
};

use super::{
    batch::{Batch, is_wait},
    failures::Failures,
    histogram::Histogram,
    slowdown::ResponseTimes,
};

/// Calls leave the window in steps of this length.
const STEP_SECONDS: u64 = 10;
/// Age below which a one-way connection has closed, because an open one is reported only later.
const QUICK_CLOSE_AGE: Duration = Duration::from_secs(1);
/// Time for which the open calls of a batch count, unless a later batch replaces them.
const OPEN_CALLS_AGE: Duration = Duration::from_secs(8);
/// Typical memory of a flow's tallies and histograms, in bytes.
const FLOW_HEAP_BYTES: usize = 400;

/// The recent calls of one proxy, by flow. The `now` argument of each method is the time since an
/// origin that the caller chooses, and must never decrease.
#[derive(Debug, Default)]
pub struct Window {
    /// Sorted by key.
    flows: Vec<History>,
    truncated_at: Option<Duration>,
    /// The time until which the unresolved failures of a dropped flow would have been reported.
    omits_failures_until: Duration,
}

#[derive(Debug)]
struct History {
    key: FlowKey,
    is_http: bool,
    first_call_at: Duration,
    last_call_at: Duration,
    by_step: Tally,
    by_second: Tally,
    /// Latency histograms of two consecutive periods, each half a window long: the period of the
    /// last call, and the period before it.
    latency: [Histogram; 2],
    last_error: Option<Box<(Duration, LastError)>>,
    /// The last [`Batch::open`], and its time.
    open: (Counts, Duration),
    /// The time of the last batch with new calls, if none of them got through.
    refused_at: Option<Duration>,
    /// The unreachable addresses, each with the time of its last mention.
    failed_dials: Vec<(FailedDial, Duration)>,
    /// `None` until there is a response time. Envoy reports none for TCP.
    response_times: Option<Box<ResponseTimes>>,
    coverage: Coverage,
    failures: Failures,
}

/// Numbers of calls by their second and their outcome.
#[derive(Debug, Default)]
struct Tally(Vec<(u64, Outcome, u32)>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Success,
    ClientError,
    Failure(Reason),
}

impl Tally {
    /// Adds calls, and drops those from before the second `oldest`.
    fn add(&mut self, second: u64, counts: &Counts, oldest: u64) {
        self.0.retain(|(at, ..)| *at >= oldest);
        let delivered = counts.calls.saturating_sub(counts.failed());
        let rejected = counts.client_errors.min(delivered);
        let others = [(Outcome::Success, delivered - rejected), (Outcome::ClientError, rejected)];
        let failures =
            counts.failures.iter().map(|(reason, count)| (Outcome::Failure(*reason), *count));
        for (outcome, count) in failures.chain(others).filter(|(_, count)| *count > 0) {
            let count = u32::try_from(count).unwrap_or(u32::MAX);
            match self.0.iter_mut().find(|(at, own, _)| (*at, *own) == (second, outcome)) {
                Some((.., sum)) => *sum = sum.saturating_add(count),
                None => {
                    self.0.reserve_exact(1);
                    self.0.push((second, outcome, count));
                }
            }
        }
    }

    fn since(&self, oldest: u64) -> Counts {
        let mut counts = Counts::default();
        for (_, outcome, count) in self.0.iter().filter(|(at, ..)| *at >= oldest) {
            counts.calls += u64::from(*count);
            match outcome {
                Outcome::Success => {}
                Outcome::ClientError => counts.client_errors += u64::from(*count),
                Outcome::Failure(reason) => {
                    *counts.failures.entry(*reason).or_default() += u64::from(*count)
                }
            }
        }
        counts
    }
}

const fn step_of(time: Duration) -> u64 {
    time.as_secs() / STEP_SECONDS * STEP_SECONDS
}

/// Returns the first second of the window that ends at `now`.
const fn start_of_window(now: Duration) -> u64 {
    (step_of(now) + STEP_SECONDS).saturating_sub(WINDOW.as_secs())
}

/// Returns `true` if the text is safe to store, and to print on a terminal.
fn is_printable(text: &str) -> bool {
    text.len() <= Traffic::MAX_TEXT_BYTES && !text.contains(char::is_control)
}

fn printable(text: Str) -> Str {
    if is_printable(&text) {
        return text;
    }
    let prefix =
        text.char_indices().take_while(|(at, it)| at + it.len_utf8() <= Traffic::MAX_TEXT_BYTES);
    prefix.map(|(_, it)| if it.is_control() { ' ' } else { it }).collect::<String>().into()
}

impl History {
    fn new(key: FlowKey, now: Duration) -> Self {
        Self {
            key,
            is_http: false,
            first_call_at: now,
            last_call_at: now,
            by_step: Tally::default(),
            by_second: Tally::default(),
            latency: Default::default(),
            last_error: None,
            open: Default::default(),
            refused_at: None,
            failed_dials: Vec::new(),
            response_times: None,
            coverage: Coverage::default(),
            failures: Failures::default(),
        }
    }

    fn add(&mut self, mut batch: Batch, now: Duration) {
        self.coverage = batch.coverage;
        self.add_dials(&mut batch, now);
        let times = if batch.is_http { &batch.latency } else { &batch.response_times };
        if !times.is_empty() || self.response_times.is_some() {
            self.response_times.get_or_insert_default().add(times, now);
        }
        let has_open_calls = self.replace_open(&mut batch, now);
        let one_way_age = batch.one_way_age;
        if has_open_calls || batch.counts.calls > 0 {
            self.add_calls(batch, now);
        }
        // The calls that failed by waiting had connected too, so only a quick end shows a repair.
        if let Some(age) = one_way_age
            && (age < QUICK_CLOSE_AGE
                || !self.latest(now).latest.main_reason().is_some_and(is_wait))
        {
            self.failures.add_one_way(age, now);
        }
    }

    fn add_dials(&mut self, batch: &mut Batch, now: Duration) {
        self.failed_dials.retain(|(dial, at)| {
            now.saturating_sub(*at) <= CURRENT_AGE && !batch.reached.contains(&dial.endpoint)
        });
        for mut dial in batch.failed_dials.drain(..).filter(|it| is_printable(&it.endpoint)) {
            let known = self.failed_dials.iter_mut().find(|(it, _)| it.endpoint == dial.endpoint);
            if let Some(known) = known {
                dial.count = dial.count.saturating_add(known.0.count);
                *known = (dial, now);
            } else if self.failed_dials.len() < Flow::MAX_FAILED_DIALS {
                dial.count = dial.count.max(1);
                self.failed_dials.push((dial, now));
            }
        }
    }

    /// Returns `true` if the batch has open calls that count.
    fn replace_open(&mut self, batch: &mut Batch, now: Duration) -> bool {
        let Batch { counts, open, .. } = batch;
        if counts.calls > 0 {
            let waited = [Reason::Canceled, Reason::Unanswered].map(|it| counts.failed_for(it));
            let is_refused = counts.failed() >= counts.calls && waited == [0, 0];
            self.refused_at = is_refused.then_some(now);
        }
        let is_new = open.is_some();
        if is_new || now.saturating_sub(self.open.1) > OPEN_CALLS_AGE {
            self.open = (open.take().unwrap_or_default(), now);
        }
        let (open, _) = &mut self.open;
        open.client_errors = 0;
        // A pool whose old connections work must not hide that no new one can be opened.
        let is_refusing = self.refused_at.is_some_and(|at| now.saturating_sub(at) <= CURRENT_AGE);
        open.calls = if is_refusing { open.failed() } else { open.calls.max(open.failed()) };
        is_new && open.calls > 0
    }

    fn add_calls(&mut self, batch: Batch, now: Duration) {
        let half = |time: Duration| time.as_secs() / (WINDOW.as_secs() / 2);
        let [current, previous] = &mut self.latency;
        for _ in 0..half(now).saturating_sub(half(self.last_call_at)).min(2) {
            *previous = std::mem::take(current);
        }
        current.merge(&batch.latency);
        self.is_http = batch.is_http;
        self.last_call_at = now;
        // Without both ends, the successes are in another flow and could not end a series.
        if self.key.source.is_some() && self.key.destination.is_some() {
            self.failures.add(&batch.counts, now);
        }
        self.by_step.add(step_of(now), &batch.counts, start_of_window(now));
        let oldest = (now.as_secs() + 1).saturating_sub(LATEST_PERIOD.as_secs());
        self.by_second.add(now.as_secs(), &batch.counts, oldest);
        if let Some(mut error) = batch.last_error {
            error.endpoint = printable(error.endpoint);
            error.detail = printable(error.detail);
            self.last_error = Some(Box::new((now, error)));
        }
    }

    const fn is_recent(&self, now: Duration) -> bool {
        self.last_call_at.as_secs() >= start_of_window(now)
    }

    fn has_failures(&self) -> bool {
        self.open.0.failed() > 0
            || self.by_second.0.iter().any(|(_, outcome, _)| matches!(outcome, Outcome::Failure(_)))
    }

    /// Returns the flow with only the fields that decide its state.
    fn latest(&self, now: Duration) -> Flow {
        let mut latest = self.by_second.since(0);
        latest.add(&self.open.0);
        let dials = self.failed_dials.iter();
        let dials = dials.filter(|(_, at)| now.saturating_sub(*at) <= CURRENT_AGE);
        let last_call_age = now.saturating_sub(self.last_call_at);
        let slowdown = self.response_times.as_deref().and_then(ResponseTimes::slowdown);
        Flow {
            latest,
            last_call_age,
            failed_dials: dials.map(|(dial, _)| dial.clone()).collect(),
            slowdown: slowdown.filter(|_| last_call_age <= CURRENT_AGE),
            coverage: self.coverage,
            history: self.failures.history().cloned().map(Box::new),
            ..Flow::new(self.key.clone(), self.is_http)
        }
    }

    fn bytes(&self) -> usize {
        size_of::<Self>() + FLOW_HEAP_BYTES + self.key.names().map(str::len).sum::<usize>()
    }

    fn verdict(&self, now: Duration) -> (FlowState, Option<Reason>, bool) {
        let flow = self.latest(now);
        let has_only_client_errors = flow.latest.client_errors == flow.latest.calls;
        (flow.state(), flow.latest.main_reason(), has_only_client_errors)
    }

    fn flow(&self, now: Duration) -> Flow {
        let start = Duration::from_secs(start_of_window(now));
        let [mut latency, previous] = self.latency.clone();
        latency.merge(&previous);
        let is_lasting =
            self.failures.history().is_some_and(|it| it.recurs() || it.consecutive > 0);
        let error = self.last_error.as_deref().filter(|(at, _)| is_lasting || *at >= start);
        // Add a second, because the first batch holds the calls of about one second before it
        // arrived.
        let lifetime = now.saturating_sub(self.first_call_at) + Duration::from_secs(1);
        // Count the stalled calls. Count the connections of a pool only if there is no other call,
        // because they were counted when they opened.
        let mut recent = self.by_step.since(start.as_secs());
        let (open, _) = &self.open;
        let calls = if recent.calls == 0 { open.calls } else { open.failed() };
        recent.add(&Counts { calls, ..open.clone() });
        Flow {
            recent,
            period: if self.first_call_at < start {
                now.saturating_sub(start)
            } else {
                lifetime.min(WINDOW)
            },
            latency: latency.percentiles(),
            last_error: error
                .map(|(at, it)| LastError { age: now.saturating_sub(*at), ..it.clone() }),
            ..self.latest(now)
        }
    }
}

impl Window {
    /// Adds calls. Returns `true` if they changed the state or the main reason of a flow.
    pub fn record(&mut self, batches: impl IntoIterator<Item = Batch>, now: Duration) -> bool {
        self.expire(now);
        let mut has_changed = false;
        for batch in batches.into_iter().filter(|batch| !batch.is_empty()) {
            if let Some(history) = self.history_for(&batch, now) {
                let before = history.verdict(now);
                history.add(batch, now);
                has_changed |= history.verdict(now) != before;
            }
        }
        has_changed
    }

    /// Returns the approximate memory of the flows, in bytes.
    pub fn bytes(&self) -> usize {
        self.flows.iter().map(History::bytes).sum()
    }

    /// Drops flows until the rest take at most `max_bytes`, and marks the window as truncated if
    /// that drops any. Flows with failures are dropped last, and among equals the most recent.
    pub fn shrink_to(&mut self, max_bytes: usize, now: Duration) {
        self.expire(now);
        let mut bytes = self.bytes();
        self.flows.sort_by_cached_key(|flow| {
            Reverse((flow.has_failures(), flow.failures.history().is_some(), flow.last_call_at))
        });
        while bytes > max_bytes
            && let Some(dropped) = self.flows.pop()
        {
            bytes -= dropped.bytes();
            self.mark_dropped(&dropped, now);
        }
        self.flows.sort_unstable_by(|a, b| a.key.cmp(&b.key));
        self.flows.shrink_to_fit();
    }

    /// Marks the window as truncated for as long as it would have reported `dropped`.
    fn mark_dropped(&mut self, dropped: &History, now: Duration) {
        self.mark_truncated(now);
        if dropped.latest(now).unresolved().is_some() {
            let until = dropped.last_call_at.saturating_add(FAILURE_RETENTION);
            self.omits_failures_until = self.omits_failures_until.max(until);
        }
    }

    /// Notes that the proxy omitted flows.
    pub const fn mark_truncated(&mut self, now: Duration) {
        self.truncated_at = Some(now);
    }

    pub fn traffic(&mut self, now: Duration) -> Traffic {
        self.expire(now);
        let flows = self.flows.iter().filter_map(|history| {
            let flow = history.flow(now);
            (history.is_recent(now) || flow.unresolved().is_some()).then_some(flow)
        });
        let is_truncated = self.truncated_at.is_some() || now < self.omits_failures_until;
        Traffic { flows: flows.collect(), is_truncated }
    }

    fn expire(&mut self, now: Duration) {
        let start = start_of_window(now);
        let has_room = self.flows.len() < Traffic::MAX_FLOWS;
        self.flows.retain(|it| {
            let is_remembered = it.failures.history().is_some()
                && now.saturating_sub(it.last_call_at) < FAILURE_RETENTION;
            it.is_recent(now) || (has_room && is_remembered)
        });
        self.flows.shrink_to_fit();
        self.truncated_at.take_if(|at| at.as_secs() < start);
    }

    fn history_for(&mut self, batch: &Batch, now: Duration) -> Option<&mut History> {
        let key = &batch.key;
        if let Ok(index) = self.flows.binary_search_by(|history| history.key.cmp(key)) {
            return self.flows.get_mut(index);
        }
        if batch.counts.calls == 0 && batch.open.as_ref().is_none_or(|open| open.calls == 0) {
            return None;
        }
        if !key.names().all(is_printable) {
            self.mark_truncated(now);
            return None;
        }
        if self.flows.len() >= Traffic::MAX_FLOWS {
            self.mark_truncated(now);
            // Only a flow with failures may evict another. Evict a flow without failures if there
            // is one, and among equals the one whose last call is oldest.
            if !batch.has_failures() {
                return None;
            }
            let flows = self.flows.iter().enumerate();
            let (index, _) = flows.min_by_key(|(_, it)| (it.has_failures(), it.last_call_at))?;
            let dropped = self.flows.remove(index);
            self.mark_dropped(&dropped, now);
        }
        let index = self.flows.partition_point(|history| history.key < *key);
        self.flows.reserve_exact(1);
        self.flows.insert(index, History::new(key.clone(), now));
        self.flows.get_mut(index)
    }
}
