//! An interruptible sleep for threads.

use std::time::Duration;

use parking_lot::{Condvar, Mutex};

/// A thread sleep that can be cancelled permanently.
#[derive(Debug, Default)]
pub struct Pause {
    ended: Mutex<bool>,
    changed: Condvar,
}

impl Pause {
    /// Blocks for `span` or until [`Self::end`] is called. Returns `true` if it was called.
    pub fn wait(&self, span: Duration) -> bool {
        let mut ended = self.ended.lock();
        self.changed.wait_while_for(&mut ended, |ended| !*ended, span);
        *ended
    }

    /// Cancels all current and future waits.
    pub fn end(&self) {
        *self.ended.lock() = true;
        self.changed.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cancel_interrupts_later_waits() {
        let pause = Pause::default();
        assert!(!pause.wait(Duration::ZERO));
        pause.end();
        assert!(pause.wait(Duration::from_secs(3600)));
    }
}
