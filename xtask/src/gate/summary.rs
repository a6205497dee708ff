//! Interprets and prints the result of each test, and counts the results of a run.

use std::collections::BTreeMap;
use std::fmt::{self, Write};
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use product_tests::log;
use product_tests::notice::SKIP_PREFIX;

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
    pub(super) log_file: PathBuf,
}

impl Outcome {
    pub(super) fn new(
        id: String,
        exit: &Exit,
        output: String,
        log_file: PathBuf,
        is_doc_test: bool,
    ) -> Self {
        let skip_reason = output.lines().find_map(|line| Some(line.split_once(SKIP_PREFIX)?.1));
        // The harness also succeeds if no test has the name, or if a test calls `exit(0)`.
        let has_result = is_doc_test || output.contains("test result: ok. 1 passed;");
        let (status, reason) = match (exit.status, skip_reason) {
            (None, _) => (Status::Failed, "killed at its deadline".to_owned()),
            (Some(status), _) if !status.success() => {
                (Status::Failed, first_panic(&output).unwrap_or_else(|| status.to_string()))
            }
            _ if !has_result => (Status::Failed, "it exited without a result".to_owned()),
            (_, Some(reason)) => (Status::Skipped, reason.to_owned()),
            (_, None) => (Status::Passed, String::new()),
        };
        let output = if status == Status::Passed { String::new() } else { output };
        let Exit { elapsed, cpu_seconds, .. } = *exit;
        Self { id, status, elapsed, cpu_seconds, reason, output, log_file }
    }

    pub(super) fn not_started(id: String, error: &io::Error) -> Self {
        Self {
            id,
            status: Status::Failed,
            elapsed: Duration::ZERO,
            cpu_seconds: 0.0,
            reason: format!("cannot run or record the test: {error}"),
            output: String::new(),
            log_file: PathBuf::new(),
        }
    }

    pub(super) fn print(&self, number: usize, total: usize) {
        let is_notable =
            self.elapsed >= MIN_PRINTED_TIME || number.is_multiple_of(PROGRESS_INTERVAL);
        let verdict = match self.status {
            Status::Passed if !is_notable => return,
            Status::Passed => "ok",
            Status::Skipped => "skipped",
            Status::Failed => "FAILED",
        };
        let time = format_duration(self.elapsed);
        println!("[{number:>4}/{total}] {verdict:<7} {time:>11}  {}", self.id);
        if self.status == Status::Failed {
            println!("{}", log::tail(&self.output, MAX_PRINTED_LINES));
            println!("-- {}\n-- {}\n", self.reason, self.log_file.display());
        }
    }
}

/// Returns the location and first line of the first panic that has a message. A test that runs
/// itself again in a namespace repeats the inner output after a panic without one.
fn first_panic(output: &str) -> Option<String> {
    output.lines().zip(output.lines().skip(1)).find_map(|(line, message)| {
        let (_, location) = line.strip_prefix("thread '")?.split_once(" panicked at ")?;
        (!message.is_empty()).then(|| format!("{location} {message:.MAX_MESSAGE_LENGTH$}"))
    })
}

#[derive(Debug, Default)]
pub(super) struct Summary {
    pub(super) passed: usize,
    /// Number of tests that did not run because they had passed with the same inputs.
    pub(super) remembered: usize,
    pub(super) failures: Vec<Outcome>,
    /// Number of tests that the machine cannot run, by reason.
    skipped: BTreeMap<String, usize>,
    warning: Option<String>,
}

impl Summary {
    pub(super) fn add(&mut self, outcome: Outcome) {
        match outcome.status {
            Status::Passed => self.passed += 1,
            Status::Skipped => self.add_skip(&outcome.reason),
            Status::Failed => self.failures.push(outcome),
        }
    }

    pub(super) fn add_skip(&mut self, reason: &str) {
        *self.skipped.entry(reason.to_owned()).or_default() += 1;
    }

    pub(super) const fn add_remembered(&mut self, count: usize) {
        self.remembered += count;
    }

    /// Sets a possible cause of failures, which is repeated with them.
    pub(super) fn add_warning(&mut self, warning: Option<String>) {
        self.warning = warning;
    }

    pub(super) fn skipped(&self) -> usize {
        self.skipped.values().sum()
    }

    /// Returns a line for each failure and each reason for a skip, for CI systems that keep only
    /// the end of the output.
    pub(super) fn details(&self) -> String {
        let mut text = String::new();
        for Outcome { id, reason, .. } in &self.failures {
            let _ = writeln!(text, "FAILED {id}: {reason}");
        }
        for (reason, count) in &self.skipped {
            let _ = writeln!(text, "Skipped {count}: {reason}");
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
        assert_eq!(first_panic(output).unwrap(), "a.rs:2:2: the disk is full");
    }
}
