//! Log time, which is the timestamp assigned to commands. The store uses log time to measure
//! durations such as lock delays. It therefore follows the monotonic clock and ignores steps of the
//! wall clock. A follower aligns its log time with the entries that it applies, so a new leader
//! continues where the last one stopped, whatever its own clock says. So does a server that
//! restarts, which makes log time a measure of the time for which the cluster has run.

use std::sync::{
    Once,
    atomic::{AtomicI64, AtomicU64, Ordering},
};

use crate::clock::Clock;

/// Maximum advance of log time across a restart, in milliseconds. A longer gap may be the error of
/// a wrong clock, and does not count.
const MAX_RESTART_GAP_MS: u64 = 600_000;

#[derive(Debug)]
pub(crate) struct LogClock {
    pub(crate) clock: Clock,
    /// Offset of log time from steady time, in milliseconds. Never decreases on a leader.
    offset: AtomicI64,
    /// Last value passed to [`Self::follow`].
    followed: AtomicU64,
    resumed: Once,
}

impl LogClock {
    pub(crate) fn start() -> Self {
        Self {
            clock: Clock::anchored_now(),
            offset: AtomicI64::new(0),
            followed: AtomicU64::new(0),
            resumed: Once::new(),
        }
    }

    /// Restarts log time from `stored`, the log time of the latest applied command, if that has
    /// changed. Log time then lags by the delay of replication, which only prolongs lock delays.
    pub(crate) fn follow(&self, stored: u64) {
        if self.followed.swap(stored, Ordering::Relaxed) != stored {
            self.offset
                .store(stored.wrapping_sub(self.clock.millis()).cast_signed(), Ordering::Relaxed);
        }
    }

    /// Continues from `stored` on a server that leads without having followed since its start.
    /// Only the first call has an effect.
    pub(crate) fn resume(&self, stored: u64) {
        self.resumed.call_once(|| {
            let has_followed = self.followed.load(Ordering::Relaxed) != 0;
            if !has_followed && self.clock.millis().saturating_sub(stored) > MAX_RESTART_GAP_MS {
                self.follow(stored);
            }
        });
    }

    /// Returns the current log time and the wall time that a majority has passed, in milliseconds
    /// since the Unix epoch. `stored` is the log time of the latest applied command; the returned
    /// log time is never earlier.
    pub(crate) fn now(&self, stored: u64) -> (u64, u64) {
        let steady = self.clock.millis();
        let offset = stored.wrapping_sub(steady).cast_signed();
        let offset = offset.max(self.offset.fetch_max(offset, Ordering::Relaxed));
        (
            steady.saturating_add_signed(offset),
            u64::try_from(self.clock.cluster_time_at(steady).passed.0 / 1_000_000).unwrap_or(0),
        )
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::rt;

    #[tokio::test(start_paused = true)]
    async fn log_time_advances_after_wall_clock_steps_back() {
        const THREE_HOURS_MS: u64 = 3 * 3_600_000;
        let time = LogClock::start();
        let stored = rt::unix_millis() + THREE_HOURS_MS;
        assert_eq!(time.now(stored).0, stored);
        tokio::time::advance(Duration::from_secs(15)).await;
        assert!(time.now(stored).0 >= stored + 15_000);
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_short_gap_counts_as_log_time_after_a_restart() {
        let _simulation = rt::simulation::enter(1);
        for (gap, counted) in [(5_000, 5_000), (365 * 24 * 3_600_000, 0)] {
            let time = LogClock::start();
            let stored = rt::unix_millis() - gap;
            time.resume(stored);
            tokio::time::advance(Duration::from_secs(3_600)).await;
            time.resume(stored);
            assert_eq!(time.now(stored).0, stored + counted + 3_600_000);
        }
    }

    /// Covers cluster/C-42.
    #[tokio::test(start_paused = true)]
    async fn new_leader_continues_log_time_although_its_clock_is_ahead() {
        let _simulation = rt::simulation::enter(1);
        let time = LogClock::start();
        let stored = rt::unix_millis() - 3_600_000;
        time.follow(stored);
        tokio::time::advance(Duration::from_secs(2)).await;
        time.follow(stored);
        assert_eq!(time.now(stored), (stored + 2_000, rt::unix_millis()));
    }
}
