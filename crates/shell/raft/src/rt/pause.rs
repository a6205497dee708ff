//! A pause of a thread, which can be ended once and for all.

use std::time::Duration;

use parking_lot::{Condvar, Mutex};

/// Lets a thread wait until somebody ends the waiting.
#[derive(Debug, Default)]
pub struct Pause {
    ended: Mutex<bool>,
    changed: Condvar,
}

impl Pause {
    /// Blocks for `span`, or until [`Self::end`]. True if that was called.
    pub fn wait(&self, span: Duration) -> bool {
        let mut ended = self.ended.lock();
        self.changed.wait_while_for(&mut ended, |ended| !*ended, span);
        *ended
    }

    /// Ends all waiting, now and later.
    pub fn end(&self) {
        *self.ended.lock() = true;
        self.changed.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_end_is_not_forgotten() {
        let pause = Pause::default();
        assert!(!pause.wait(Duration::ZERO));
        pause.end();
        assert!(pause.wait(Duration::from_secs(3600)));
    }
}
