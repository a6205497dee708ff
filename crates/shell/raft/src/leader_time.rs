//! The log time that commands get. The store measures durations with it, such as lock delays, so it
//! goes on at the pace of the monotonic clock whichever way the wall clock is stepped.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::clock::Clock;

#[derive(Debug)]
pub(crate) struct LeaderTime {
    pub(crate) clock: Clock,
    /// How far the log time is ahead of steady time, in milliseconds. It never becomes less.
    ahead: AtomicU64,
}

impl LeaderTime {
    pub(crate) fn start() -> Self {
        Self { clock: Clock::set(), ahead: AtomicU64::new(0) }
    }

    /// The log time and the wall time in milliseconds since 1970, where the newest command had the
    /// log time `stored`.
    pub(crate) fn now(&self, stored: u64) -> (u64, u64) {
        let steady = self.clock.millis();
        let ahead = stored.saturating_sub(steady);
        let log_time = steady + ahead.max(self.ahead.fetch_max(ahead, Ordering::Relaxed));
        (log_time, steady.saturating_add_signed(self.clock.behind()))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::rt;

    #[tokio::test(start_paused = true)]
    async fn time_goes_on_when_the_wall_clock_is_set_back() {
        const HOURS: u64 = 3 * 3_600_000;
        let time = LeaderTime::start();
        let stored = rt::unix_millis() + HOURS;
        assert_eq!(time.now(stored).0, stored);
        tokio::time::advance(Duration::from_secs(15)).await;
        assert!(time.now(stored).0 >= stored + 15_000);
    }
}
