//! Interprets and prints the result of each test, and counts the results of a run.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Write};
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use product_tests::project::SKIP_PREFIX;
use product_tests::{log, notice};

use super::process::Exit;
use super::record::Status;
use crate::step::format_duration;

/// Maximum number of characters of a panic message that the summary repeats.
const MAX_MESSAGE_LENGTH: usize = 400;
/// Maximum number of lines of a failed test's output that are printed.
const MAX_PRINTED_LINES: usize = 300;
/// A faster test that passes gets no line, except every `PROGRESS_INTERVAL`th.
const MIN_PRINTED_TIME: Duration = Duration::from_secs(3);
const PROGRESS_INTERVAL: usize = 250;

#[derive(Debug)]
pub(super) struct Outcome {
    pub(super) id: String,
    pub(super) status: Status,
    pub(super) elapsed: Duration,
    pub(super) cpu_seconds: f64,
    /// The reason for a failure or a skip, in one line.
    reason: String,
    /// Standard output and standard error, interleaved. Empty after a pass.
    output: String,
    measurements: Vec<String>,
    pub(super) log_file: PathBuf,
}

impl Outcome {
    pub(super) fn new(
        id: String,
        exit: &Exit,
        output: String,
        log_file: PathBuf,
        is_doc_test: bool,
        may_skip: bool,
    ) -> Self {
        // The harness also succeeds if no test has the name, or if a test calls `exit(0)`.
        let has_result = is_doc_test || output.contains("test result: ok. 1 passed;");
        let (status, reason) = match exit.status {
            None => (Status::Failed, "killed at its deadline".to_owned()),
            Some(status) if !status.success() => classify_first_panic(&output, may_skip)
                .unwrap_or_else(|| (Status::Failed, status.to_string())),
            Some(_) if !has_result => (Status::Failed, "it exited without a result".to_owned()),
            Some(_) => (Status::Passed, String::new()),
        };
        let measurements = notice::find_measurements(&output).map(str::to_owned).collect();
        let output = if status == Status::Passed { String::new() } else { output };
        let Exit { elapsed, cpu_seconds, .. } = *exit;
        Self { id, status, elapsed, cpu_seconds, reason, output, measurements, log_file }
    }

    pub(super) fn not_started(id: String, error: &io::Error) -> Self {
        Self {
            id,
            status: Status::Failed,
            elapsed: Duration::ZERO,
            cpu_seconds: 0.0,
            reason: format!("cannot run or record the test: {error}"),
            output: String::new(),
            measurements: Vec::new(),
            log_file: PathBuf::new(),
        }
    }

    pub(super) fn print(&self, number: usize, total: usize) {
        let is_notable =
            self.elapsed >= MIN_PRINTED_TIME || number.is_multiple_of(PROGRESS_INTERVAL);
        let verdict = match self.status {
            Status::Passed if !is_notable && self.measurements.is_empty() => return,
            Status::Passed => "ok",
            Status::Skipped => "skipped",
            Status::Failed => "FAILED",
        };
        let time = format_duration(self.elapsed);
        println!("[{number:>4}/{total}] {verdict:<7} {time:>11}  {}", self.id);
        self.measurements.iter().for_each(|line| println!("    {line}"));
        if self.status == Status::Failed {
            println!("{}", log::tail(&self.output, MAX_PRINTED_LINES));
            println!("-- {}\n-- {}\n", self.reason, self.log_file.display());
        }
    }
}

/// Returns the status and reason that the first panic with a message gives a test, so that a later
/// skip cannot hide a failure. A test that runs itself again in a namespace repeats the inner
/// output after a panic without a message.
fn classify_first_panic(output: &str, may_skip: bool) -> Option<(Status, String)> {
    output.lines().zip(output.lines().skip(1)).find_map(|(line, message)| {
        let (_, location) = line.strip_prefix("thread '")?.split_once(" panicked at ")?;
        match message.strip_prefix(SKIP_PREFIX) {
            Some(reason) if may_skip => Some((Status::Skipped, reason.to_owned())),
            _ if message.is_empty() => None,
            _ => Some((Status::Failed, format!("{location} {message:.MAX_MESSAGE_LENGTH$}"))),
        }
    })
}

#[derive(Debug, Default)]
pub(super) struct Summary {
    pub(super) passed: usize,
    /// Number of tests that did not run because they had passed with the same inputs.
    pub(super) remembered: usize,
    pub(super) failures: Vec<Outcome>,
    /// The tests that the machine cannot run, by reason.
    skipped: BTreeMap<String, BTreeSet<String>>,
    /// The tests that ran, fastest first.
    pub(super) times: BTreeSet<(Duration, String)>,
    warning: Option<String>,
}

impl Summary {
    pub(super) fn add(&mut self, outcome: Outcome) {
        self.times.insert((outcome.elapsed, outcome.id.clone()));
        match outcome.status {
            Status::Passed => self.passed += 1,
            Status::Skipped => self.add_skip(outcome.id, outcome.reason),
            Status::Failed => self.failures.push(outcome),
        }
    }

    pub(super) fn add_skip(&mut self, id: String, reason: String) {
        self.skipped.entry(reason).or_default().insert(id);
    }

    pub(super) const fn add_remembered(&mut self, count: usize) {
        self.remembered += count;
    }

    /// Sets a possible cause of failures, which is repeated with them.
    pub(super) fn add_warning(&mut self, warning: Option<String>) {
        self.warning = warning;
    }

    pub(super) fn skipped(&self) -> usize {
        self.skipped.values().map(BTreeSet::len).sum()
    }

    /// Names each skipped and each failed test with its reason. The failures come last, for CI
    /// systems that keep only the end of the output.
    pub(super) fn details(&self) -> String {
        let mut text = String::new();
        for (reason, ids) in &self.skipped {
            let _ = writeln!(text, "Skipped {}: {reason}", ids.len());
            text.extend(ids.iter().map(|id| format!("    {id}\n")));
        }
        for Outcome { id, reason, .. } in &self.failures {
            let _ = writeln!(text, "FAILED {id}: {reason}");
        }
        if let Some(warning) = self.warning.as_ref().filter(|_| !self.failures.is_empty()) {
            let _ = writeln!(text, "{warning}");
        }
        text
    }

    pub(super) fn verdict(&self, repeat_command: &str) -> Result<(), String> {
        match self.failures.len() {
            0 => Ok(()),
            count => Err(format!("{count} failed; `{repeat_command}` runs only those again.")),
        }
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (failed, skipped) = (self.failures.len(), self.skipped());
        write!(f, "{} passed, {} unchanged since they passed, ", self.passed, self.remembered)?;
        write!(f, "{failed} failed, {skipped} skipped.")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failure_in_a_namespace_is_reported_by_its_inner_panic() {
        let output = "thread 'a' (7) panicked at namespace.rs:1:1:\n\nrunning 1 test\n\
                      thread 'a' (9) panicked at a.rs:2:2:\nthe disk is full\nstack backtrace:\n";
        let failure = (Status::Failed, "a.rs:2:2: the disk is full".to_owned());
        assert_eq!(classify_first_panic(output, true), Some(failure));
    }

    #[test]
    fn skip_is_a_failure_where_forbidden_and_after_a_failure() {
        let skip = format!("thread 'a' (7) panicked at a.rs:1:1:\n{SKIP_PREFIX}no IPv6\n");
        let status = |output: &str, may_skip| classify_first_panic(output, may_skip).unwrap().0;
        assert_eq!(status(&skip, true), Status::Skipped);
        assert_eq!(status(&skip, false), Status::Failed);
        let late = format!("thread 'b' (8) panicked at b.rs:1:1:\nwrong\n{skip}");
        assert_eq!(status(&late, true), Status::Failed);
    }
}
