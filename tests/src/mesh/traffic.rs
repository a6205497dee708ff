//! Continuous calls with a count of the failures. No call is retried.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;

use crate::cluster::WAIT_TIMEOUT;
use crate::poll;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Tally {
    pub calls: usize,
    pub failures: usize,
    pub first_error: Option<String>,
}

/// A thread that repeats a call until it is stopped or dropped.
#[derive(Debug)]
pub struct Traffic {
    tally: Arc<Mutex<Tally>>,
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Traffic {
    /// Repeats `call` at the polling interval.
    pub fn start<T>(mut call: impl FnMut() -> Result<T, String> + Send + 'static) -> Self {
        let (tally, stop) = (Arc::<Mutex<Tally>>::default(), Arc::<AtomicBool>::default());
        let (shared, is_stopped) = (Arc::clone(&tally), Arc::clone(&stop));
        let thread = std::thread::spawn(move || {
            poll::repeat_while(|| {
                let outcome = call();
                let mut tally = shared.lock().unwrap_or_else(PoisonError::into_inner);
                tally.calls += 1;
                if let Err(error) = outcome {
                    tally.failures += 1;
                    tally.first_error.get_or_insert(error);
                }
                !is_stopped.load(Ordering::Relaxed)
            });
        });
        Self { tally, stop, thread: Some(thread) }
    }

    pub fn tally(&self) -> Tally {
        self.tally.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Waits until `count` more calls have ended.
    #[track_caller]
    pub fn wait_for_calls(&self, count: usize) {
        let target = self.tally().calls + count;
        let reached = || (self.tally().calls >= target).then_some(()).ok_or(());
        assert!(poll::until(WAIT_TIMEOUT, reached).is_ok(), "the calls hang: {:?}", self.tally());
    }

    #[track_caller]
    pub fn stop(mut self) -> Tally {
        assert!(self.join(), "a call panicked");
        self.tally()
    }

    /// Makes ten more calls, stops, and asserts that no call has failed.
    #[track_caller]
    pub fn assert_no_failures(self) {
        self.wait_for_calls(10);
        let tally = self.stop();
        assert_eq!(tally.failures, 0, "{tally:?}");
    }

    fn join(&mut self) -> bool {
        self.stop.store(true, Ordering::Relaxed);
        self.thread.take().is_none_or(|thread| thread.join().is_ok())
    }
}

impl Drop for Traffic {
    fn drop(&mut self) {
        self.join();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_failures_and_keeps_the_first_error() {
        let mut number = 0;
        let traffic = Traffic::start(move || {
            number += 1;
            if number <= 2 { Err(format!("call {number}")) } else { Ok(()) }
        });
        traffic.wait_for_calls(3);
        let tally = traffic.stop();
        assert_eq!((tally.failures, tally.first_error.as_deref()), (2, Some("call 1")));
    }
}
