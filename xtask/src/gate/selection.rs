//! Chooses the tests of a run, and their order.

use std::cmp::Reverse;
use std::path::Path;

use super::catalog::Test;
use super::record::{Record, Status};
use super::runner::Runner;
use super::tier::Tier;

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Filter {
    /// Parts of test names. If there are any, a test must contain one of them.
    pub(super) names: Vec<String>,
    pub(super) only_failed: bool,
}

impl Filter {
    pub(super) const fn is_set(&self) -> bool {
        self.only_failed || !self.names.is_empty()
    }

    /// Fails if a name or `--failed` selects no test, because running nothing is no success.
    pub(super) fn require_matches(&self, tests: &[&Test], catalog: &[Test]) -> Result<(), String> {
        for name in &self.names {
            if tests.iter().any(|test| test.id().contains(name)) {
                continue;
            }
            let elsewhere = catalog.iter().find(|test| test.id().contains(name));
            return Err(match elsewhere.map(|test| test.tier) {
                None => format!("no test has {name:?} in its name"),
                Some(_) if self.only_failed => format!("no test with {name:?} has failed here"),
                Some(Tier::Gate) => format!("{name:?} belongs to the gate; omit --release"),
                Some(Tier::Release(part)) => {
                    format!("{name:?} belongs to a release; use --release --debug --part={part}")
                }
                Some(Tier::Recorder) => format!("{name:?} writes files; run it with cargo test"),
            });
        }
        if self.only_failed && tests.is_empty() {
            return Err("none of this command's tests has failed; run it without --failed".into());
        }
        Ok(())
    }
}

pub(super) fn select<'c>(
    catalog: &'c [Test],
    tier: Tier,
    filter: &Filter,
    runner: &Runner,
) -> Vec<&'c Test> {
    let is_named = |test: &Test| filter.names.iter().any(|name| test.id().contains(name));
    let has_failed =
        |test| runner.last_record(test).is_some_and(|last| last.status == Status::Failed);
    let tests = catalog.iter().filter(|test| test.tier == tier);
    let tests = tests.filter(|test| filter.names.is_empty() || is_named(test));
    tests.filter(|test| !filter.only_failed || has_failed(test)).collect()
}

/// Keeps the crates' tests that are not slow, and those other tests that are listed, that have
/// failed, whose pages or data have changed since they last ran, or whose source is among `edited`.
pub(super) fn narrow_to_quick<'c>(
    mut tests: Vec<&'c Test>,
    edited: &[String],
    runner: &Runner,
) -> Vec<&'c Test> {
    tests.retain(|test| {
        let is_affected =
            |last: Record| last.status == Status::Failed || runner.has_changed_files(&last);
        let is_fast = runner.lists.slow_seconds(test).is_none();
        (!test.is_end_to_end() && (is_fast || runner.lists.runs_by_default(test)))
            || runner.lists.is_quick(test)
            || edited.iter().any(|path| is_defined_in(test, path))
            || runner.last_record(test).is_some_and(is_affected)
    });
    tests
}

/// Returns `true` if `path` is the file of a module that contains the end-to-end test, or is in the
/// package of any other test.
fn is_defined_in(test: &Test, path: &str) -> bool {
    if !test.is_end_to_end() {
        return Path::new(path).starts_with(&test.suite.package);
    }
    let module = path.strip_prefix("tests/tests/").and_then(|rest| rest.strip_suffix(".rs"));
    module.is_some_and(|module| {
        test.id().starts_with(&format!("tests/{}::", module.replace('/', "::")))
    })
}

/// Returns the sort key of a test. Tests that have failed come first, and the crates' tests precede
/// the end-to-end tests, so that a failure shows early. The long ones lead, so that the run does
/// not end with one busy core.
pub(super) fn start_order(test: &Test, runner: &Runner) -> impl Ord + use<> {
    let last = runner.last_record(test);
    let has_failed = last.as_ref().is_some_and(|last| last.status == Status::Failed);
    let seconds = runner.lists.slow_seconds(test);
    (!has_failed, !test.is_whole_suite(), test.is_end_to_end(), Reverse(seconds))
}
