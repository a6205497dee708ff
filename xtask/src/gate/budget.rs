//! Divides the gate between the default run, which has a time budget, and `--full`.
//!
//! A test runs by default unless it is slow, and an essential test always does. Slowness is
//! measured, so it is recorded in a generated list and not in attributes. The list also lets a
//! fresh clone start its longest tests first.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::time::Duration;

use super::catalog::Test;
use super::summary::Summary;
use super::tier::Tier;
use crate::step::format_duration;

/// Time for the tests of the default run on two cores. Exceeding it never fails a run.
const BUDGET: Duration = Duration::from_mins(7);
/// Time above which a test is slow, while it shares its core as in any run.
const SLOW_SECONDS: f64 = 3.0;
const MAX_REPORTED_TESTS: usize = 10;

pub(super) const SLOW_LIST: &str = "xtask/src/gate/slow.tsv";
const SLOW_LIST_HEADER: &str =
    "# The slow tests, with their seconds. Written by `cargo xtask test --full --update-slow`.\n";

/// The lists of tests, by their IDs.
#[derive(Debug)]
pub(super) struct Lists<'a> {
    /// Seconds of each slow test.
    slow: BTreeMap<&'a str, u64>,
    /// Tests that run by default even if they are slow.
    essential: BTreeSet<&'a str>,
    /// The end-to-end tests of `--quick`, which are essential too.
    quick: BTreeSet<&'a str>,
}

impl<'a> Lists<'a> {
    pub(super) fn load() -> Result<Self, String> {
        let slow = include_str!("slow.tsv");
        Self::parse(slow, include_str!("essential.txt"), include_str!("quick.txt"))
    }

    pub(super) fn parse(slow: &'a str, essential: &'a str, quick: &'a str) -> Result<Self, String> {
        let parse_row = |row: &'a str| {
            let fields = row.split_once('\t');
            let parsed = fields.and_then(|(id, seconds)| Some((id, seconds.parse().ok()?)));
            parsed.ok_or_else(|| format!("{SLOW_LIST}: {row:?} must be a test, a tab and seconds"))
        };
        Ok(Self {
            slow: entries(slow).map(parse_row).collect::<Result<_, _>>()?,
            essential: entries(essential).collect(),
            quick: entries(quick).collect(),
        })
    }

    /// Returns `false` for a test of the gate that needs `--promises` or `--full`.
    pub(super) fn runs_by_default(&self, test: &Test) -> bool {
        let is_slow = test.suite.is_tool() || self.slow_seconds(test).is_some();
        !is_slow || self.essential.contains(&*test.id()) || self.is_quick(test)
    }

    pub(super) fn is_quick(&self, test: &Test) -> bool {
        self.quick.contains(&*test.id())
    }

    pub(super) fn slow_seconds(&self, test: &Test) -> Option<u64> {
        self.slow.get(&*test.id()).copied()
    }

    /// Fails if an essential test was renamed, or cannot run by default. A stale line in the slow
    /// list is harmless, because it excludes no test.
    pub(super) fn check(&self, catalog: &[Test]) -> Result<(), String> {
        let tests = catalog.iter().filter(|test| test.tier == Tier::Gate && !test.suite.is_tool());
        let ids: BTreeSet<String> = tests.map(Test::id).collect();
        for (file, list) in [("essential.txt", &self.essential), ("quick.txt", &self.quick)] {
            if let Some(line) = list.iter().find(|id| !ids.contains(**id)) {
                return Err(format!(
                    "xtask/src/gate/{file}: the default run has no test {line}; update that line"
                ));
            }
        }
        Ok(())
    }

    /// Returns the new slow list, given each test's seconds if it has passed. A listed test keeps
    /// its line until its time has halved or doubled, so that noise does not change the list.
    pub(super) fn render_slow<'t>(
        &self,
        times: impl Iterator<Item = (&'t Test, Option<f64>)>,
    ) -> String {
        let rows = times.filter_map(|(test, measured)| {
            let seconds = match (self.slow_seconds(test), measured) {
                (listed, None) => listed,
                (Some(old), Some(new)) if (0.5..2.0).contains(&(new / old as f64)) => Some(old),
                (_, Some(new)) => (new > SLOW_SECONDS).then(|| new.ceil() as u64),
            };
            Some(format!("{}\t{}\n", test.id(), seconds?))
        });
        let mut text = SLOW_LIST_HEADER.to_owned();
        text.extend(rows.collect::<BTreeSet<_>>());
        text
    }
}

fn entries(list: &str) -> impl Iterator<Item = &str> {
    list.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'))
}

/// Returns a table of the slowest tests that ran, which is empty if none did.
pub(super) fn describe_slowest(summary: &Summary) -> String {
    let mut text = String::new();
    for (elapsed, id) in summary.times.iter().rev().take(MAX_REPORTED_TESTS) {
        let _ = writeln!(text, "{:>13}  {id}", format_duration(*elapsed));
    }
    if text.is_empty() { text } else { format!("\nThe slowest tests:\n{text}") }
}

/// Compares the time of the default run's tests with the budget.
pub(super) fn describe_use(elapsed: Duration, summary: &Summary) -> String {
    let percent = elapsed.div_duration_f64(BUDGET) * 100.0;
    let mut text = format!(
        "Budget: the tests took {}, which is {percent:.0} % of the {} for two idle cores",
        format_duration(elapsed),
        format_duration(BUDGET)
    );
    let not_run = summary.remembered + summary.skipped();
    if not_run > 0 {
        let _ = write!(text, ", without {not_run} that did not run");
    }
    if elapsed > BUDGET {
        text.push_str("; see \"The budget\" in docs/internals/testing.md");
    }
    text + "."
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gate::build::Suite;

    fn test(package: &str, name: &str) -> Test {
        let suite = Suite::new(package, "lib", "suite".into()).into();
        Test { suite, name: name.to_owned(), tier: Tier::Gate }
    }

    #[test]
    fn default_run_omits_only_tools_and_slow_tests_that_are_not_essential() {
        let slow = "# Comment\r\na/lib::slow\t9\r\na/lib::essential\t9\na/lib::quick\t9\n";
        let lists = Lists::parse(slow, "a/lib::essential", "a/lib::quick").unwrap();
        for name in ["new", "slow_not", "essential", "quick"] {
            assert!(lists.runs_by_default(&test("a", name)), "{name}");
        }
        assert!(!lists.runs_by_default(&test("a", "slow")));
        assert!(!lists.runs_by_default(&test("sim", "new")));
        assert!(Lists::parse("a/lib::slow 9", "", "").is_err());
    }

    #[test]
    fn essential_test_must_be_able_to_run_by_default() {
        let recorder = Test { tier: Tier::Recorder, ..test("a", "ignored") };
        let catalog = [test("a", "one"), test("sim", "one"), recorder];
        let check = |essential, quick| Lists::parse("", essential, quick).unwrap().check(&catalog);
        assert_eq!(check("a/lib::one", "a/lib::one"), Ok(()));
        for id in ["a/lib::renamed", "a/lib::ignored", "sim/lib::one"] {
            assert!(check(id, "").unwrap_err().contains("essential.txt"), "{id}");
            assert!(check("", id).unwrap_err().contains("quick.txt"), "{id}");
        }
    }

    #[test]
    fn slow_list_follows_real_changes_and_ignores_noise() {
        let old = ["noisy", "faster", "slower", "skipped", "removed"];
        let old = old.map(|name| format!("a/lib::{name}\t20\n")).concat();
        let times = [
            ("noisy", Some(12.0)),
            ("faster", Some(1.0)),
            ("slower", Some(50.0)),
            ("skipped", None),
            ("new", Some(29.5)),
            ("fast", Some(SLOW_SECONDS)),
        ];
        let times = times.map(|(name, seconds)| (test("a", name), seconds));
        let lists = Lists::parse(&old, "", "").unwrap();
        let new = lists.render_slow(times.iter().map(|(test, seconds)| (test, *seconds)));
        let expected =
            ["a/lib::new\t30", "a/lib::noisy\t20", "a/lib::skipped\t20", "a/lib::slower\t50"];
        assert_eq!(entries(&new).collect::<Vec<_>>(), expected);
    }

    #[test]
    fn use_of_the_budget_mentions_tests_that_did_not_run() {
        let mut summary = Summary::default();
        let over = describe_use(BUDGET * 2, &summary);
        assert!(over.contains("200 %") && over.contains("; see") && !over.contains("without"));
        summary.add_remembered(3);
        assert!(describe_use(BUDGET / 2, &summary).ends_with("without 3 that did not run."));
    }
}
