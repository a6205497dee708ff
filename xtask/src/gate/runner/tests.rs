//! Runs a shell script in place of a test binary, in a scratch repository.

use std::os::unix::fs::PermissionsExt;

use product_tests::scratch::Scratch;

use super::*;
use crate::gate::build::Suite;
use crate::gate::selection::Filter;
use crate::gate::tier::Tier;

/// Imitates the test harness. Each test's name says what it does.
const SUITE: &str = r#"#!/bin/sh
case "$*" in
*--list*--ignored*) echo 'long: test'; exit ;;
--list*) for name in plain reads_docs uses_consul long $(cat "${0%/*}/../more"); do echo "$name: test"; done; exit ;;
--color*) echo 'test long ... ignored, release: seeds'; exit ;;
esac
case $2 in
reads_docs) echo docs >> "$PRODUCT_TESTS_INPUTS" ;;
uses_consul) echo '$CONSUL_BINARY' >> "$PRODUCT_TESTS_INPUTS" ;;
fails) echo cause; exit 101 ;;
hangs) tail -f /dev/null ;;
exits_early) exit 0 ;;
skips) echo "thread 'skips' panicked at a.rs:1:1:"; echo 'test skipped: no IPv6'; exit 101 ;;
esac
echo 'test result: ok. 1 passed; 0 failed'
"#;

fn settings(runner: &Runner) -> Settings {
    let variables = Variables::from([(BINARY_ENV, runner.consul.clone().into())]);
    Settings { jobs: 2, timeout: TEST_TIMEOUT, variables, rerun: false, may_skip: true }
}

struct Repository(Scratch);

impl Repository {
    fn new(more_tests: &str) -> Self {
        let repository = Self(Scratch::new("runner").unwrap());
        std::fs::create_dir(repository.0.path("docs")).unwrap();
        for (name, text) in [("suite", SUITE), ("consul", "1"), ("more", more_tests)] {
            repository.write(name, text);
        }
        repository.write("docs/page.md", "1");
        repository.write("docs.md", "1");
        repository
    }

    /// Replaces a file as a linker does. A child process writes it, because a descriptor that
    /// another thread's child inherits would make the script busy.
    fn write(&self, name: &str, text: &str) {
        let path = self.0.path(name);
        let _ = std::fs::remove_file(&path);
        let mut shell = Command::new("sh");
        step::execute(shell.args(["-c", r#"printf %s "$1" > "$0""#]).arg(&path).arg(text)).unwrap();
        std::fs::set_permissions(path, PermissionsExt::from_mode(0o755)).unwrap();
    }

    fn open(&self) -> (Runner, Vec<Test>) {
        let suite = Suite::new("tests", "it", self.0.path("suite"));
        let mut artifacts = Artifacts { consul: self.0.path("consul"), suites: vec![suite] };
        let paths = ["docs.md", "docs/page.md", "docs/new.md"].map(str::to_owned);
        let lists = Lists::parse("", "", "").unwrap();
        let runner = Runner::new(self.0.dir(), &mut artifacts, &paths, &[], lists).unwrap();
        (runner, catalog::list(artifacts.suites, &[]).unwrap())
    }

    /// Returns the names of the tests that were due, and the summary.
    fn run(&self, change: impl FnOnce(&mut Settings)) -> (Vec<String>, Summary) {
        let (runner, catalog) = self.open();
        let mut settings = settings(&runner);
        change(&mut settings);
        let tests = selection::select(&catalog, Tier::Gate, &Filter::default(), &runner);
        let due = tests.iter().filter(|test| runner.is_due(test, &settings));
        let due = due.map(|test| test.name.clone()).collect();
        let mut summary = Summary::default();
        runner.run(tests, &settings, &mut summary).unwrap();
        (due, summary)
    }

    fn due(&self) -> Vec<String> {
        self.run(|_| {}).0
    }
}

#[test]
fn a_pass_lasts_until_something_that_the_test_uses_changes() {
    const ALL: [&str; 3] = ["plain", "reads_docs", "uses_consul"];
    let repository = Repository::new("");
    assert_eq!(repository.due(), ALL);
    let (due, summary) = repository.run(|_| {});
    assert_eq!((due.len(), summary.passed, summary.remembered), (0, 0, 3));

    let changed_suite = format!("{SUITE}\n");
    for (file, text, expected) in [
        ("suite", SUITE, &[][..]),
        ("docs.md", "22", &[]),
        ("docs/page.md", "22", &["reads_docs"]),
        ("docs/new.md", "", &["reads_docs"]),
        ("consul", "22", &["uses_consul"]),
        ("suite", &changed_suite, &ALL),
    ] {
        repository.write(file, text);
        assert_eq!(repository.due(), expected, "{file}");
    }
    assert_eq!(repository.run(|settings| settings.rerun = true).1.passed, 3);
}

#[test]
fn only_a_real_pass_is_remembered() {
    let repository = Repository::new("fails exits_early skips");
    let (_, summary) = repository.run(|_| {});
    assert_eq!(
        summary.to_string(),
        "3 passed, 0 unchanged since they passed, 2 failed, 1 skipped."
    );
    for line in [
        "fails: exit status: 101",
        "exits_early: it exited without",
        "Skipped 1: no IPv6\n    tests/it::skips\n",
    ] {
        assert!(summary.details().contains(line), "{}", summary.details());
    }
    assert_eq!(repository.due(), ["fails", "exits_early", "skips"]);

    let (runner, catalog) = repository.open();
    let only_failed = Filter { only_failed: true, ..Filter::default() };
    let failed = selection::select(&catalog, Tier::Gate, &only_failed, &runner);
    assert_eq!(failed.iter().map(|test| &test.name).collect::<Vec<_>>(), ["fails", "exits_early"]);
}

#[test]
fn a_pass_does_not_count_if_its_file_was_edited_and_restored_during_the_run() {
    let repository = Repository::new("");
    {
        let (runner, catalog) = repository.open();
        let page = std::fs::File::open(repository.0.path("docs/page.md")).unwrap();
        page.set_modified(std::time::UNIX_EPOCH).unwrap();
        let tests = selection::select(&catalog, Tier::Gate, &Filter::default(), &runner);
        runner.run(tests, &settings(&runner), &mut Summary::default()).unwrap();
    }
    assert_eq!(repository.due(), ["reads_docs"]);
}

#[test]
fn a_test_is_killed_at_its_deadline() {
    let repository = Repository::new("hangs");
    let (_, summary) = repository.run(|settings| settings.timeout = Duration::from_millis(100));
    assert!(summary.details().contains("FAILED tests/it::hangs: killed at its deadline"));
}

#[test]
fn quick_adds_the_end_to_end_tests_that_failed_or_whose_files_changed() {
    let repository = Repository::new("fails edited::a edited_not::b");
    repository.due();
    repository.write("docs/page.md", "22");
    repository.write("consul", "22");
    let (runner, catalog) = repository.open();
    let tests = selection::select(&catalog, Tier::Gate, &Filter::default(), &runner);
    let quick =
        selection::narrow_to_quick(tests, &["tests/tests/it/edited.rs".to_owned()], &runner);
    assert_eq!(
        quick.iter().map(|test| &test.name).collect::<Vec<_>>(),
        ["reads_docs", "fails", "edited::a"]
    );
}

#[test]
fn a_name_that_selects_nothing_is_an_error() {
    let repository = Repository::new("");
    let (runner, catalog) = repository.open();
    for (name, advice) in [("plian", "no test has"), ("long", "--part=seeds")] {
        let filter =
            Filter { names: vec!["plain".to_owned(), name.to_owned()], only_failed: false };
        let tests = selection::select(&catalog, Tier::Gate, &filter, &runner);
        assert!(filter.require_matches(&tests, &catalog).unwrap_err().contains(advice), "{name}");
    }
}

#[test]
fn pass_holds_only_for_its_seed() {
    let repository = Repository::new("");
    let (all, _) = repository.run(|_| {});
    assert!(!all.is_empty());
    assert_eq!(repository.run(|settings| settings.set_seed(2)).0, all);
    assert!(repository.run(|settings| settings.set_seed(2)).0.is_empty());
    assert_eq!(repository.run(|settings| settings.set_seed(3)).0, all);
    assert_eq!(repository.run(|_| {}).0, all);
}
