//! Reconnect backoff of the dialer (docs/internals/peering-protocol.md, "Connections").

/// gRPC code 9: the server that was dialed is not the leader.
const FAILED_PRECONDITION: i32 = 9;
/// gRPC code 8: a message size or rate limit was exceeded.
const RESOURCE_EXHAUSTED: i32 = 8;
/// gRPC code 6: another cluster holds the stream, and may be gone soon.
const ALREADY_EXISTS: i32 = 6;

/// Number of consecutive "not the leader" failures that are retried after the initial delay, before
/// the delay starts to grow. Each retry dials the peer's next address.
const FAST_RETRIES: u32 = 5;
/// Initial retry delay after dialing a server that is not the leader, in milliseconds.
const FOLLOWER_DELAY_MS: u64 = 8;
/// Maximum retry delay after dialing a server that is not the leader, in milliseconds.
const MAX_FOLLOWER_DELAY_MS: u64 = 8_192;
/// Delay after a `RESOURCE_EXHAUSTED` or `ALREADY_EXISTS` status, in milliseconds.
const RESOURCE_EXHAUSTED_DELAY_MS: u64 = 8_192;
/// Base delay for failures other than `FAILED_PRECONDITION` and `RESOURCE_EXHAUSTED`, in
/// milliseconds. The first delay is twice this value.
const BASE_DELAY_MS: u64 = 1_000;
/// Maximum delay for failures other than `FAILED_PRECONDITION` and `RESOURCE_EXHAUSTED`, in
/// milliseconds.
const MAX_DELAY_MS: u64 = 64_000;
/// Maximum delay while the peer is unreachable, in milliseconds. It is short because such attempts
/// cost the peer little, and imports stay stale for this long after an outage.
const MAX_UNREACHABLE_DELAY_MS: u64 = 8_000;

/// Exponential backoff between attempts to dial one peer. Delays saturate at a maximum. In Consul,
/// they overflow to zero after about sixty failures.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Backoff {
    failures: u32,
    /// Number of attempts that found the peer unreachable. They are counted separately, so that an
    /// outage does not lengthen the delays after the errors of a peer that is starting again.
    unreachable: u32,
}

impl Backoff {
    /// Records a failure and returns the delay before the next attempt, in milliseconds. `code` is
    /// the gRPC status code.
    pub fn on_failure(&mut self, code: i32) -> u64 {
        self.failures = self.failures.saturating_add(1);
        match code {
            FAILED_PRECONDITION => exponential_delay(
                FOLLOWER_DELAY_MS,
                self.failures.saturating_sub(FAST_RETRIES),
                MAX_FOLLOWER_DELAY_MS,
            ),
            RESOURCE_EXHAUSTED | ALREADY_EXISTS => RESOURCE_EXHAUSTED_DELAY_MS,
            _ => exponential_delay(BASE_DELAY_MS, self.failures, MAX_DELAY_MS),
        }
    }

    /// Like [`Self::on_failure`], for a peer that was unavailable before a stream opened.
    pub fn on_unreachable(&mut self) -> u64 {
        self.unreachable = self.unreachable.saturating_add(1);
        exponential_delay(BASE_DELAY_MS, self.unreachable, MAX_UNREACHABLE_DELAY_MS)
    }

    /// Resets the backoff once the peer has accepted a stream and sent a message.
    pub const fn on_success(&mut self) {
        self.failures = 0;
        self.unreachable = 0;
    }
}

/// Returns `base * 2^exponent`, capped at `max`.
fn exponential_delay(base: u64, exponent: u32, max: u64) -> u64 {
    throttle::Backoff::from_millis(base, max).delay(exponent).as_millis() as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    const PERMISSION_DENIED: i32 = 7;

    fn collect_delays(code: i32, count: usize) -> Vec<u64> {
        let mut backoff = Backoff::default();
        (0..count).map(|_| backoff.on_failure(code)).collect()
    }

    #[test]
    fn ordinary_failures_double_up_to_64_seconds() {
        let seconds: Vec<u64> =
            collect_delays(PERMISSION_DENIED, 8).iter().map(|ms| ms / 1000).collect();
        assert_eq!(seconds, [2, 4, 8, 16, 32, 64, 64, 64]);
        assert_eq!(collect_delays(14, 1), [2_000]);
    }

    #[test]
    fn unreachable_peer_is_dialed_every_8_seconds() {
        let mut backoff = Backoff::default();
        let seconds: Vec<u64> = (0..7).map(|_| backoff.on_unreachable() / 1000).collect();
        assert_eq!(seconds, [2, 4, 8, 8, 8, 8, 8]);
        assert_eq!(backoff.on_failure(FAILED_PRECONDITION), 8);
        backoff.on_success();
        assert_eq!(backoff.on_unreachable(), 2_000);
    }

    /// Covers `peering/T-6` in `tests/inventory/peering.md`.
    #[test]
    fn retries_quickly_after_reaching_follower() {
        let expected = [8, 8, 8, 8, 8, 16, 32, 64, 128, 256, 512, 1024, 2048, 4096, 8192, 8192];
        assert_eq!(collect_delays(FAILED_PRECONDITION, 16), expected);
    }

    /// Covers `peering/I-39` in `tests/inventory/peering.md`.
    #[test]
    fn resource_exhausted_uses_constant_delay() {
        assert_eq!(collect_delays(RESOURCE_EXHAUSTED, 3), [8192, 8192, 8192]);
    }

    /// Covers `peering/I-32` in `tests/inventory/peering.md`.
    #[test]
    fn delays_never_overflow() {
        for (code, ceiling) in
            [(PERMISSION_DENIED, MAX_DELAY_MS), (FAILED_PRECONDITION, MAX_FOLLOWER_DELAY_MS)]
        {
            assert!(collect_delays(code, 5_000).iter().skip(40).all(|wait| *wait == ceiling));
        }
        let mut saturated = Backoff { failures: u32::MAX, unreachable: u32::MAX };
        assert_eq!(saturated.on_failure(PERMISSION_DENIED), MAX_DELAY_MS);
        assert_eq!(saturated.on_unreachable(), MAX_UNREACHABLE_DELAY_MS);
    }

    #[test]
    fn success_resets_backoff() {
        let mut backoff = Backoff::default();
        for _ in 0..10 {
            backoff.on_failure(PERMISSION_DENIED);
        }
        backoff.on_success();
        assert_eq!(backoff.on_failure(PERMISSION_DENIED), 2_000);
    }
}
