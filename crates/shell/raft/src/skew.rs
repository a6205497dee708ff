//! Detects a difference between the wall clocks of this server and the leader or the majority.
//!
//! Heartbeats that were queued during a pause or a partition also carry an old time, but they
//! arrive in one burst. A difference therefore counts only if it lasts.

use std::time::Duration;

const MIN_SKEW_MS: u64 = 10_000;
const MIN_DURATION: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(crate) struct SkewDetector {
    /// Term and arrival time of the first heartbeat of the current series of skewed ones.
    first: Option<(u64, Duration)>,
    reported_term: Option<u64>,
}

impl SkewDetector {
    /// Records a heartbeat that arrived at monotonic time `now`. Returns `true` if the skew should
    /// be logged, at most once per term.
    pub(crate) fn observe(&mut self, term: u64, skew_ms: u64, now: Duration) -> bool {
        let first = self.first.filter(|(first, _)| *first == term).unwrap_or((term, now));
        self.first = (skew_ms >= MIN_SKEW_MS).then_some(first);
        self.first.is_some_and(|(_, since)| now >= since + MIN_DURATION)
            && self.reported_term.replace(term) != Some(term)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_lasting_skew_once_per_term_and_ignores_delayed_heartbeats() {
        let mut detector = SkewDetector::default();
        let mut observe = |term, skew, now| detector.observe(term, skew, Duration::from_secs(now));
        assert!(!observe(1, 14_000, 20) && !observe(1, 13_000, 20) && !observe(1, 3, 21));
        assert!(!observe(1, 14_000, 60) && !observe(2, 14_000, 70));
        assert!(observe(2, 14_000, 75) && !observe(2, 14_000, 76));
        assert!(!observe(3, 14_000, 80) && observe(3, 14_000, 85));
    }
}
