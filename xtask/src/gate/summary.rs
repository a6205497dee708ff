//! Summarizes the results in the output of Rust test binaries.

use std::collections::BTreeMap;
use std::fmt;

use product_tests::notice::SKIP_PREFIX;

/// Maximum number of characters of a panic message that the summary repeats.
const MAX_MESSAGE_LENGTH: usize = 400;

#[derive(Debug, Default)]
pub(super) struct Summary<'l> {
    passed: usize,
    failed: usize,
    /// Number of tests that did not run, by reason.
    skipped: BTreeMap<&'l str, usize>,
}

impl<'l> Summary<'l> {
    pub(super) fn add(&mut self, log: &'l str) {
        let mut passed = 0;
        // The harness counts a test that skipped itself as passed.
        let mut skipped_at_run_time = 0;
        for line in log.lines() {
            if let Some((_, reason)) = line.split_once(SKIP_PREFIX) {
                *self.skipped.entry(reason).or_default() += 1;
                skipped_at_run_time += 1;
            } else if let Some((_, rest)) = line.split_once(" ... ignored") {
                *self.skipped.entry(rest.strip_prefix(", ").unwrap_or("ignored")).or_default() += 1;
            } else if line.starts_with("test result: ") && !is_nested_result(line) {
                passed += number_before(line, " passed;").unwrap_or(0);
                self.failed += number_before(line, " failed;").unwrap_or(0);
            }
        }
        self.passed += passed.saturating_sub(skipped_at_run_time);
    }
}

/// A test that runs itself again in a namespace prints the result of that filtered run on failure.
fn is_nested_result(line: &str) -> bool {
    number_before(line, " filtered out").is_some_and(|count| count > 0)
}

/// Returns the thread, location and first line of each panic, for CI systems that keep only the end
/// of the output.
pub(super) fn panic_messages(log: &str) -> impl Iterator<Item = String> {
    log.lines().zip(log.lines().skip(1)).filter_map(|(line, message)| {
        let is_panic = line.starts_with("thread '") && line.contains(" panicked at ");
        (is_panic && !message.is_empty()).then(|| format!("{line} {message:.MAX_MESSAGE_LENGTH$}"))
    })
}

fn number_before(line: &str, label: &str) -> Option<usize> {
    line.split_once(label)?.0.rsplit(' ').next()?.parse().ok()
}

impl fmt::Display for Summary<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (reason, count) in &self.skipped {
            writeln!(f, "Skipped {count}: {reason}")?;
        }
        let skipped: usize = self.skipped.values().sum();
        write!(f, "Rust: {} passed, {} failed, {skipped} skipped", self.passed, self.failed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failure_in_a_namespace_is_reported_once() {
        let log = "thread 'a' panicked at namespace.rs:1:1:\n\n\
                   test result: FAILED. 0 passed; 1 failed; 0 ignored; 2 filtered out\n\
                   thread 'a' panicked at a.rs:2:2:\nthe disk is full\nstack backtrace:\n\
                   test result: FAILED. 2 passed; 1 failed; 0 ignored; 0 filtered out\n";
        let mut summary = Summary::default();
        summary.add(log);
        assert_eq!(summary.to_string(), "Rust: 2 passed, 1 failed, 0 skipped");
        let messages: Vec<_> = panic_messages(log).collect();
        assert_eq!(messages, ["thread 'a' panicked at a.rs:2:2: the disk is full"]);
    }

    #[test]
    fn test_that_did_not_run_is_not_counted_as_passed() {
        let log = format!(
            "test a ... ok\n{SKIP_PREFIX}no IPv6\ntest b ... ok\ntest c ... ignored, needs Consul\n\
             test result: ok. 2 passed; 0 failed; 1 ignored; 0 measured\n"
        );
        let mut summary = Summary::default();
        summary.add(&log);
        summary.add("test result: FAILED. 10 passed; 3 failed; 0 ignored; 0 measured\n");
        assert_eq!(
            summary.to_string(),
            "Skipped 1: needs Consul\nSkipped 1: no IPv6\nRust: 11 passed, 3 failed, 2 skipped"
        );
    }
}
