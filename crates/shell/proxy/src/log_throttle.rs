//! Rate limiting of warnings that remote clients can trigger: at most one per second, so they
//! cannot fill the disk.

use std::{
    fmt,
    time::{Duration, Instant},
};

use parking_lot::Mutex;

const PAUSE: Duration = Duration::from_secs(1);

/// A rate limiter for one category of warning.
#[derive(Debug, Default)]
pub(crate) struct Remark {
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    last: Option<Instant>,
    unsaid: u64,
}

impl Remark {
    /// Logs a warning unless one was logged within the last second.
    pub(crate) fn say(&self, text: fmt::Arguments<'_>) {
        match self.due() {
            Some(0) => tracing::warn!("{text}"),
            Some(more) => tracing::warn!("{text} ({more} similar messages suppressed)"),
            None => {}
        }
    }

    /// Returns the number of suppressed warnings if another may be logged now.
    fn due(&self) -> Option<u64> {
        let mut state = self.state.lock();
        if state.last.is_some_and(|last| last.elapsed() < PAUSE) {
            state.unsaid += 1;
            return None;
        }
        state.last = Some(Instant::now());
        Some(std::mem::take(&mut state.unsaid))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suppresses_and_counts_bursts() {
        let remark = Remark::default();
        assert_eq!(remark.due(), Some(0));
        assert!((0..100).all(|_| remark.due().is_none()));
        remark.state.lock().last = None;
        assert_eq!(remark.due(), Some(100));
    }
}
