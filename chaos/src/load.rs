//! The threads that generate load, and the tally of their results.
//!
//! Each worker waits for a response before it sends its next request, so a slow machine gets less
//! load. Steps fail during faults. A recovery is complete only when every workload succeeds again.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

const STOP_POLL_INTERVAL: Duration = Duration::from_millis(200);

pub(crate) type Worker<'a> = Box<dyn FnOnce(&Stop) + Send + 'a>;

/// The signal that ends the workers.
#[derive(Debug, Default)]
pub(crate) struct Stop(AtomicBool);

impl Stop {
    pub(crate) fn is_set(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    /// Sleeps for `duration`, or until the signal is set.
    pub(crate) fn pause(&self, duration: Duration) {
        let start = Instant::now();
        while !self.is_set() && start.elapsed() < duration {
            std::thread::sleep(duration.saturating_sub(start.elapsed()).min(STOP_POLL_INTERVAL));
        }
    }
}

/// Sets the signal also if the thread panics, which would otherwise wait for the workers forever.
struct StopOnDrop<'a>(&'a Stop);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.0.store(true, Ordering::Relaxed);
    }
}

/// Runs the workers for as long as `body` takes, and waits until they have ended.
pub(crate) fn during<T>(workers: Vec<Worker<'_>>, body: impl FnOnce() -> T) -> T {
    let stop = &Stop::default();
    std::thread::scope(|scope| {
        let _guard = StopOnDrop(stop);
        for worker in workers {
            scope.spawn(move || worker(stop));
        }
        body()
    })
}

#[derive(Debug, Default)]
struct Results {
    successes: u64,
    failures: u64,
    last_success: Option<Instant>,
    last_error: String,
}

/// The results of each workload, by name.
#[derive(Debug, Default)]
pub(crate) struct Tally(Mutex<BTreeMap<String, Results>>);

impl Tally {
    /// Returns a worker that repeats `step`, with `pause` in between, and records its results.
    pub(crate) fn worker<'a>(
        &'a self,
        name: String,
        pause: Duration,
        mut step: impl FnMut(&Stop) -> Result<(), String> + Send + 'a,
    ) -> Worker<'a> {
        Box::new(move |stop: &Stop| {
            while !stop.is_set() {
                self.record(&name, step(stop));
                stop.pause(pause);
            }
        })
    }

    pub(crate) fn record(&self, name: &str, outcome: Result<(), String>) {
        let mut all = self.results();
        let results = all.entry(name.to_owned()).or_default();
        match outcome {
            Ok(()) => {
                results.successes += 1;
                results.last_success = Some(Instant::now());
            }
            Err(error) => {
                results.failures += 1;
                results.last_error = error;
            }
        }
    }

    pub(crate) fn successes(&self, name: &str) -> u64 {
        self.results().get(name).map_or(0, |results| results.successes)
    }

    /// Fails unless every workload has succeeded since `start`.
    pub(crate) fn check_progress(&self, start: Instant) -> Result<(), String> {
        let all = self.results();
        if all.is_empty() {
            return Err("no workload has completed a step".to_owned());
        }
        let stalled = all.iter().filter(|(_, it)| it.last_success.is_none_or(|time| time < start));
        let lines: Vec<_> =
            stalled.map(|(name, it)| format!("{name} (last error: {})", it.last_error)).collect();
        if lines.is_empty() {
            return Ok(());
        }
        Err(format!("{} workloads have not succeeded:\n{}", lines.len(), lines.join("\n")))
    }

    /// Returns the totals of each kind of workload, which is the part of its name before a colon.
    pub(crate) fn summary(&self) -> String {
        let all = self.results();
        let mut totals = BTreeMap::<&str, (u64, u64)>::new();
        for (name, results) in all.iter() {
            let total = totals.entry(name.split(':').next().unwrap_or_default()).or_default();
            *total = (total.0 + results.successes, total.1 + results.failures);
        }
        let totals: Vec<_> = totals
            .iter()
            .map(|(kind, (ok, failed))| format!("{ok} {kind} ({failed} failed)"))
            .collect();
        totals.join(", ")
    }

    fn results(&self) -> MutexGuard<'_, BTreeMap<String, Results>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_needs_a_recent_success_of_every_workload() {
        let tally = Tally::default();
        let start = Instant::now();
        assert!(tally.check_progress(start).is_err());
        tally.record("reads: east", Ok(()));
        tally.record("reads: west", Err("refused".to_owned()));
        let error = tally.check_progress(start).unwrap_err();
        assert_eq!(error, "1 workloads have not succeeded:\nreads: west (last error: refused)");
        tally.record("reads: west", Ok(()));
        assert_eq!(tally.check_progress(start), Ok(()));
        assert!(tally.check_progress(Instant::now() + Duration::from_secs(1)).is_err());
        assert_eq!(tally.summary(), "2 reads (1 failed)");
    }
}
