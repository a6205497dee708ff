//! The age of a server's applied state. A message from the leader proves freshness only once the
//! commit index that it carried has been applied, so a server whose apply is stuck keeps aging.

use std::{collections::VecDeque, time::Duration};

const MAX_PENDING: usize = 64;

/// Times are readings of the lease clock.
#[derive(Debug, Default)]
pub(crate) struct Freshness {
    /// Latest time at which the state that is now applied included every committed entry.
    current_at: Option<Duration>,
    /// Commit indexes that are not applied yet, with their arrival times, oldest first.
    pending: VecDeque<(u64, Duration)>,
}

impl Freshness {
    /// Records that the leader's commit index was `commit` at `now`.
    pub(crate) fn record_commit(&mut self, commit: u64, now: Duration) {
        if self.pending.len() == MAX_PENDING {
            self.pending.pop_back();
        }
        self.pending.push_back((commit, now));
    }

    /// Records that the applied state was known to be current at `at`.
    pub(crate) fn record_current(&mut self, at: Duration) {
        self.current_at = self.current_at.max(Some(at));
    }

    /// Returns the latest time at which the state at index `applied` was current, if any.
    pub(crate) fn current_at(&mut self, applied: u64) -> Option<Duration> {
        while let Some((_, at)) = self.pending.pop_front_if(|(commit, _)| *commit <= applied) {
            self.record_current(at);
        }
        self.current_at
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Covers cluster/C-10.
    #[test]
    fn messages_do_not_refresh_state_that_is_not_applied() {
        let mut freshness = Freshness::default();
        for second in 1..=1_000 {
            freshness.record_commit(second * 10, Duration::from_secs(second));
        }
        assert_eq!(freshness.pending.len(), MAX_PENDING);
        assert_eq!(freshness.current_at(9), None);
        assert_eq!(freshness.current_at(25), Some(Duration::from_secs(2)));
        assert_eq!(freshness.current_at(10_000), Some(Duration::from_secs(1_000)));
    }
}
