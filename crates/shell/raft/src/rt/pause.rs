//! An interruptible sleep for threads.

use std::time::Duration;

use parking_lot::{Condvar, Mutex};

/// An interruptible thread sleep. Once cancelled, all later waits return immediately.
#[derive(Debug, Default)]
pub struct CancellableSleep {
    cancelled: Mutex<bool>,
    changed: Condvar,
}

impl CancellableSleep {
    /// Blocks for `duration` or until [`Self::cancel`] is called. Returns `true` if the sleep was
    /// cancelled.
    pub fn wait(&self, duration: Duration) -> bool {
        let mut cancelled = self.cancelled.lock();
        self.changed.wait_while_for(&mut cancelled, |cancelled| !*cancelled, duration);
        *cancelled
    }

    /// Cancels all current and future waits.
    pub fn cancel(&self) {
        *self.cancelled.lock() = true;
        self.changed.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cancel_interrupts_later_waits() {
        let pause = CancellableSleep::default();
        assert!(!pause.wait(Duration::ZERO));
        pause.cancel();
        assert!(pause.wait(Duration::from_secs(3600)));
    }
}
