//! Summarizes a replay: the number of identical steps in each chapter, followed by the steps that
//! differ.

use std::collections::BTreeMap;
use std::fmt;

use crate::replay::StepOutcome;
use crate::table::KnownDifferences;

/// Maximum number of differences shown per step.
const MAX_SHOWN_DIFFERENCES: usize = 12;

/// Result of a complete replay.
#[derive(Debug)]
pub(crate) struct Report {
    /// Counts of (identical, total) steps, by chapter.
    chapters: BTreeMap<String, (usize, usize)>,
    /// Number of steps with only known differences.
    known_differing: usize,
    /// Steps with differences not listed in `tests/data/golden/differences.md`, as pairs of step ID
    /// and formatted differences.
    differing: Vec<(String, Vec<String>)>,
    /// Differences that are listed in `tests/data/golden/differences.md` but did not occur.
    stale: Vec<String>,
}

impl Report {
    /// Classifies the outcomes using the table of known differences.
    pub(crate) fn new(outcomes: &[StepOutcome], mut table: KnownDifferences) -> Self {
        let mut report = Self {
            chapters: BTreeMap::new(),
            known_differing: 0,
            differing: Vec::new(),
            stale: Vec::new(),
        };
        for outcome in outcomes {
            table.mark_occurred(&outcome.id, &outcome.differences);
            let unlisted = table.unlisted(&outcome.id, &outcome.differences);
            let (identical, steps) = report.chapters.entry(outcome.chapter.clone()).or_default();
            *steps += 1;
            if outcome.differences.is_empty() {
                *identical += 1;
            } else if unlisted.is_empty() {
                report.known_differing += 1;
            } else {
                let lines = unlisted.iter().map(ToString::to_string).collect();
                report.differing.push((outcome.id.clone(), lines));
            }
        }
        report.stale = table.stale_entries();
        report
    }

    /// Returns `true` if every difference is listed as known and every known difference occurred.
    pub(crate) fn is_clean(&self) -> bool {
        !self.has_unlisted() && self.stale.is_empty()
    }

    pub(crate) fn has_unlisted(&self) -> bool {
        !self.differing.is_empty()
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (chapter, (identical, steps)) in &self.chapters {
            writeln!(f, "chapter {chapter}: same {identical} of {steps}")?;
        }
        let identical: usize = self.chapters.values().map(|(identical, _)| identical).sum();
        let steps: usize = self.chapters.values().map(|(_, steps)| steps).sum();
        let (listed, differing) = (self.known_differing, self.differing.len());
        writeln!(
            f,
            "same {identical} of {steps}; {listed} differ as listed, {differing} otherwise"
        )?;
        for (step, lines) in &self.differing {
            writeln!(f, "{step}")?;
            for line in lines.iter().take(MAX_SHOWN_DIFFERENCES) {
                writeln!(f, "    {line:.300}")?;
            }
            if lines.len() > MAX_SHOWN_DIFFERENCES {
                writeln!(f, "    and {} more", lines.len() - MAX_SHOWN_DIFFERENCES)?;
            }
        }
        self.stale.iter().try_for_each(|line| writeln!(f, "{line}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::difference::Difference;

    fn outcome(id: &str, locations: &[&str]) -> StepOutcome {
        let differences =
            locations.iter().map(|location| Difference::changed(location, "x", "y")).collect();
        StepOutcome { id: id.into(), chapter: id[..2].into(), differences }
    }

    #[test]
    fn counts_by_chapter_and_shows_unlisted_differences() {
        let table = "| step | what | class | test |\n|---|---|---|---|\n| `01 b` | `status` | better | `t` |\n| `02 d` | `body` | better | `t` |\n";
        let outcomes =
            [outcome("01 a", &[]), outcome("01 b", &["status"]), outcome("02 c", &["exit"])];
        let report = Report::new(&outcomes, KnownDifferences::parse(table).unwrap());
        assert!(!report.is_clean());
        let text = "chapter 01: same 1 of 2\nchapter 02: same 0 of 1\nsame 1 of 3; 1 differ as listed, 1 otherwise\n02 c\n    exit: x became y\n\
            02 d: body is listed in tests/data/golden/differences.md and does not differ\n";
        assert_eq!(report.to_string(), text);
        assert!(Report::new(&outcomes[..1], KnownDifferences::default()).is_clean());
    }
}
