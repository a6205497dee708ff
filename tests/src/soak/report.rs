//! Results of a soak run: the per-minute table and the pass/fail criteria.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use super::minute::{MinuteStats, TABLE_HEADER, to_mib};

/// Warm-up period under load, after which the baseline memory usage is measured.
const WARM_UP: Duration = Duration::from_secs(5 * 60);
/// Minimum run length for enforcing the memory growth limit.
const MIN_RUN_FOR_MEMORY_CHECK: Duration = Duration::from_secs(10 * 60);
/// Maximum ratio of the final memory usage to the memory usage at the end of [`WARM_UP`].
const MAX_MEMORY_GROWTH: f64 = 1.1;

const SIDE_NAMES: [&str; 2] = ["left", "right"];

/// Resource usage of an idle server.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct IdleUsage {
    /// Number of open file descriptors.
    pub open_files: u64,
    /// Number of live Tokio tasks.
    pub tasks: u64,
}

/// Results of the checks that run after the workloads stop.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FinalState {
    /// Idle resource usage of each server after the workloads' data has been removed.
    pub idle: [IdleUsage; 2],
    /// Summaries of open files, one for each server that leaked file descriptors.
    pub leaked_files: Vec<String>,
    /// Differences between one side's exports and the other's imports.
    pub differences: Vec<String>,
    /// Descriptions of acknowledged KV writes and deletions that were lost.
    pub lost_writes: Vec<String>,
}

/// Results of one soak run.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Report {
    pub seed: u64,
    /// Per-minute measurements taken while the workloads run.
    pub minutes: Vec<MinuteStats>,
    /// Idle resource usage of each server before the workloads start.
    pub baseline: [IdleUsage; 2],
    /// Results of the final checks, or `None` if the run was interrupted.
    pub final_state: Option<FinalState>,
    /// Number of unexpected responses, by error message.
    pub errors: BTreeMap<String, u64>,
    /// Panic messages from the server logs.
    pub panics: Vec<String>,
}

/// Outcome of one pass/fail criterion.
struct Finding {
    text: String,
    /// `Some(true)` if the criterion passed, `Some(false)` if it failed, or `None` if the finding
    /// is only informational.
    passed: Option<bool>,
}

impl Finding {
    fn new(text: String, passed: bool) -> Self {
        Self { text, passed: Some(passed) }
    }
}

impl Report {
    /// Evaluates all pass/fail criteria. The error lists the failed criteria, one per line.
    pub fn verdict(&self) -> Result<(), String> {
        let findings = self.findings();
        let failed: Vec<&str> = findings
            .iter()
            .filter(|line| line.passed == Some(false))
            .map(|line| line.text.as_str())
            .collect();
        if failed.is_empty() {
            return Ok(());
        }
        Err(format!("the soak with seed {} failed:\n{}", self.seed, failed.join("\n")))
    }

    fn findings(&self) -> Vec<Finding> {
        let mut findings: Vec<Finding> =
            (0..2).map(|side| self.check_memory_growth(side)).collect();
        let inactive: u64 = self
            .minutes
            .iter()
            .flat_map(|minute| &minute.sides)
            .map(|side| side.inactive_samples)
            .sum();
        let text = format!("samples with the permanent peering not ACTIVE: {inactive}");
        findings.push(Finding::new(text, inactive == 0));
        findings.push(Finding::new(
            format!("panics: {}", summarize(&self.panics)),
            self.panics.is_empty(),
        ));
        let Some(final_state) = &self.final_state else {
            findings.push(Finding::new("the run was interrupted".to_owned(), false));
            return findings;
        };
        for (side, name) in SIDE_NAMES.into_iter().enumerate() {
            let (before, current) = (self.baseline[side], final_state.idle[side]);
            let text = format!(
                "{name}: file descriptors {} before, {} after",
                before.open_files, current.open_files
            );
            findings.push(Finding::new(text, current.open_files <= before.open_files));
            let text = format!("{name}: tasks {} before, {} after", before.tasks, current.tasks);
            findings.push(Finding::new(text, current.tasks <= before.tasks));
        }
        findings.extend(
            final_state
                .leaked_files
                .iter()
                .map(|leaked_files| Finding { text: leaked_files.clone(), passed: None }),
        );
        let equal = final_state.differences.is_empty();
        let text = format!(
            "differences between exported and imported: {}",
            summarize(&final_state.differences)
        );
        findings.push(Finding::new(text, equal));
        let text = format!("lost writes: {}", summarize(&final_state.lost_writes));
        findings.push(Finding::new(text, final_state.lost_writes.is_empty()));
        findings
    }

    /// Compares a server's final memory usage with its usage after five minutes. For a run shorter
    /// than ten minutes, the baseline is the usage halfway through the run, and the growth limit is
    /// not enforced.
    fn check_memory_growth(&self, side: usize) -> Finding {
        let name = SIDE_NAMES[side];
        let Some(last) = self.minutes.last() else {
            return Finding { text: format!("{name}: no memory was measured"), passed: None };
        };
        let baseline_time = WARM_UP.min(last.end / 2);
        let first = self.minutes.iter().find(|minute| minute.end >= baseline_time).unwrap_or(last);
        let [before, current] = [first, last].map(|minute| minute.sides[side].resident);
        let ratio = current as f64 / before.max(1) as f64;
        let (from, to) = (format_time(first.end), format_time(last.end));
        let text = format!(
            "{name}: RSS {:.1} MiB at {from}, {:.1} MiB at {to}: {ratio:.3} times, at most {MAX_MEMORY_GROWTH}",
            to_mib(before),
            to_mib(current)
        );
        Finding {
            text,
            passed: (last.end >= MIN_RUN_FOR_MEMORY_CHECK).then_some(ratio <= MAX_MEMORY_GROWTH),
        }
    }
}

fn format_time(elapsed: Duration) -> String {
    format!("{}:{:02}", elapsed.as_secs() / 60, elapsed.as_secs() % 60)
}

/// Formats the number of items followed by the first ten.
fn summarize(items: &[String]) -> String {
    let listed: String = items.iter().take(10).map(|item| format!("\n  {item}")).collect();
    format!("{}{listed}", items.len())
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "seed {}\n\n{TABLE_HEADER}", self.seed)?;
        self.minutes.iter().try_for_each(|minute| writeln!(f, "{minute}"))?;
        writeln!(f)?;
        for (text, count) in &self.errors {
            writeln!(f, "{count:>6} errors  {text}")?;
        }
        for line in self.findings() {
            let mark = match line.passed {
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

    const BASELINE: [IdleUsage; 2] = [IdleUsage { open_files: 20, tasks: 30 }; 2];

    fn passing_report(minutes: u64) -> Report {
        let minute = |number| MinuteStats {
            end: Duration::from_secs(60 * number),
            sides: [Sample { resident: 100 << 20, ..Sample::default() }; 2],
            ..MinuteStats::default()
        };
        Report {
            seed: 7,
            minutes: (1..=minutes).map(minute).collect(),
            baseline: BASELINE,
            final_state: Some(FinalState { idle: BASELINE, ..FinalState::default() }),
            ..Report::default()
        }
    }

    fn final_state_mut(report: &mut Report) -> &mut FinalState {
        report.final_state.as_mut().unwrap()
    }

    #[test]
    fn any_leak_or_loss_fails_the_run() {
        assert_eq!(passing_report(60).verdict(), Ok(()));
        type Mutation = fn(&mut Report);
        let cases: [(&str, Mutation); 8] = [
            ("left: file descriptors 20 before, 21 after", |r| {
                final_state_mut(r).idle[0].open_files += 1
            }),
            ("right: tasks 30 before, 31 after", |r| final_state_mut(r).idle[1].tasks += 1),
            ("imported: 1\n  web", |r| final_state_mut(r).differences.push("web".to_owned())),
            ("lost writes: 1\n  key", |r| final_state_mut(r).lost_writes.push("key".to_owned())),
            ("the run was interrupted", |r| r.final_state = None),
            ("panics: 1\n  at", |r| r.panics.push("at".to_owned())),
            ("not ACTIVE: 1", |r| r.minutes[3].sides[1].inactive_samples = 1),
            ("right: RSS 100.0 MiB at 5:00, 111.0 MiB at 60:00: 1.110 times", |r| {
                r.minutes[59].sides[1].resident = 111 << 20;
            }),
        ];
        for (text, mutate) in cases {
            let mut report = passing_report(60);
            mutate(&mut report);
            let error = report.verdict().unwrap_err();
            assert!(error.contains(text) && error.contains("seed 7"), "{text}: {error}");
            assert_eq!(report.to_string().matches("FAILED").count(), 1, "{report}");
        }
    }

    #[test]
    fn allows_lower_usage_and_growth_during_warm_up() {
        let mut report = passing_report(60);
        final_state_mut(&mut report).idle[0] = IdleUsage { open_files: 19, tasks: 29 };
        report.minutes[3].sides[0].resident = 10 << 20;
        report.minutes[59].sides[0].resident = 110 << 20;
        assert_eq!(report.verdict(), Ok(()));
    }

    #[test]
    fn memory_growth_is_only_reported_for_short_runs() {
        for (minutes, enforced) in [(9, false), (10, true)] {
            let mut report = passing_report(minutes);
            report.minutes.last_mut().unwrap().sides[0].resident *= 2;
            assert_eq!(report.verdict().is_err(), enforced, "{minutes}");
            assert!(
                report.to_string().contains("left: RSS 100.0 MiB at 5:00, 200.0 MiB"),
                "{report}"
            );
        }
    }
}
