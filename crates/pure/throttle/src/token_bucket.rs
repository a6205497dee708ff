//! A rate limiter that allows bursts.

use std::time::Instant;

/// A bucket that is refilled at a constant rate, and from which each request takes one token.
#[derive(Clone, Copy, Debug)]
pub struct TokenBucket {
    rate: f64,
    capacity: f64,
    tokens: f64,
    refilled_at: Instant,
}

impl TokenBucket {
    /// Creates a bucket that holds `capacity` tokens and gains `rate` tokens per second.
    pub fn full(rate: f64, capacity: f64, now: impl Into<Instant>) -> Self {
        Self { rate, capacity, tokens: capacity, refilled_at: now.into() }
    }

    /// Returns the refill rate, in tokens per second.
    pub const fn rate(&self) -> f64 {
        self.rate
    }

    /// Takes one token, or returns `false` if there is none.
    pub fn try_take(&mut self, now: impl Into<Instant>) -> bool {
        let now = now.into();
        let refill = now.saturating_duration_since(self.refilled_at).as_secs_f64() * self.rate;
        self.tokens = (self.tokens + refill).min(self.capacity);
        self.refilled_at = now;
        let has_token = self.tokens >= 1.0;
        if has_token {
            self.tokens -= 1.0;
        }
        has_token
    }

    /// Returns a token that was taken but not used.
    pub fn put_back(&mut self) {
        self.tokens = (self.tokens + 1.0).min(self.capacity);
    }
}

#[cfg(test)]
#[allow(clippy::disallowed_methods, reason = "an Instant has no other constructor")]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn admits_a_burst_and_then_the_rate() {
        let start = Instant::now();
        let mut bucket = TokenBucket::full(2.0, 3.0, start);
        let admitted = [0, 0, 1, 100].map(|seconds| {
            (0..10).filter(|_| bucket.try_take(start + Duration::from_secs(seconds))).count()
        });
        assert_eq!(admitted, [3, 0, 2, 3]);
    }
}
