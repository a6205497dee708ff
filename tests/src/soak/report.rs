//! Results of a soak run: the per-minute table and the pass/fail criteria.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use super::minute::{HEAD, Minute, mib};

/// Churn time after which the baseline memory usage is taken.
const STEADY: Duration = Duration::from_secs(5 * 60);
/// Minimum run length for enforcing the memory growth limit.
const JUDGED: Duration = Duration::from_secs(10 * 60);
/// Maximum ratio of final memory usage to that at [`STEADY`].
const GROWTH: f64 = 1.1;

const SIDES: [&str; 2] = ["left", "right"];

/// Resource usage of an idle server.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Rest {
    /// Open file descriptors.
    pub files: u64,
    /// Live runtime tasks.
    pub tasks: u64,
}

/// Results of the checks after the churn.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct After {
    /// Usage of each server after all churn data was removed.
    pub rest: [Rest; 2],
    /// Summary of the open files of each server that leaked descriptors.
    pub open: Vec<String>,
    /// Differences between one side's exports and the other's imports.
    pub unequal: Vec<String>,
    /// Acknowledged KV writes and deletions that were lost.
    pub lost: Vec<String>,
}

/// Results of one soak run.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Report {
    pub seed: u64,
    /// One row per minute of churn.
    pub minutes: Vec<Minute>,
    /// Idle usage of each server before the churn.
    pub before: [Rest; 2],
    /// `None` if the run was interrupted.
    pub after: Option<After>,
    /// Occurrence counts of unexpected responses, by message.
    pub errors: BTreeMap<String, u64>,
    /// Panic messages from the server logs.
    pub panics: Vec<String>,
}

/// Outcome of one pass/fail criterion.
struct Line {
    text: String,
    /// `None` for an informational finding.
    holds: Option<bool>,
}

impl Line {
    fn new(text: String, holds: bool) -> Self {
        Self { text, holds: Some(holds) }
    }
}

impl Report {
    /// Checks all criteria. The error lists the failed ones, one per line.
    pub fn verdict(&self) -> Result<(), String> {
        let lines = self.lines();
        let failed: Vec<&str> = lines
            .iter()
            .filter(|line| line.holds == Some(false))
            .map(|line| line.text.as_str())
            .collect();
        if failed.is_empty() {
            return Ok(());
        }
        Err(format!("the soak with seed {} failed:\n{}", self.seed, failed.join("\n")))
    }

    fn lines(&self) -> Vec<Line> {
        let mut lines: Vec<Line> = (0..2).map(|side| self.growth(side)).collect();
        let inactive: u64 =
            self.minutes.iter().flat_map(|minute| &minute.sides).map(|side| side.inactive).sum();
        let text = format!("samples with the permanent peering not ACTIVE: {inactive}");
        lines.push(Line::new(text, inactive == 0));
        lines.push(Line::new(format!("panics: {}", list(&self.panics)), self.panics.is_empty()));
        let Some(after) = &self.after else {
            lines.push(Line::new("the run was interrupted".to_owned(), false));
            return lines;
        };
        for (side, name) in SIDES.into_iter().enumerate() {
            let (was, is) = (self.before[side], after.rest[side]);
            let text = format!("{name}: file descriptors {} before, {} after", was.files, is.files);
            lines.push(Line::new(text, is.files <= was.files));
            let text = format!("{name}: tasks {} before, {} after", was.tasks, is.tasks);
            lines.push(Line::new(text, is.tasks <= was.tasks));
        }
        lines.extend(after.open.iter().map(|open| Line { text: open.clone(), holds: None }));
        let equal = after.unequal.is_empty();
        let text = format!("differences between exported and imported: {}", list(&after.unequal));
        lines.push(Line::new(text, equal));
        let text = format!("lost writes: {}", list(&after.lost));
        lines.push(Line::new(text, after.lost.is_empty()));
        lines
    }

    /// Compares a server's final memory usage with that after five minutes, or at the midpoint of a
    /// run shorter than ten.
    fn growth(&self, side: usize) -> Line {
        let name = SIDES[side];
        let Some(last) = self.minutes.last() else {
            return Line { text: format!("{name}: no memory was measured"), holds: None };
        };
        let early = STEADY.min(last.end / 2);
        let first = self.minutes.iter().find(|minute| minute.end >= early).unwrap_or(last);
        let [was, is] = [first, last].map(|minute| minute.sides[side].resident);
        let ratio = is as f64 / was.max(1) as f64;
        let (from, to) = (clock(first.end), clock(last.end));
        let text = format!(
            "{name}: RSS {:.1} MiB at {from}, {:.1} MiB at {to}: {ratio:.3} times, at most {GROWTH}",
            mib(was),
            mib(is)
        );
        Line { text, holds: (last.end >= JUDGED).then_some(ratio <= GROWTH) }
    }
}

fn clock(at: Duration) -> String {
    format!("{}:{:02}", at.as_secs() / 60, at.as_secs() % 60)
}

/// Formats the number of items followed by the first ten.
fn list(things: &[String]) -> String {
    let shown: String = things.iter().take(10).map(|thing| format!("\n  {thing}")).collect();
    format!("{}{shown}", things.len())
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "seed {}\n\n{HEAD}", self.seed)?;
        self.minutes.iter().try_for_each(|minute| writeln!(f, "{minute}"))?;
        writeln!(f)?;
        for (text, count) in &self.errors {
            writeln!(f, "{count:>6} errors  {text}")?;
        }
        for line in self.lines() {
            let mark = match line.holds {
                Some(true) => "ok",
                Some(false) => "FAILED",
                None => "",
            };
            writeln!(f, "{mark:<7} {}", line.text)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::sample::Sample;
    use super::*;

    const BEFORE: [Rest; 2] = [Rest { files: 20, tasks: 30 }; 2];

    fn sound(minutes: u64) -> Report {
        let minute = |number| Minute {
            end: Duration::from_secs(60 * number),
            sides: [Sample { resident: 100 << 20, ..Sample::default() }; 2],
            ..Minute::default()
        };
        Report {
            seed: 7,
            minutes: (1..=minutes).map(minute).collect(),
            before: BEFORE,
            after: Some(After { rest: BEFORE, ..After::default() }),
            ..Report::default()
        }
    }

    fn after(report: &mut Report) -> &mut After {
        report.after.as_mut().unwrap()
    }

    #[test]
    fn any_leak_or_loss_fails_the_run() {
        assert_eq!(sound(60).verdict(), Ok(()));
        type Harm = fn(&mut Report);
        let bad: [(&str, Harm); 8] = [
            ("left: file descriptors 20 before, 21 after", |r| after(r).rest[0].files += 1),
            ("right: tasks 30 before, 31 after", |r| after(r).rest[1].tasks += 1),
            ("imported: 1\n  web", |r| after(r).unequal.push("web".to_owned())),
            ("lost writes: 1\n  key", |r| after(r).lost.push("key".to_owned())),
            ("the run was interrupted", |r| r.after = None),
            ("panics: 1\n  at", |r| r.panics.push("at".to_owned())),
            ("not ACTIVE: 1", |r| r.minutes[3].sides[1].inactive = 1),
            ("right: RSS 100.0 MiB at 5:00, 111.0 MiB at 60:00: 1.110 times", |r| {
                r.minutes[59].sides[1].resident = 111 << 20;
            }),
        ];
        for (text, harm) in bad {
            let mut report = sound(60);
            harm(&mut report);
            let why = report.verdict().unwrap_err();
            assert!(why.contains(text) && why.contains("seed 7"), "{text}: {why}");
            assert_eq!(report.to_string().matches("FAILED").count(), 1, "{report}");
        }
    }

    #[test]
    fn allows_lower_usage_and_growth_during_warm_up() {
        let mut report = sound(60);
        after(&mut report).rest[0] = Rest { files: 19, tasks: 29 };
        report.minutes[3].sides[0].resident = 10 << 20;
        report.minutes[59].sides[0].resident = 110 << 20;
        assert_eq!(report.verdict(), Ok(()));
    }

    #[test]
    fn memory_growth_is_only_reported_for_short_runs() {
        for (minutes, judged) in [(9, false), (10, true)] {
            let mut report = sound(minutes);
            report.minutes.last_mut().unwrap().sides[0].resident *= 2;
            assert_eq!(report.verdict().is_err(), judged, "{minutes}");
            assert!(
                report.to_string().contains("left: RSS 100.0 MiB at 5:00, 200.0 MiB"),
                "{report}"
            );
        }
    }
}
