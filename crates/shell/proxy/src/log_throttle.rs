//! Log lines that strangers can cause: one a second at most, so that nobody fills a disk.

use std::{
    fmt,
    time::{Duration, Instant},
};

use parking_lot::Mutex;

const PAUSE: Duration = Duration::from_secs(1);

/// One kind of line.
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
    /// Warns, if it is time for another line.
    pub(crate) fn say(&self, text: fmt::Arguments<'_>) {
        match self.due() {
            Some(0) => tracing::warn!("{text}"),
            Some(more) => tracing::warn!("{text} ({more} more such events went unsaid)"),
            None => {}
        }
    }

    /// How many were left out since the last one, if it is time for another.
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
    fn a_flood_is_one_line() {
        let remark = Remark::default();
        assert_eq!(remark.due(), Some(0));
        assert!((0..100).all(|_| remark.due().is_none()));
        remark.state.lock().last = None;
        assert_eq!(remark.due(), Some(100));
    }
}
