//! Compares the response times of a flow with its own recent past.

use std::time::Duration;

use model::mesh::traffic::Slowdown;

use super::histogram::Histogram;

/// Minimum length and number of responses of a period, whose median is compared.
const MIN_PERIOD: Duration = Duration::from_secs(2);
const MIN_PERIOD_RESPONSES: u64 = 3;
/// Number of responses from which the usual times are known.
const MIN_USUAL_RESPONSES: u64 = 5;
/// Response time below which a flow is never slow, in microseconds.
const MIN_SLOW_MICROS: u32 = 400_000;
/// Response time from which a call may be a long poll, in microseconds.
const LONG_POLL_MICROS: u32 = 4_000_000;
/// Interval at which the usual times lose half of their weight.
const HALF_LIFE: Duration = Duration::from_secs(300);
/// Time after which a slowdown becomes the flow's usual speed.
const MAX_SLOWDOWN: Duration = Duration::from_secs(1_800);

#[derive(Debug, Default)]
pub(super) struct ResponseTimes {
    usual: Histogram,
    halved_at: Duration,
    /// The last complete period. It becomes usual only if the next one is not slow, because a
    /// slowdown may have begun in it.
    previous: Histogram,
    current: Histogram,
    current_since: Duration,
    /// The slowdown, and the time at which it began.
    slow: Option<(Slowdown, Duration)>,
}

impl ResponseTimes {
    pub(super) fn slowdown(&self) -> Option<Slowdown> {
        self.slow.map(|(slowdown, _)| slowdown)
    }

    pub(super) fn add(&mut self, times: &Histogram, now: Duration) {
        // End a slowdown without waiting for a full period, so that a repair shows at once.
        if self.slow.is_some()
            && times.percentiles().is_some_and(|it| self.compare(it.p95).is_none())
        {
            self.slow = None;
            self.current = Histogram::default();
        }
        if self.current.total() == 0 {
            self.current_since = now;
        }
        self.current.merge(times);
        if self.current.total() >= MIN_PERIOD_RESPONSES
            && now.saturating_sub(self.current_since) >= MIN_PERIOD
        {
            self.end_period(now);
        }
    }

    fn end_period(&mut self, now: Duration) {
        let period = std::mem::take(&mut self.current);
        let previous = std::mem::take(&mut self.previous);
        let since = self.slow.map_or(now, |(_, since)| since);
        self.slow = period.percentiles().and_then(|it| Some((self.compare(it.p50)?, since)));
        if self.slow.is_some() {
            if now.saturating_sub(since) >= MAX_SLOWDOWN {
                *self = Self::default();
            }
            return;
        }
        if now.saturating_sub(self.halved_at) >= HALF_LIFE {
            self.halved_at = now;
            if self.usual.total() >= 4 * MIN_USUAL_RESPONSES {
                self.usual.halve();
            }
        }
        // A new flow learns at once, because it has nothing else to compare with.
        if self.usual.total() < MIN_USUAL_RESPONSES {
            self.usual.merge(&period);
        } else {
            self.usual.merge(&previous);
            self.previous = period;
        }
    }

    /// Returns the slowdown that a response time amounts to. The comparison with the 95th
    /// percentile spares a flow that has always had some slow calls.
    fn compare(&self, current: u32) -> Option<Slowdown> {
        let usual = self.usual.percentiles()?;
        let limit = MIN_SLOW_MICROS.max(usual.p50.saturating_mul(5));
        let is_long_poll = current >= LONG_POLL_MICROS && current / 2 <= self.usual.max();
        let is_slow = !is_long_poll && current >= limit.max(usual.p95.saturating_mul(2));
        (is_slow && self.usual.total() >= MIN_USUAL_RESPONSES)
            .then_some(Slowdown { usual: usual.p50, current })
    }
}
