//! Counters for the workloads' operations and errors.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};

/// Maximum number of distinct error messages retained. Further messages only increase the total
/// error count.
const MAX_DISTINCT_ERRORS: usize = 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Counter {
    /// An acknowledged write.
    Write,
    /// A completed read.
    Read,
    /// A connection that was aborted or left half-open.
    AbortedConnection,
    /// A peering that was created and then deleted.
    Peering,
}

/// Counters shared by all workers.
#[derive(Debug, Default)]
pub(super) struct Tally {
    counts: [AtomicU64; 4],
    errors: AtomicU64,
    by_message: Mutex<BTreeMap<String, u64>>,
}

/// Values of the operation and error counters at one point in time.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    /// Number of acknowledged writes.
    pub writes: u64,
    /// Number of completed reads.
    pub reads: u64,
    /// Number of connections aborted or left half-open.
    pub aborted_connections: u64,
    /// Number of peerings created and then deleted.
    pub peerings: u64,
    /// Number of unexpected or missing responses.
    pub errors: u64,
}

impl Counts {
    /// Returns the increase since `earlier`.
    pub(super) fn since(self, earlier: Self) -> Self {
        Self {
            writes: self.writes - earlier.writes,
            reads: self.reads - earlier.reads,
            aborted_connections: self.aborted_connections - earlier.aborted_connections,
            peerings: self.peerings - earlier.peerings,
            errors: self.errors - earlier.errors,
        }
    }
}

impl Tally {
    pub(super) fn increment(&self, counter: Counter) {
        self.counts[counter as usize].fetch_add(1, Ordering::Relaxed);
    }

    /// Records a worker's error.
    pub(super) fn record_error(&self, worker: &str, error: &str) {
        self.errors.fetch_add(1, Ordering::Relaxed);
        // Mask digits so that errors differing only in generated names are grouped.
        let normalized = error.split(|c: char| c.is_ascii_digit()).collect::<Vec<_>>().join("#");
        let mut by_message = self.by_message.lock().unwrap_or_else(PoisonError::into_inner);
        let text = format!("{worker}: {}", normalized.replace("##", "#"));
        if by_message.len() < MAX_DISTINCT_ERRORS || by_message.contains_key(&text) {
            *by_message.entry(text).or_default() += 1;
        }
    }

    pub(super) fn counts(&self) -> Counts {
        let load = |counter: Counter| self.counts[counter as usize].load(Ordering::Relaxed);
        Counts {
            writes: load(Counter::Write),
            reads: load(Counter::Read),
            aborted_connections: load(Counter::AbortedConnection),
            peerings: load(Counter::Peering),
            errors: self.errors.load(Ordering::Relaxed),
        }
    }

    /// Returns each distinct error with its occurrence count.
    pub(super) fn errors(&self) -> BTreeMap<String, u64> {
        self.by_message.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_errors_that_differ_only_in_numbers() {
        let tally = Tally::default();
        tally.increment(Counter::Peering);
        for number in 0..12 {
            tally.record_error("keys", &format!("PUT /v1/kv/k-{number}: 500 no"));
        }
        let errors = tally.errors();
        assert_eq!(errors.len(), 1);
        assert_eq!(errors.values().next(), Some(&12));
        assert_eq!(tally.counts(), Counts { peerings: 1, errors: 12, ..Counts::default() });
    }
}
