//! The token bucket behind `limits.rpc_rate` and `limits.rpc_max_burst`.

use raft::rt::Instant;

use super::options::RpcLimits;

#[derive(Debug)]
pub(super) struct Limiter {
    limits: RpcLimits,
    tokens: f64,
    refilled_at: Instant,
}

impl Limiter {
    pub(super) fn new(limits: RpcLimits, now: Instant) -> Self {
        Self { limits, tokens: f64::from(limits.max_burst), refilled_at: now }
    }

    pub(super) const fn limits(&self) -> RpcLimits {
        self.limits
    }

    /// Counts a request, and returns `false` if it exceeds the limit.
    pub(super) fn admit(&mut self, now: Instant) -> bool {
        let Some(rate) = self.limits.rate else { return true };
        let refill = now.saturating_duration_since(self.refilled_at).as_secs_f64() * rate;
        self.tokens = (self.tokens + refill).min(f64::from(self.limits.max_burst));
        self.refilled_at = now;
        let is_admitted = self.tokens >= 1.0;
        if is_admitted {
            self.tokens -= 1.0;
        }
        is_admitted
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn admits_a_burst_and_then_the_rate() {
        let start = raft::rt::now();
        let limits = RpcLimits { rate: Some(2.0), max_burst: 3, ..RpcLimits::default() };
        let mut limiter = Limiter::new(limits, start);
        let mut admitted_at = |seconds| {
            (0..10).filter(|_| limiter.admit(start + Duration::from_secs(seconds))).count()
        };
        assert_eq!([0, 0, 1, 100].map(&mut admitted_at), [3, 0, 2, 3]);
    }
}
