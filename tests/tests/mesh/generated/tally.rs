//! The results of a run, and the check that they prove something.

use std::collections::BTreeMap;
use std::fmt;

use super::agreement::{Agreement, Observation, Outcome};
use super::diagnosis::Verdict;
use super::prediction::Accuracy;

#[derive(Default)]
pub(super) struct Tally {
    /// The description and the result of each change.
    pub(super) results: Vec<(String, Agreement)>,
    /// The result of each change that had a preview.
    pub(super) previews: Vec<Accuracy>,
    pub(super) failures: Vec<String>,
}

impl Tally {
    pub(super) fn merge(&mut self, other: Self) {
        self.results.extend(other.results);
        self.previews.extend(other.previews);
        self.failures.extend(other.failures);
    }

    fn count(&self, predicate: impl Fn(&Agreement) -> bool) -> usize {
        self.results.iter().filter(|(_, result)| predicate(result)).count()
    }

    /// Fails if the calls hardly ever failed or succeeded, or if a command avoided a verdict.
    pub(super) fn check_significance(&self) -> Result<(), String> {
        if !self.previews.contains(&Accuracy::Predicted) {
            return Err("no preview predicted the end of the calls".to_owned());
        }
        for (outcome, verdicts) in [
            (Outcome::AllSucceed, &[Verdict::Ok, Verdict::Warning][..]),
            (Outcome::AllFail, &[Verdict::Broken]),
        ] {
            let total = self.count(|it| it.last.outcome == outcome);
            let definite = self.count(|Agreement { last, .. }| {
                let Observation { trace, doctor, .. } = last;
                // `doctor` may report a fault that the calls survive.
                let is_definite =
                    outcome == Outcome::AllSucceed || verdicts.contains(&doctor.verdict);
                last.outcome == outcome && verdicts.contains(&trace.verdict) && is_definite
            });
            if total * 8 < self.results.len() {
                return Err(format!("only {total} changes ended with {outcome:?}"));
            }
            if definite * 2 < total {
                return Err(format!(
                    "{outcome:?}: only {definite} of {total} verdicts were {verdicts:?}"
                ));
            }
        }
        Ok(())
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let disagreements = self.count(|it| it.delay.is_none());
        writeln!(f, "{} changes, {disagreements} disagreements", self.results.len())?;
        let mut table = BTreeMap::<Outcome, BTreeMap<(Verdict, Verdict), usize>>::new();
        for (_, Agreement { last, .. }) in &self.results {
            let verdicts = (last.trace.verdict, last.doctor.verdict);
            *table.entry(last.outcome).or_default().entry(verdicts).or_default() += 1;
        }
        for (outcome, verdicts) in table {
            writeln!(f, "  {outcome:?}, by (trace, doctor): {verdicts:?}")?;
        }
        let mut previews = BTreeMap::<Accuracy, usize>::new();
        for accuracy in &self.previews {
            *previews.entry(*accuracy).or_default() += 1;
        }
        writeln!(f, "{} previews: {previews:?}", self.previews.len())?;
        let (late, timely): (Vec<_>, Vec<_>) =
            self.results.iter().partition(|(_, it)| it.is_extended);
        if let Some((line, _)) = timely.iter().max_by_key(|(_, it)| it.delay) {
            writeln!(f, "slowest agreement: {line}")?;
        }
        write!(f, "{} deadlines moved because the calls changed late", late.len())?;
        late.iter().try_for_each(|(line, _)| write!(f, "\n  {line}"))
    }
}
