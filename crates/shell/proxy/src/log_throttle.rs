//! Rate limiting for warnings that remote clients can trigger. Each category is logged at most once
//! per second, so that clients cannot fill the disk with log output.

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
    /// Logs a warning, unless this category has already logged one within the last second.
    pub(crate) fn warn(&self, text: fmt::Arguments<'_>) {
        match self.try_acquire() {
            Some(0) => tracing::warn!("{text}"),
            Some(suppressed) => tracing::warn!("{text} ({suppressed} similar messages suppressed)"),
            None => {}
        }
    }

    /// Checks whether a warning may be logged now. If so, returns the number of warnings suppressed
    /// since the last logged warning. Otherwise counts this warning as suppressed and returns
    /// `None`.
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
