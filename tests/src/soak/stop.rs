//! A stop signal shared by all threads of a run, with an interruptible sleep.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Interval at which a sleeping thread checks the atomic stop flag. Polling is needed because an OS
/// signal handler cannot notify a condition variable.
const FLAG_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Cloneable handle through which any thread can stop the run.
#[derive(Debug, Clone, Default)]
pub struct StopSignal {
    stopped: Arc<(Mutex<bool>, Condvar)>,
    flag: Arc<AtomicBool>,
}

impl StopSignal {
    /// Creates a stop signal that is also triggered by setting `flag`, for example from an OS
    /// signal handler.
    pub fn with_flag(flag: Arc<AtomicBool>) -> Self {
        Self { flag, ..Self::default() }
    }

    pub fn set(&self) {
        let (stopped, condvar) = &*self.stopped;
        *stopped.lock().unwrap_or_else(PoisonError::into_inner) = true;
        condvar.notify_all();
    }

    /// Returns `true` if the run was stopped.
    pub fn is_set(&self) -> bool {
        *self.stopped.0.lock().unwrap_or_else(PoisonError::into_inner) || self.is_flagged()
    }

    /// Sleeps for `duration` and returns `true`. Returns `false` early if the run is stopped.
    pub(super) fn pause(&self, duration: Duration) -> bool {
        let deadline = Instant::now() + duration;
        let (stopped, condvar) = &*self.stopped;
        let mut stopped = stopped.lock().unwrap_or_else(PoisonError::into_inner);
        while !*stopped && !self.is_flagged() {
            let remaining = deadline.saturating_duration_since(Instant::now());
            if remaining.is_zero() {
                return true;
            }
            let waited = condvar.wait_timeout(stopped, remaining.min(FLAG_POLL_INTERVAL));
            stopped = waited.unwrap_or_else(PoisonError::into_inner).0;
        }
        false
    }

    fn is_flagged(&self) -> bool {
        self.flag.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONG_PAUSE: Duration = Duration::from_secs(3600);

    #[test]
    fn stop_interrupts_pause() {
        let stop = StopSignal::default();
        assert!(stop.pause(Duration::from_millis(1)) && !stop.is_set());
        let other = stop.clone();
        let paused = std::thread::spawn(move || other.pause(LONG_PAUSE));
        stop.set();
        assert!(!paused.join().unwrap() && stop.is_set());
    }

    #[test]
    fn signal_flag_stops_the_run() {
        let flag = Arc::new(AtomicBool::new(false));
        let stop = StopSignal::with_flag(Arc::clone(&flag));
        let other = stop.clone();
        let paused = std::thread::spawn(move || other.pause(LONG_PAUSE));
        flag.store(true, Ordering::Relaxed);
        assert!(!paused.join().unwrap() && stop.is_set());
    }
}
