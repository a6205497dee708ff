//! Decides whether a relayed connection is a successful call.
//!
//! An established connection proves little, because the next proxy authorizes it and dials its own
//! next hop only afterwards. The first byte of a response decides instead. Without one, the order
//! in which the ends close tells a failure from a protocol that needs no response.
//!
//! After that, a [`Dialogue`] follows the connection. It has a timer only while data is unanswered,
//! and the timer is not reset for each request.

use std::{
    fmt::Display,
    pin::Pin,
    sync::{Arc, atomic::Ordering::Relaxed},
    task::Context,
    time::Duration,
};

use mesh::{
    ApplicationAddress,
    traffic::{Dialogue, MIN_WAIT, PROMPT_TIME, STALL_TIME},
};
use model::mesh::traffic::{LastError, Reason};
use tokio::time::{Instant, Sleep, sleep};

use crate::flows::{FlowStats, Usage, failure};

/// Time that the next hop has to respond, or to close in turn, after a waiting caller has closed.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// Age from which a connection without any data is assumed to be an unused member of a connection
/// pool, whose end is not a failed call.
const UNUSED_AGE: Duration = Duration::from_secs(10);
/// Minimum interval at which a long wait is evaluated again.
const RECHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Number of a connection's responses that its flow learns of. Later ones are sampled.
const UNSAMPLED_RESPONSES: u8 = 8;
/// Size of a first request from which it may be an upload that takes long, in bytes.
const UPLOAD_BYTES: u64 = 64 << 10;

/// The progress of one end of a connection.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct End {
    /// Number of bytes that it has sent.
    pub(crate) bytes: u64,
    pub(crate) has_closed: bool,
    pub(crate) first_record: FirstRecord,
}

/// The TLS record that the data of one end starts with.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum FirstRecord {
    /// The first read was too short to tell.
    #[default]
    Unknown,
    ClientHello,
    Alert,
    OtherHandshake,
    NotTls,
}

impl FirstRecord {
    pub(crate) fn of(bytes: &[u8]) -> Self {
        match bytes {
            [0x16, 3, 1..=3, _, _, 1, ..] => Self::ClientHello,
            [0x15, 3, 0..=3, 0, 2, ..] => Self::Alert,
            [0x15 | 0x16] | [0x15 | 0x16, 3] => Self::Unknown,
            [0x15 | 0x16, 3, ..] => Self::OtherHandshake,
            _ => Self::NotTls,
        }
    }

    /// Returns why `response` proves that the ends disagree about TLS, if it does.
    fn mismatch(self, response: Self) -> Option<&'static str> {
        match (self, response) {
            (Self::ClientHello, Self::NotTls) => Some("only the caller speaks TLS"),
            (Self::NotTls, Self::Alert) => Some("only the application speaks TLS"),
            _ => None,
        }
    }
}

/// A call in progress, which is absent if the connection is not counted or its outcome is final,
/// and the meter of its bytes.
#[derive(Debug, Default)]
pub(crate) struct TcpCall(Option<Box<Call>>, Option<Box<Meter>>);

/// The bytes that a connection has added to its flow's usage.
#[derive(Debug)]
struct Meter {
    usage: Arc<Usage>,
    received: u64,
    sent: u64,
}

impl Meter {
    fn of(usage: Option<Arc<Usage>>) -> Option<Box<Self>> {
        usage.map(|usage| Box::new(Self { usage, received: 0, sent: 0 }))
    }
}

/// Times are on the clock of [`FlowStats::connection_time`].
#[derive(Debug)]
struct Call {
    flow: Arc<FlowStats>,
    endpoint: ApplicationAddress,
    started_at: Duration,
    latency: Duration,
    caller: End,
    /// Number of bytes from the next hop. The connection is counted at the first one.
    received: u64,
    /// The time from which the caller has waited for that byte.
    first_wait: Option<Duration>,
    dialogue: Dialogue,
    responses: u8,
    sampled_at: Duration,
    is_stalled: bool,
    passes_tls_through: bool,
    close_timer: Option<Pin<Box<Sleep>>>,
    stall_timer: Option<Pin<Box<Sleep>>>,
}

impl Call {
    fn now(&self) -> Duration {
        self.flow.connection_time(Instant::now())
    }

    fn age(&self) -> Duration {
        self.now().saturating_sub(self.started_at)
    }

    fn error(&self, reason: Reason, detail: impl Display) -> LastError {
        LastError { endpoint: self.endpoint.to_string().into(), ..failure(reason, detail) }
    }

    fn count_first_response(&mut self, bytes: u64) {
        let now = self.now();
        self.received = bytes;
        self.close_timer = None;
        // A busy connection may never need another timer, and would poll this one for each read.
        self.stall_timer = None;
        self.sampled_at = now;
        self.dialogue.received(now);
        self.set_stalled(false);
        self.flow.greets.store(self.caller.bytes == 0, Relaxed);
        let wait = self.first_wait.take().map_or(Duration::ZERO, |since| now.saturating_sub(since));
        self.flow.record_connection(self.latency, wait, now);
    }

    /// Passes the new data of a connection that has been counted to its dialogue.
    fn follow(&mut self, sent: u64, received: u64) {
        let has_received = std::mem::replace(&mut self.received, received) != received;
        if sent == 0 && !has_received {
            return;
        }
        let now = self.now();
        if sent > 0 {
            self.dialogue.sent(sent, now);
        }
        if !has_received {
            return;
        }
        let wait = self.dialogue.received(now);
        let was_stalled = self.is_stalled;
        self.set_stalled(false);
        let is_due = now.saturating_sub(self.sampled_at) >= PROMPT_TIME;
        if was_stalled || wait.is_some() && (is_due || self.responses < UNSAMPLED_RESPONSES) {
            self.responses = self.responses.saturating_add(1);
            if is_due {
                self.sampled_at = now;
            }
            self.flow.record_answer(wait, is_due, now);
        }
    }

    fn waiting_since(&self) -> Option<Duration> {
        self.first_wait.or_else(|| self.dialogue.waiting_since())
    }

    fn poll_stall(&mut self, cx: &mut Context<'_>) {
        if self.stall_timer.is_none() && self.waiting_since().is_some() {
            self.stall_timer = Some(Box::pin(sleep(STALL_TIME)));
        }
        while self.stall_timer.as_mut().is_some_and(|timer| timer.as_mut().poll(cx).is_ready()) {
            self.stall_timer = None;
            let Some(since) = self.waiting_since() else { return };
            let now = self.now();
            let [first, later] = self.flow.connection_baselines();
            self.set_stalled(if self.received == 0 {
                first.is_overdue(since, now) || later.is_overdue(since, now)
            } else {
                self.dialogue.is_stalled(&later, now)
            });
            if self.received == 0 {
                self.flow.record_one_way(self.age());
            }
            let waited = now.saturating_sub(since);
            let delay = if waited < STALL_TIME {
                STALL_TIME - waited
            } else if self.is_stalled {
                RECHECK_INTERVAL
            } else {
                (waited / 4).clamp(RECHECK_INTERVAL, STALL_TIME)
            };
            self.stall_timer = Some(Box::pin(sleep(delay)));
        }
    }

    fn set_stalled(&mut self, is_stalled: bool) {
        if std::mem::replace(&mut self.is_stalled, is_stalled) == is_stalled {
            return;
        }
        if is_stalled {
            let detail = "the data on an open connection gets no response";
            self.flow.begin_stall(self.error(Reason::Unanswered, detail));
        } else {
            self.flow.end_stall();
        }
    }

    fn count_failure(&self, reason: Reason, detail: impl Display) {
        self.flow.record_failed_connection(self.error(reason, detail), self.now());
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        self.set_stalled(false);
    }
}

impl TcpCall {
    pub(crate) fn connected(
        flow: Option<Arc<FlowStats>>,
        endpoint: &ApplicationAddress,
        started_at: Instant,
    ) -> Self {
        let meter = Meter::of(flow.as_ref().and_then(|flow| flow.usage.clone()));
        let call = flow.map(|flow| {
            let connected_at = Instant::now();
            let now = flow.connection_time(connected_at);
            let latency = connected_at.duration_since(started_at);
            Box::new(Call {
                endpoint: endpoint.clone(),
                started_at: now.saturating_sub(latency),
                latency,
                caller: End::default(),
                received: 0,
                first_wait: flow.greets.load(Relaxed).then_some(now),
                dialogue: Dialogue::new(now),
                responses: 0,
                sampled_at: now,
                is_stalled: false,
                passes_tls_through: false,
                close_timer: None,
                stall_timer: None,
                flow,
            })
        });
        Self(call, meter)
    }

    /// Counts only the bytes of a connection whose request was the call.
    pub(crate) fn upgraded(usage: Option<Arc<Usage>>) -> Self {
        Self(None, Meter::of(usage))
    }

    /// Notes that the data is another proxy's TLS. Its closing alert cannot be told from a request,
    /// so only that proxy reports whether its caller has given up on a response.
    pub(crate) fn pass_tls_through(&mut self) {
        if let Some(call) = &mut self.0 {
            call.passes_tls_through = true;
        }
    }

    /// `is_caller_gone` returns `true` if the caller has rejected the data that was sent to it.
    pub(crate) fn observe(
        &mut self,
        cx: &mut Context<'_>,
        caller: End,
        next_hop: End,
        is_caller_gone: impl FnOnce() -> bool,
    ) {
        if let Some(Meter { usage, received, sent }) = self.1.as_deref_mut() {
            usage.add(caller.bytes - *received, next_hop.bytes - *sent);
            *received = caller.bytes;
            *sent = next_hop.bytes;
        }
        let Some(call) = &mut self.0 else { return };
        let before = std::mem::replace(&mut call.caller, caller);
        let sent = caller.bytes - before.bytes;
        if call.received > 0 {
            call.follow(sent, next_hop.bytes);
            if caller.has_closed || next_hop.has_closed && call.is_stalled {
                self.cancel();
            } else if next_hop.has_closed {
                self.0 = None;
            } else {
                call.poll_stall(cx);
            }
            return;
        }
        if next_hop.bytes > 0 {
            call.flow.responds.store(true, Relaxed);
            if let Some(detail) = caller.first_record.mismatch(next_hop.first_record) {
                return self.fail(Reason::Protocol, detail);
            }
            // A caller that has only ended its request reads the response. One that has given up
            // resets the connection.
            if caller.has_closed && call.age() >= MIN_WAIT && is_caller_gone() {
                return self.cancel();
            }
            return call.count_first_response(next_hop.bytes);
        }
        if sent > 0 && (call.first_wait.is_none() || caller.bytes > UPLOAD_BYTES) {
            call.first_wait = Some(call.now());
        }
        call.poll_stall(cx);
        if caller.has_closed && !before.has_closed && call.age() >= MIN_WAIT {
            call.close_timer = Some(Box::pin(sleep(CLOSE_TIMEOUT)));
        }
        if caller.has_closed && caller.bytes == 0 {
            self.cancel();
        } else if caller.has_closed && next_hop.has_closed && !call.flow.responds.load(Relaxed) {
            // Do not count the connection. Both ends have closed, but the protocol may have no
            // responses, so that proves neither success nor failure.
            call.flow.record_one_way(call.age());
            self.0 = None;
        } else if let Some(timer) = &mut call.close_timer {
            if next_hop.has_closed || timer.as_mut().poll(cx).is_ready() {
                self.cancel();
            }
        } else if next_hop.has_closed {
            self.fail(Reason::Reset, "the next hop closed the connection without a response");
        }
    }

    /// Notes that the caller has gone.
    pub(crate) fn cancel(&mut self) {
        if let Some(call) = self.0.take_if(|call| call.received > 0) {
            let is_abandoned = || {
                let [_, later] = call.flow.connection_baselines();
                call.dialogue.is_abandoned(&later, call.now())
            };
            if !call.passes_tls_through && call.waiting_since().is_some() && is_abandoned() {
                let detail = "the connection was closed after its data got no response";
                call.count_failure(Reason::Unanswered, detail);
            }
            return;
        }
        // Do not count a caller that has sent nothing: it is a health check or a probe, unless it
        // has waited for the server's greeting.
        let has_waited = |call: &Call| call.flow.greets.load(Relaxed) && call.age() >= MIN_WAIT;
        self.0.take_if(|call| call.caller.bytes == 0 && !has_waited(call));
        self.fail(Reason::Canceled, "the caller closed the connection before any response");
    }

    pub(crate) fn fail(&mut self, reason: Reason, detail: impl Display) {
        let Some(call) = self.0.take() else { return };
        let is_failure = if call.received > 0 {
            let [_, later] = call.flow.connection_baselines();
            call.dialogue.expects_response(&later)
        } else {
            call.caller.bytes > 0 || call.flow.greets.load(Relaxed) || call.age() < UNUSED_AGE
        };
        if is_failure {
            call.count_failure(reason, detail);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use mesh::HostPort;
    use model::mesh::traffic::{Direction, FlowKey};
    use tokio::time::advance;

    use super::*;
    use crate::flows::{FlowSpec, Flows};

    fn observe(call: &mut TcpCall, sent: u64, received: u64, has_closed: bool) {
        let caller = End { bytes: sent, has_closed, ..End::default() };
        let next_hop = End { bytes: received, ..End::default() };
        call.observe(&mut Context::from_waker(Waker::noop()), caller, next_hop, || false);
    }

    #[tokio::test(start_paused = true)]
    async fn closing_alert_is_neither_a_stall_nor_a_failure_if_tls_is_passed_through() {
        const ROUNDS: u64 = 10;
        const ALERT_BYTES: u64 = 24;
        for passes_tls_through in [true, false] {
            let flows = Flows::default();
            let key = FlowKey {
                direction: Direction::Inbound,
                source: None,
                destination: None,
                port: None,
            };
            let flow = flows.get(FlowSpec { key, is_http: false, reaches_application: false });
            let endpoint = ApplicationAddress::Tcp(HostPort { address: "db".into(), port: 1 });
            let mut call = TcpCall::connected(flow, &endpoint, Instant::now());
            if passes_tls_through {
                call.pass_tls_through();
            }
            for round in 1..=ROUNDS {
                observe(&mut call, round, round - 1, false);
                observe(&mut call, round, round, false);
                advance(Duration::from_secs(1)).await;
            }

            // Envoy closes a second after its alert. The second request's timer fires in between.
            observe(&mut call, ROUNDS + ALERT_BYTES, ROUNDS, false);
            advance(Duration::from_millis(1_100)).await;
            observe(&mut call, ROUNDS + ALERT_BYTES, ROUNDS, false);
            let batch = flows.take().batches.remove(0);
            assert_eq!((batch.counts.calls, batch.has_failures()), (1, false));
            assert_eq!(batch.open.map_or(0, |open| open.failed()), 0);

            observe(&mut call, ROUNDS + ALERT_BYTES, ROUNDS, true);
            let reason = flows.take().batches.pop().and_then(|it| it.counts.main_reason());
            assert_eq!(reason, (!passes_tls_through).then_some(Reason::Unanswered));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn one_way_connection_is_reported_only_after_a_failure() {
        let flows = Flows::default();
        let key =
            FlowKey { direction: Direction::Outbound, source: None, destination: None, port: None };
        let spec = FlowSpec { key, is_http: false, reaches_application: false };
        let endpoint = ApplicationAddress::Tcp(HostPort { address: "log".into(), port: 1 });
        let take = || flows.take().batches.pop().map(|it| (it.counts.calls, it.one_way_age));
        let age = STALL_TIME * 2;
        for expected in [None, Some((0, Some(age)))] {
            let mut call = TcpCall::connected(flows.get(spec.clone()), &endpoint, Instant::now());
            observe(&mut call, 5, 0, false);
            advance(age).await;
            observe(&mut call, 5, 0, false);
            assert_eq!(take(), expected);

            let closed = |bytes| End { bytes, has_closed: true, ..End::default() };
            call.observe(&mut Context::from_waker(Waker::noop()), closed(5), closed(0), || false);
            assert_eq!(take(), expected);

            flows.fail(Some(spec.clone()), failure(Reason::NoHealthyEndpoint, ""));
            assert_eq!(take(), Some((1, None)));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn busy_connection_has_no_timer_and_its_stall_still_shows() {
        const ROUNDS: u64 = 100;
        let flows = Flows::default();
        let key =
            FlowKey { direction: Direction::Inbound, source: None, destination: None, port: None };
        let flow = flows.get(FlowSpec { key, is_http: false, reaches_application: false });
        let endpoint = ApplicationAddress::Tcp(HostPort { address: "db".into(), port: 1 });
        let mut call = TcpCall::connected(flow, &endpoint, Instant::now());
        for round in 1..=ROUNDS {
            observe(&mut call, round, round - 1, false);
            observe(&mut call, round, round, false);
            advance(Duration::from_millis(10)).await;
        }
        assert!(call.0.as_ref().unwrap().stall_timer.is_none());

        advance(PROMPT_TIME).await;
        observe(&mut call, ROUNDS + 1, ROUNDS, false);
        for (elapsed, is_stalled) in [(STALL_TIME - MIN_WAIT, false), (2 * MIN_WAIT, true)] {
            advance(elapsed).await;
            observe(&mut call, ROUNDS + 1, ROUNDS, false);
            assert_eq!(call.0.as_ref().unwrap().is_stalled, is_stalled);
        }
    }
}
