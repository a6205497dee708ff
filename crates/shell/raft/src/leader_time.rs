//! Log time, which is the timestamp assigned to commands. The store uses log time to measure
//! durations such as lock delays. It therefore follows the monotonic clock and ignores steps of the
//! wall clock.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::clock::Clock;

#[derive(Debug)]
pub(crate) struct LogClock {
    pub(crate) clock: Clock,
    /// Offset of log time from steady time, in milliseconds. Never decreases.
    offset: AtomicU64,
}

impl LogClock {
    pub(crate) fn start() -> Self {
        Self { clock: Clock::anchored_now(), offset: AtomicU64::new(0) }
    }

    /// Returns the current log time and wall time, in milliseconds since the Unix epoch. `stored`
    /// is the log time of the latest applied command; the returned log time is never earlier.
    pub(crate) fn now(&self, stored: u64) -> (u64, u64) {
        let steady = self.clock.millis();
        let offset = stored.saturating_sub(steady);
        let log_time = steady + offset.max(self.offset.fetch_max(offset, Ordering::Relaxed));
        (log_time, steady.saturating_add_signed(self.clock.wall_offset()))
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
}
