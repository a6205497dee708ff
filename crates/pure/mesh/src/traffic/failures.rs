//! Follows one flow's failures over time, so that a pause between them is not taken for a repair.

use std::time::Duration;

use model::mesh::traffic::{CURRENT_AGE, Counts, FailureHistory};

/// Minimum time between two episodes. Closer failures never leave the latest calls.
const MIN_GAP: Duration = Duration::from_secs(3);
/// Time without a failure after which a success ends any series.
const MAX_GAP: Duration = Duration::from_mins(5);
/// Maximum time from a failure to the arrival of its report.
const REPORT_DELAY: Duration = Duration::from_secs(3);
/// Mean number of failures from which episodes are outages, and not scattered failures.
const OUTAGE_CALLS: u64 = 3;

#[derive(Debug, Default)]
pub(super) struct Failures {
    series: Option<Box<Series>>,
    has_succeeded: bool,
}

#[derive(Debug, Default)]
struct Series {
    history: FailureHistory,
    began_at: Duration,
    failed_at: Duration,
    longest_gap: Duration,
}

impl Failures {
    pub(super) fn add(&mut self, counts: &Counts, now: Duration) {
        let failed = counts.failed();
        let has_success = counts.calls > failed;
        self.has_succeeded |= has_success;
        self.series.take_if(|it| it.ends_before(counts, now));
        if failed > 0 && self.series.is_none() {
            let history = FailureHistory { episodes: 1, ..FailureHistory::default() };
            let series = Series { history, began_at: now, failed_at: now, ..Series::default() };
            self.series = Some(Box::new(series));
        }
        let Some(series) = self.series.as_deref_mut() else { return };
        let history = &mut series.history;
        history.counts.add(counts);
        history.length = now.saturating_sub(series.began_at);
        history.has_succeeded = self.has_succeeded;
        if failed > 0 {
            let gap = now.saturating_sub(std::mem::replace(&mut series.failed_at, now));
            if history.consecutive > 0 {
                history.interval = history.interval.max(gap);
            } else if gap >= MIN_GAP {
                history.episodes = history.episodes.saturating_add(1);
                series.longest_gap = series.longest_gap.max(gap);
            }
            history.consecutive = history.consecutive.saturating_add(failed);
        }
        if has_success {
            series.resolve();
        }
    }

    /// Notes a connection without a response that was opened `age` ago. It resolves the failures
    /// before it once they have stopped, unless the flow is known to have responses.
    pub(super) fn add_one_way(&mut self, age: Duration, now: Duration) {
        let Some(series) = self.series.as_deref_mut() else { return };
        let gap = now.saturating_sub(series.failed_at);
        // No counted call keeps such a flow in the reports between recurring failures.
        let min_gap = if series.history.recurs() { series.recurrence_limit() } else { MIN_GAP };
        if !self.has_succeeded && gap >= min_gap && age <= gap.saturating_add(REPORT_DELAY) {
            series.resolve();
        }
    }

    pub(super) fn history(&self) -> Option<&FailureHistory> {
        self.series.as_ref().map(|it| &it.history)
    }
}

impl Series {
    const fn resolve(&mut self) {
        self.history.consecutive = 0;
        self.history.interval = Duration::ZERO;
    }

    /// Returns the time without a failure after which recurring failures have stopped.
    fn recurrence_limit(&self) -> Duration {
        self.longest_gap.saturating_mul(2).clamp(CURRENT_AGE, MAX_GAP)
    }

    /// Returns `true` if the `next` calls are not part of the series.
    fn ends_before(&self, next: &Counts, now: Duration) -> bool {
        let FailureHistory { counts, episodes, consecutive, .. } = &self.history;
        let gap = now.saturating_sub(self.failed_at);
        if *consecutive > 0 || gap < MIN_GAP {
            return false;
        }
        let limit = if self.history.recurs() { self.recurrence_limit() } else { MAX_GAP };
        let is_other_fault = next.main_reason().is_some_and(|it| counts.failed_for(it) == 0)
            && next.failed() > 0
            && counts.failed() >= OUTAGE_CALLS * u64::from(*episodes);
        gap > limit || is_other_fault
    }
}
