//! Success and failure thresholds for check status changes.

use model::{CheckStatus, agent::CheckDefinition};

/// Numbers of consecutive results required to change a check's status. With a threshold of zero or
/// one, a single result changes the status.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Thresholds {
    /// Consecutive successes required for `passing`.
    pub success_before_passing: u64,
    /// Consecutive failures required for `warning`.
    pub failures_before_warning: u64,
    /// Consecutive failures required for `critical`.
    pub failures_before_critical: u64,
}

impl From<&CheckDefinition> for Thresholds {
    fn from(definition: &CheckDefinition) -> Self {
        let count = |count: i64| u64::try_from(count).unwrap_or_default();
        let critical = count(definition.failures_before_critical);
        Self {
            success_before_passing: count(definition.success_before_passing),
            failures_before_warning: match count(definition.failures_before_warning) {
                0 => critical,
                configured => configured,
            },
            failures_before_critical: critical,
        }
    }
}

/// Counter of consecutive results. The first result takes effect regardless of the thresholds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Streak {
    thresholds: Thresholds,
    successes: u64,
    failures: u64,
}

impl Streak {
    pub const fn new(thresholds: Thresholds) -> Self {
        Self {
            thresholds,
            successes: thresholds.success_before_passing,
            failures: thresholds.failures_before_critical,
        }
    }

    /// Records a result. Returns the status to report, or `None` if no threshold has been reached.
    pub fn record(&mut self, status: CheckStatus) -> Option<CheckStatus> {
        let limits = self.thresholds;
        if status <= CheckStatus::Warning {
            self.successes = self.successes.saturating_add(1);
            self.failures = 0;
            return (self.successes >= limits.success_before_passing).then_some(status);
        }
        self.failures = self.failures.saturating_add(1);
        self.successes = 0;
        if self.failures >= limits.failures_before_critical {
            Some(status)
        } else {
            (self.failures >= limits.failures_before_warning).then_some(CheckStatus::Warning)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use CheckStatus::{Critical, Passing, Warning};

    fn record_all(
        thresholds: (u64, u64, u64),
        results: &[CheckStatus],
    ) -> Vec<Option<CheckStatus>> {
        let mut streak = Streak::new(Thresholds {
            success_before_passing: thresholds.0,
            failures_before_warning: thresholds.1,
            failures_before_critical: thresholds.2,
        });
        results.iter().map(|status| streak.record(*status)).collect()
    }

    #[test]
    fn without_thresholds_every_result_counts() {
        let results = [Passing, Critical, Warning, Passing];
        assert_eq!(record_all((0, 0, 0), &results), results.map(Some));
    }

    #[test]
    fn first_result_bypasses_thresholds() {
        assert_eq!(record_all((3, 3, 3), &[Passing]), [Some(Passing)]);
        assert_eq!(record_all((3, 3, 3), &[Critical]), [Some(Critical)]);
    }

    #[test]
    fn failures_go_through_warning() {
        let results = [Passing, Critical, Critical, Critical, Passing];
        let expected = [Some(Passing), None, Some(Warning), Some(Critical), Some(Passing)];
        assert_eq!(record_all((0, 2, 3), &results), expected);
    }

    #[test]
    fn successes_must_be_consecutive() {
        let results = [Critical, Passing, Critical, Passing, Passing];
        let expected = [Some(Critical), None, Some(Critical), None, Some(Passing)];
        assert_eq!(record_all((2, 0, 0), &results), expected);
    }

    #[test]
    fn warning_defaults_to_critical() {
        let input = CheckDefinition { failures_before_critical: 4, ..CheckDefinition::default() };
        assert_eq!(Thresholds::from(&input).failures_before_warning, 4);
    }
}
