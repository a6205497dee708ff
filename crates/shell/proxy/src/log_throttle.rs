//! Rate limiting of warnings that remote clients can trigger: at most one per second, so they
//! cannot fill the disk.

use std::{
    fmt,
    time::{Duration, Instant},
};

use parking_lot::Mutex;

const MIN_INTERVAL: Duration = Duration::from_secs(1);

/// A rate limiter for one category of warning.
#[derive(Debug, Default)]
pub(crate) struct ThrottledLog {
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    last: Option<Instant>,
    suppressed: u64,
}

impl ThrottledLog {
    /// Logs a warning unless one was logged within the last second.
    pub(crate) fn warn(&self, text: fmt::Arguments<'_>) {
        match self.try_acquire() {
            Some(0) => tracing::warn!("{text}"),
            Some(suppressed) => tracing::warn!("{text} ({suppressed} similar messages suppressed)"),
            None => {}
        }
    }

    /// Returns the number of suppressed warnings if another may be logged now.
    fn try_acquire(&self) -> Option<u64> {
        let mut state = self.state.lock();
        if state.last.is_some_and(|last| last.elapsed() < MIN_INTERVAL) {
            state.suppressed += 1;
            return None;
        }
        state.last = Some(Instant::now());
        Some(std::mem::take(&mut state.suppressed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suppresses_and_counts_bursts() {
        let log = ThrottledLog::default();
        assert_eq!(log.try_acquire(), Some(0));
        assert!((0..100).all(|_| log.try_acquire().is_none()));
        log.state.lock().last = None;
        assert_eq!(log.try_acquire(), Some(100));
    }
}
