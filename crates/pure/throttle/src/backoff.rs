//! Exponential backoff between retries.

use std::{ops::Range, time::Duration};

/// A delay that doubles with each retry, up to a maximum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backoff {
    /// Delay before the first retry.
    pub initial: Duration,
    pub max: Duration,
}

impl Backoff {
    pub const fn from_millis(initial: u64, max: u64) -> Self {
        Self { initial: Duration::from_millis(initial), max: Duration::from_millis(max) }
    }

    /// Returns the delay after `retries` earlier retries.
    pub fn delay(self, retries: u32) -> Duration {
        self.initial.saturating_mul(2_u32.saturating_pow(retries)).min(self.max)
    }

    /// Returns the delay that follows `previous`, which is zero before the first retry.
    pub fn after(self, previous: Duration) -> Duration {
        previous.saturating_mul(2).max(self.initial).min(self.max)
    }
}

/// Multiplies `delay` by a factor in the range `factors`, so that clients that started or failed
/// together do not retry together. `random`, between 0 and 1, selects the factor.
pub fn jitter(delay: Duration, factors: Range<f64>, random: f64) -> Duration {
    delay.mul_f64(factors.start + (factors.end - factors.start) * random)
}

#[cfg(test)]
mod tests {
    use super::*;

    const BACKOFF: Backoff = Backoff::from_millis(100, 500);

    #[test]
    fn doubles_up_to_the_maximum_without_overflow() {
        let delays = [0, 1, 2, 3, 32, u32::MAX].map(|retries| BACKOFF.delay(retries).as_millis());
        assert_eq!(delays, [100, 200, 400, 500, 500, 500]);
        assert_eq!(BACKOFF.after(Duration::MAX), BACKOFF.max);
    }

    #[test]
    fn previous_delay_and_retry_count_give_the_same_sequence() {
        let mut delay = Duration::ZERO;
        for retries in 0..6 {
            delay = BACKOFF.after(delay);
            assert_eq!(delay, BACKOFF.delay(retries));
        }
    }

    #[test]
    fn jitter_spans_the_range_of_factors() {
        let delay = Duration::from_secs(8);
        let seconds = |factors, random| jitter(delay, factors, random).as_secs();
        assert_eq!([0.0, 0.5, 1.0].map(|random| seconds(0.5..1.0, random)), [4, 6, 8]);
        assert_eq!([0.0, 0.5, 1.0].map(|random| seconds(1.0..2.0, random)), [8, 12, 16]);
    }
}
