//! Limits the bytes per second that one peer adds to the Raft log.

use std::time::Duration;

/// Burst allowance. A stream that was idle may write the bytes of this period without a delay.
const BURST: Duration = Duration::from_secs(4);

/// Maximum time from the arrival of a resource to its last write. The link may have stopped reading
/// meanwhile, and a peering is reported as failing after 45 s without a frame.
const MAX_DELAY: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub(super) struct RateLimit {
    /// Time on the link's clock at which all writes so far would have ended at the permitted rate.
    drained_at: Duration,
}

impl RateLimit {
    /// Charges a write of `bytes` at `rate` bytes per second, and returns its delay. The times are
    /// in milliseconds.
    pub(super) fn charge(&mut self, bytes: u64, rate: u64, received_at: u64, now: u64) -> Duration {
        let now = Duration::from_millis(now);
        let cost = Duration::from_micros(bytes.saturating_mul(1_000_000) / rate.max(1));
        self.drained_at = (self.drained_at.max(now) + cost).min(now + BURST + MAX_DELAY);
        let deadline = Duration::from_millis(received_at) + MAX_DELAY;
        self.drained_at.saturating_sub(BURST).min(deadline).saturating_sub(now)
    }
}

impl super::ImportWriter {
    /// Returns the time on the link's clock by which the rate limit has paid for all writes.
    pub const fn rate_debt(&self) -> Duration {
        self.rate_limit.drained_at
    }

    /// Takes over the [`Self::rate_debt`] of the peering's previous stream, so that a peer gains no
    /// burst by reconnecting.
    pub const fn inherit_rate_debt(&mut self, drained_at: Duration) {
        self.rate_limit.drained_at = drained_at;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn admits_a_burst_and_then_the_rate() {
        let mut limit = RateLimit::default();
        let delays = [0, 0, 0, 2_000, 60_000].map(|now| limit.charge(200, 100, now, now).as_secs());
        assert_eq!(delays, [0, 0, 2, 2, 0]);
    }

    #[test]
    fn next_stream_gets_no_second_burst() {
        let writer = || {
            crate::ImportWriter::new(crate::ImportWriterOptions {
                id: "id".into(),
                epoch: 1,
                partition: "default".into(),
                peer_name: "east".into(),
                max_entry_bytes: 1,
                check_roots: |_| Ok(()),
            })
        };
        let mut first = writer();
        assert_eq!(first.rate_limit.charge(400, 100, 0, 0), Duration::ZERO);
        let mut second = writer();
        second.inherit_rate_debt(first.rate_debt());
        assert_eq!(second.rate_limit.charge(400, 100, 0, 0), BURST);
    }

    #[test]
    fn delay_of_one_resource_is_bounded() {
        let mut limit = RateLimit::default();
        assert_eq!(limit.charge(u64::MAX, 0, 0, 0), MAX_DELAY);
        assert_eq!(limit.charge(u64::MAX, 1, 0, 30_000), Duration::ZERO);
        assert_eq!(limit.charge(1, 1, 64_000, 64_000), Duration::ZERO);
    }
}
