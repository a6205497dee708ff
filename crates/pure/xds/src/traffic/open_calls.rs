//! Follows the calls that Envoy logs periodically while they are open, to find those that stall.
//!
//! The rules are those of the built-in proxy, which sees each byte. Envoy logs only totals, so this
//! module estimates the times between two entries, in a way that avoids false alarms.

use std::{collections::BTreeMap, time::Duration};

use mesh::traffic::{Baseline, Batch, BodyKind, Dialogue};
use model::{
    Str,
    mesh::traffic::{CURRENT_AGE, Coverage, Flow, FlowKey, LastError, Reason, Traffic},
};

use super::{
    entry::{Entry, Kind, OPEN_CALL_PERIOD},
    sampling::Log,
};

/// Maximum number of one Envoy's open calls that are followed.
const MAX_CALLS: usize = 4_096;
/// Time without an entry after which a call has ended. The entry of its end may not be sampled.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// Time without an entry after which a flow's past is forgotten.
const FLOW_TIMEOUT: Duration = Duration::from_secs(3_600);
/// Time by which responses are dated back. Reports arrive up to a second late and in any order, and
/// the last response before a hang must not seem to follow the first request that hangs.
const REPORT_DELAY: Duration = Duration::from_millis(1_500);
/// Assumed age of a connection's unanswered data when an entry first shows it.
const DATA_AGE: Duration = Duration::from_millis(500);
/// Assumed time between the exchanges of a busy connection.
const EXCHANGE_SPACING: Duration = Duration::from_millis(100);
/// Size up to which a body is assumed to have arrived with its headers, in bytes.
const SMALL_BODY_BYTES: u64 = 64 << 10;
/// Size from which a body may be silent because the caller does not read it, in bytes. It is the
/// size of Envoy's buffers.
const BUFFER_BYTES: u64 = 1 << 20;
/// Size up to which the caller's data after a response may only acknowledge it, in bytes.
const ACKNOWLEDGEMENT_BYTES: u64 = 64;
const MAX_ENDPOINT_BYTES: usize = 64;

/// The open calls of one Envoy. Times are from one monotonic clock.
#[derive(Debug, Default)]
pub(super) struct OpenCalls {
    /// Sorted by key. A map would allocate for eleven flows at once.
    flows: Vec<(FlowKey, FlowCalls)>,
}

#[derive(Debug, Default)]
pub(super) struct FlowCalls {
    is_http: bool,
    coverage: Coverage,
    seen_at: Duration,
    /// The waits for the headers of a response, or for a connection's first response.
    first: Baseline,
    /// The waits for the end of a body without a length, or for a connection's later responses.
    later: Baseline,
    calls: BTreeMap<(u64, u64), Call>,
    /// Set if the last batch had open calls, so that the next one must replace them.
    has_counted: bool,
    unreachable: Vec<Str>,
    timed_out_at: Option<Duration>,
}

#[derive(Debug)]
struct Call {
    /// Time of the last entry, and the call's duration and totals in it.
    at: Duration,
    duration: Duration,
    request_bytes: u64,
    response_bytes: u64,
    endpoint: Str,
    phase: Phase,
}

#[derive(Debug)]
enum Phase {
    /// Nothing was answered yet. The time is that of a complete request, or of the first data.
    Waiting(Option<Duration>),
    Body {
        kind: BodyKind,
        began_at: Duration,
        grew_at: Duration,
    },
    Exchanging {
        dialogue: Dialogue,
        has_sent: bool,
        is_answered: bool,
    },
}

impl OpenCalls {
    /// Returns the state of a flow, unless its names are too long to store.
    pub(super) fn flow(&mut self, batch: &Batch, now: Duration) -> Option<&mut FlowCalls> {
        let key = &batch.key;
        let index = match self.flows.binary_search_by(|(own, _)| own.cmp(key)) {
            Ok(index) => index,
            Err(_) => self.insert(key)?,
        };
        let (_, flow) = self.flows.get_mut(index)?;
        flow.is_http = batch.is_http;
        flow.coverage = batch.coverage;
        flow.seen_at = now;
        Some(flow)
    }

    /// Adds a flow, and returns its index. Evicts the one that has been idle longest if necessary.
    fn insert(&mut self, key: &FlowKey) -> Option<usize> {
        if key.names().any(|name| name.len() > Traffic::MAX_TEXT_BYTES) {
            return None;
        }
        if self.flows.len() >= Traffic::MAX_FLOWS {
            let (oldest, _) = self.flows.iter().enumerate().min_by_key(|(_, it)| it.1.seen_at)?;
            self.flows.remove(oldest);
        }
        let index = self.flows.partition_point(|(own, _)| own < key);
        self.flows.reserve_exact(1);
        self.flows.insert(index, (key.clone(), FlowCalls::default()));
        Some(index)
    }

    /// Drops the flows that have long been idle. While open calls are ignored, also drops the TCP
    /// flows whose dials succeed, because their past serves only to evaluate open calls.
    pub(super) fn prune(&mut self, ignores_open_calls: bool, now: Duration) {
        self.flows.retain(|(_, flow)| {
            let has_failed_dials = !flow.unreachable.is_empty() || flow.timed_out_at.is_some();
            let is_needed = !ignores_open_calls || flow.is_http || has_failed_dials;
            flow.has_counted || (is_needed && now.saturating_sub(flow.seen_at) < FLOW_TIMEOUT)
        });
        self.flows.shrink_to_fit();
    }

    pub(super) fn bytes(&self) -> usize {
        let names: usize = self.flows.iter().flat_map(|(key, _)| key.names()).map(str::len).sum();
        let call_bytes = size_of::<((u64, u64), Call)>() + MAX_ENDPOINT_BYTES;
        size_of_val(&*self.flows) + names + self.calls() * call_bytes
    }

    fn calls(&self) -> usize {
        self.flows.iter().map(|(_, flow)| flow.calls.len()).sum()
    }

    /// Returns `true` if Envoy has more open calls than are followed.
    pub(super) fn is_overloaded(&self) -> bool {
        self.calls() > MAX_CALLS
    }

    pub(super) fn is_idle(&self) -> bool {
        self.flows.iter().all(|(_, flow)| flow.calls.is_empty() && !flow.has_counted)
    }

    /// Forgets the calls, and the flows' past, which may lack responses from now on.
    pub(super) fn clear(&mut self) {
        self.flows.retain(|(_, flow)| flow.has_counted);
        self.flows.shrink_to_fit();
        for (_, flow) in &mut self.flows {
            let coverage = Coverage { open_calls: false, ..flow.coverage };
            let is_http = flow.is_http;
            *flow = FlowCalls { is_http, coverage, has_counted: true, ..FlowCalls::default() };
        }
    }

    /// Counts the calls that are stalled, and the connections that were just answered.
    pub(super) fn count(&mut self, now: Duration) -> Vec<Batch> {
        let mut batches = Vec::new();
        for (key, flow) in &mut self.flows {
            flow.calls.retain(|_, call| now.saturating_sub(call.at) < CALL_TIMEOUT);
            let mut batch = Batch::new(key.clone(), flow.is_http);
            for call in flow.calls.values() {
                if let Some(reason) = flow.stall(call) {
                    batch.add_open(1, Some(call.error(reason)));
                } else if matches!(call.phase, Phase::Exchanging { is_answered: true, .. }) {
                    batch.add_open(1, None);
                }
            }
            if std::mem::replace(&mut flow.has_counted, batch.open.is_some()) {
                batch.open.get_or_insert_default();
            }
            batch.coverage = flow.coverage;
            batches.extend(batch.open.is_some().then_some(batch));
        }
        batches
    }
}

impl FlowCalls {
    /// Adds an entry of the log of open calls.
    pub(super) fn observe(&mut self, entry: &Entry<'_>, now: Duration) {
        let call = self.calls.entry(entry.id).or_insert_with(|| Call {
            at: now,
            duration: entry.duration,
            request_bytes: 0,
            response_bytes: 0,
            endpoint: Str::default(),
            phase: Phase::Waiting(None),
        });
        let Some(elapsed) = entry.duration.checked_sub(call.duration) else { return };
        // Advance by Envoy's own clock, because the delay of its reports varies.
        let at = call.at.saturating_add(elapsed).min(now);
        if entry.kind == Kind::OpenRequest {
            call.advance_request(entry, at);
        } else {
            call.advance_connection(entry, at, &mut self.later);
        }
        call.at = at;
        call.duration = entry.duration;
        call.request_bytes = entry.request_bytes;
        call.response_bytes = entry.response_bytes;
        if *call.endpoint != *entry.endpoint && entry.endpoint.len() <= MAX_ENDPOINT_BYTES {
            call.endpoint = entry.endpoint.into();
        }
    }

    /// Learns from an entry of the other logs. Returns a reason if the entry's caller has given up
    /// on a call that had begun well.
    pub(super) fn end(&mut self, entry: &Entry<'_>, now: Duration) -> Option<Reason> {
        let ended_at = now.saturating_sub(REPORT_DELAY);
        let since_headers = entry.latency.map(|it| entry.duration.saturating_sub(it));
        match entry.kind {
            Kind::Request(Log::Failures) if entry.is_unfinished() => {
                let call = self.calls.remove(&entry.id);
                let is_abandoned = self.is_body_abandoned(entry, call, since_headers?, now);
                is_abandoned.then(|| {
                    self.later.abandon(now);
                    Reason::Stalled
                })
            }
            Kind::Request(Log::Calls) if !entry.is_unfinished() => {
                self.calls.remove(&entry.id);
                let Some((latency, body_time)) = entry.latency.zip(since_headers) else {
                    if entry.duration >= OPEN_CALL_PERIOD {
                        self.first.abandon(now);
                    }
                    return None;
                };
                self.first.end(latency, ended_at.saturating_sub(body_time));
                let has_body = entry.response_bytes > 0 && entry.is_complete();
                if has_body && entry.body_kind() == BodyKind::Unsized {
                    self.later.end(body_time, ended_at);
                }
                None
            }
            Kind::Connection(Log::Calls) => {
                if entry.is_first() && entry.response_bytes > 0 {
                    self.first.end(Duration::ZERO, ended_at.saturating_sub(entry.duration));
                }
                if entry.is_open {
                    return None;
                }
                let call = self.calls.remove(&entry.id)?;
                let Phase::Exchanging { dialogue, .. } = call.phase else { return None };
                // Ignore data that only this entry shows, because it may announce the close.
                let end = call.at.saturating_add(entry.duration.saturating_sub(call.duration));
                let is_abandoned = entry.response_bytes == call.response_bytes
                    && dialogue.is_abandoned(&self.later, end.saturating_sub(DATA_AGE));
                is_abandoned.then(|| {
                    self.later.abandon(now);
                    Reason::Unanswered
                })
            }
            _ => None,
        }
    }

    /// Returns the reason of a failed call. A dial that seems to be reset has timed out if an
    /// earlier one to its address has.
    pub(super) fn correct(&mut self, entry: &Entry<'_>, reason: Reason, now: Duration) -> Reason {
        if reason == Reason::ConnectTimeout {
            self.timed_out_at = Some(now);
        }
        let shares_timeout = reason == Reason::Reset
            && entry.is_unexplained_dial()
            && self.timed_out_at.is_some_and(|at| now.saturating_sub(at) <= CURRENT_AGE)
            && self.unreachable.iter().any(|it| **it == *entry.endpoint);
        if shares_timeout { Reason::ConnectTimeout } else { reason }
    }

    /// Adds to `batch` that the call of `entry` could not reach its address, or has reached one
    /// that was unreachable.
    pub(super) fn note_dial(
        &mut self,
        entry: &Entry<'_>,
        failure: Option<Reason>,
        weight: u64,
        batch: &mut Batch,
    ) {
        if !(1..=MAX_ENDPOINT_BYTES).contains(&entry.endpoint.len()) {
            return;
        }
        let known = self.unreachable.iter().position(|it| **it == *entry.endpoint);
        if let Some(reason @ (Reason::ConnectFailed | Reason::ConnectTimeout)) = failure {
            batch.add_failed_dial(entry.endpoint.into(), reason, weight);
            if known.is_none() {
                self.unreachable.insert(0, entry.endpoint.into());
                self.unreachable.truncate(4 * Flow::MAX_FAILED_DIALS);
            }
        } else if let Some(index) = known.filter(|_| failure.is_none()) {
            let endpoint = self.unreachable.remove(index);
            batch.failed_dials.retain(|dial| dial.endpoint != endpoint);
            batch.reached.push(endpoint);
        }
    }

    fn is_body_abandoned(
        &self,
        entry: &Entry<'_>,
        call: Option<Call>,
        since_headers: Duration,
        now: Duration,
    ) -> bool {
        let bytes = entry.response_bytes;
        let silence = match call {
            _ if bytes >= BUFFER_BYTES || entry.content_length.is_some_and(|it| bytes >= it) => {
                return false;
            }
            Some(Call {
                phase: Phase::Body { grew_at, .. }, at, duration, response_bytes, ..
            }) => {
                let end = at.saturating_add(entry.duration.saturating_sub(duration));
                if bytes == response_bytes { end.saturating_sub(grew_at) } else { Duration::ZERO }
            }
            _ if bytes <= SMALL_BODY_BYTES => since_headers,
            _ => Duration::ZERO,
        };
        entry.body_kind().is_abandoned(silence, now.saturating_sub(since_headers), &self.later, now)
    }

    /// Evaluates a call at the time of its last entry, because it may have ended since.
    fn stall(&self, call: &Call) -> Option<Reason> {
        match &call.phase {
            Phase::Waiting(since) => {
                let since = (*since)?;
                // A pool opens few connections, so the responses on its old ones also count.
                let is_overdue = self.first.is_overdue(since, call.at)
                    || (!self.is_http && self.later.is_overdue(since, call.at));
                is_overdue.then_some(Reason::Unanswered)
            }
            Phase::Body { kind, began_at, grew_at } => {
                let silence = call.at.saturating_sub(*grew_at);
                let is_stalled = kind.is_stalled(silence, *began_at, &self.later, call.at);
                (is_stalled && call.response_bytes < BUFFER_BYTES).then_some(Reason::Stalled)
            }
            Phase::Exchanging { dialogue, .. } => {
                dialogue.is_stalled(&self.later, call.at).then_some(Reason::Unanswered)
            }
        }
    }
}

impl Call {
    fn advance_request(&mut self, entry: &Entry<'_>, at: Duration) {
        let time_of = |offset: Duration| at.saturating_sub(entry.duration.saturating_sub(offset));
        if let Phase::Body { grew_at, .. } = &mut self.phase {
            if entry.response_bytes != self.response_bytes {
                *grew_at = at;
            }
        } else if entry.status.is_some() {
            let began_at = entry.latency.map_or(at, time_of);
            let grew_at = if entry.response_bytes <= SMALL_BODY_BYTES { began_at } else { at };
            self.phase = Phase::Body { kind: entry.body_kind(), began_at, grew_at };
        } else {
            self.phase = Phase::Waiting(entry.request_duration.map(time_of));
        }
    }

    fn advance_connection(&mut self, entry: &Entry<'_>, at: Duration, waits: &mut Baseline) {
        let sent = entry.request_bytes.saturating_sub(self.request_bytes);
        let has_received = entry.response_bytes > self.response_bytes;
        let sent_at = at.saturating_sub(DATA_AGE);
        let Phase::Exchanging { dialogue, has_sent, is_answered } = &mut self.phase else {
            if has_received {
                // The first responses may be a handshake, which says nothing about later data.
                let began_at = at.saturating_sub(OPEN_CALL_PERIOD);
                let mut dialogue = Dialogue::new(began_at);
                dialogue.received(began_at);
                self.phase = Phase::Exchanging { dialogue, has_sent: sent > 0, is_answered: false };
            } else if sent > SMALL_BODY_BYTES || matches!(self.phase, Phase::Waiting(None)) {
                self.phase = Phase::Waiting(Some(sent_at));
            }
            return;
        };
        let had_sent = std::mem::replace(has_sent, sent > 0);
        let is_waiting = dialogue.waiting_since().is_some();
        let was_answered = std::mem::replace(is_answered, has_received && (sent > 0 || is_waiting));
        // If data has moved in both directions, its order is unknown. Assume that it was answered
        // at once, and that a connection which stays busy has several exchanges.
        let exchanges = match (sent > 0, has_received) {
            (true, true) if had_sent && !is_waiting => 3,
            (true, true) => 1,
            (true, false) if was_answered && sent <= ACKNOWLEDGEMENT_BYTES => 0,
            (true, false) => {
                // More data shows that the previous data was no acknowledgement.
                if had_sent && !was_answered && !is_waiting {
                    dialogue.sent(0, self.at);
                }
                dialogue.sent(sent, sent_at);
                0
            }
            // The rest of a response is not the unrequested data of a subscription.
            (false, true) => u32::from(is_waiting || !had_sent),
            (false, false) => 0,
        };
        for number in 1..=exchanges {
            let time = self.at.saturating_add(EXCHANGE_SPACING * number);
            if sent > 0 {
                dialogue.sent(sent, time);
            }
            if let Some(wait) = dialogue.received(time) {
                waits.end(wait, time);
            }
        }
    }

    fn error(&self, reason: Reason) -> LastError {
        let detail = match self.phase {
            Phase::Waiting(_) => "the call is open, and has no response",
            Phase::Body { .. } => "the response's body has stopped",
            Phase::Exchanging { .. } => "data on an open connection has no response",
        };
        LastError {
            reason,
            age: Duration::ZERO,
            http_status: None,
            endpoint: Str::clone(&self.endpoint),
            detail: detail.into(),
        }
    }
}
