//! The time on which a majority of the voters' wall clocks agree.
//!
//! One wrong clock must neither delete anything early nor extend access. If all of three or five
//! clocks are known, their median does both. Two clocks that differ give only a range, because
//! either may be the wrong one, so each decision takes the end of the range that is safe for it.
//!
//! A clock is described by its *offset*: its reading minus this server's monotonic clock, in
//! milliseconds. An offset stays valid as time passes, and when the local wall clock is stepped.

use std::time::Duration;

use crate::Timestamp;

/// Difference up to which the local clock counts as the majority's, in milliseconds. It keeps the
/// jitter of the network out of timestamps.
const TOLERANCE_MS: u64 = 1_000;

/// Returns the offset of a clock that was read at an unknown moment of a round trip. `at_arrival`
/// assumes its end. Only a difference from `local` that the delay cannot explain counts.
pub fn measured_offset(at_arrival: i64, round_trip: Duration, local: i64) -> i64 {
    let delay = i64::try_from(round_trip.as_millis()).unwrap_or(i64::MAX);
    local.clamp(at_arrival, at_arrival.saturating_add(delay))
}

/// The range of offsets that holds the right one, unless a majority of the clocks are wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OffsetRange {
    min: i64,
    max: i64,
}

impl OffsetRange {
    pub const fn exact(offset: i64) -> Self {
        Self { min: offset, max: offset }
    }

    /// Takes one item for each voter. Returns `None` unless a majority's offsets are known.
    pub fn of_voters(offsets: impl IntoIterator<Item = Option<i64>>) -> Option<Self> {
        let mut voters = 0_usize;
        let mut known = Vec::new();
        for offset in offsets {
            voters += 1;
            known.extend(offset);
        }
        known.sort_unstable();
        Some(Self { min: *known.iter().nth_back(voters / 2)?, max: *known.get(voters / 2)? })
    }

    /// Returns the time at `steady`, a reading of the monotonic clock. `local` is the offset of
    /// this server's wall clock.
    pub fn at(self, steady: u64, local: i64) -> ClusterTime {
        let [min, max] = [self.min, self.max]
            .map(|offset| if offset.abs_diff(local) <= TOLERANCE_MS { local } else { offset });
        let time = |offset| Timestamp::from_millis(steady.saturating_add_signed(offset));
        let estimate = local.clamp(min, max);
        ClusterTime {
            passed: time(min),
            estimate: time(estimate),
            disputed_until: time(max),
            latest: time(max.max(local)),
            correction_ms: estimate.saturating_sub(local),
        }
    }
}

/// The current time for each kind of decision. All are the local time while the clocks agree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClusterTime {
    /// The time that a majority's clocks have passed, for deleting or ending something.
    pub passed: Timestamp,
    /// The local time unless a majority contradicts it, for dating what is issued.
    pub estimate: Timestamp,
    /// The latest time that no majority contradicts.
    disputed_until: Timestamp,
    /// The latest time that it may be, for rejecting an expired credential, which stores nothing.
    pub latest: Timestamp,
    /// `estimate` minus the local time.
    pub correction_ms: i64,
}

impl ClusterTime {
    /// Returns the time for ending access that only a write can end. If no majority agrees, log
    /// time decides between the clocks, because no step of a wall clock moves it.
    pub fn settled_by(self, log_time: u64) -> Timestamp {
        Timestamp::from_millis(log_time).min(self.disputed_until).max(self.passed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const YEAR: i64 = 365 * 24 * 3_600_000;

    /// Returns the offsets of `passed`, `estimate` and `latest`. The first clock is the local one.
    fn decide(known: &[i64], voters: usize) -> Option<[i64; 3]> {
        let steady = 50 * YEAR;
        let range = OffsetRange::of_voters((0..voters).map(|voter| known.get(voter).copied()))?;
        let time = range.at(steady.unsigned_abs(), known[0]);
        Some([time.passed, time.estimate, time.latest].map(|it| it.0 / 1_000_000 - steady))
    }

    #[test]
    fn majority_overrules_one_wrong_clock() {
        assert_eq!(decide(&[YEAR, 0, 0], 3), Some([0, 0, YEAR]));
        for known in [[-YEAR, 0, 0], [0, YEAR, 0], [0, -YEAR, 0]] {
            assert_eq!(decide(&known, 3), Some([0; 3]), "{known:?}");
        }
        assert_eq!(decide(&[-YEAR, 0, 0, 0], 5), Some([0; 3]));
    }

    #[test]
    fn without_a_majority_nothing_ends_early_and_no_credential_lasts_longer() {
        for voters in [2, 3] {
            assert_eq!(decide(&[YEAR, 0], voters), Some([0, YEAR, YEAR]));
            assert_eq!(decide(&[0, -YEAR], voters), Some([-YEAR, 0, 0]));
            assert_eq!(decide(&[-YEAR, 0], voters), Some([-YEAR, -YEAR, 0]));
            assert_eq!(decide(&[YEAR], voters), None);
        }
    }

    #[test]
    fn log_time_decides_only_between_clocks_without_a_majority() {
        let steady = (50 * YEAR).unsigned_abs();
        let settle = |known: &[i64], log_time: u64| {
            let range = OffsetRange::of_voters((0..3).map(|voter| known.get(voter).copied()));
            range.unwrap().at(steady, known[0]).settled_by(log_time)
        };
        for known in [[0, -YEAR], [-YEAR, 0], [0, YEAR], [YEAR, 0]] {
            assert_eq!(settle(&known, steady), Timestamp::from_millis(steady), "{known:?}");
        }
        for log_time in [0, 2 * steady] {
            assert_eq!(settle(&[YEAR, 0, 0], log_time), Timestamp::from_millis(steady));
        }
    }

    #[test]
    fn delays_and_small_differences_are_not_wrong_clocks() {
        assert_eq!(decide(&[0, 900, 800], 3), Some([0; 3]));
        let round_trip = Duration::from_secs(30);
        assert_eq!(measured_offset(-20_000, round_trip, 0), 0);
        assert_eq!(measured_offset(-50_000, round_trip, 0), -20_000);
        assert_eq!(measured_offset(5_000, round_trip, 0), 5_000);
    }
}
