//! Runs the tests that are due, several at a time, and records their results.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use product_tests::binary::{BINARY_ENV, FAILPOINTS_BINARY_ENV};
use product_tests::reaper::Reaper;
use product_tests::{log, project};

use super::budget::Lists;
use super::build::{self, Artifacts, Scope};
use super::catalog::{self, DOC_EXAMPLES, Test};
use super::digest::{self, DigestCache};
use super::inputs::{self, Inputs, Variables};
use super::options::Options;
use super::properties::SEED_ENV;
use super::record::{self, Record, Status};
use super::summary::{Outcome, Summary};
use super::{disk, inventory, process, selection};
use crate::step;
use crate::tidy::files::{self, SourceFile};

/// Exceeds the timeout of a poll, so that a failing poll reports its own cause. The slowest test
/// needs three minutes of CPU time, and gets a third of a core.
const TEST_TIMEOUT: Duration = Duration::from_mins(15);
const SUITE_TIMEOUT: Duration = Duration::from_mins(45);

/// Greater than one because many tests mostly wait for timers or other processes. With many more,
/// agents and proxies wait so long for a core that their own timeouts fail the tests.
const JOBS_PER_CORE: usize = 3;
const MAX_JOBS: usize = 24;

/// The conditions under which a group of tests runs.
#[derive(Debug, Clone)]
pub(super) struct Settings {
    pub(super) jobs: usize,
    pub(super) timeout: Duration,
    pub(super) variables: Variables,
    /// Set if earlier passes do not count.
    pub(super) rerun: bool,
    /// Set if a test that the machine cannot run is skipped instead of failing.
    pub(super) may_skip: bool,
}

impl Settings {
    pub(super) fn new(options: &Options) -> Self {
        Self {
            jobs: options.jobs.unwrap_or_else(|| (count_cores() * JOBS_PER_CORE).min(MAX_JOBS)),
            timeout: TEST_TIMEOUT,
            variables: Variables::new(),
            rerun: options.rerun || step::is_ci() || !options.filter.names.is_empty(),
            may_skip: !step::is_ci(),
        }
    }

    pub(super) fn set_seed(&mut self, seed: u64) {
        self.variables.insert(SEED_ENV, seed.to_string().into());
    }
}

#[derive(Debug)]
pub(super) struct Runner {
    root: PathBuf,
    /// Directory of the records and logs.
    results: PathBuf,
    /// Directory with this run's links to the binaries, which a concurrent build cannot replace.
    pub(super) run_dir: PathBuf,
    pub(super) consul: PathBuf,
    pub(super) lists: Lists<'static>,
    /// Number of the gate's tests in packages that were not built.
    pub(super) unbuilt_tests: usize,
    inputs: Inputs,
    /// Digest of each suite's binaries and of the environment, by suite name.
    builds: BTreeMap<String, String>,
    /// Removes `run_dir` and kills the running tests, however the runner ends.
    reaper: Mutex<Reaper>,
}

impl Runner {
    /// Builds the packages in `scope`, and returns a runner with the list of their tests.
    pub(super) fn build(scope: Scope) -> Result<(Self, Vec<Test>), String> {
        let root = project::root();
        let lists = Lists::load()?;
        let mut artifacts = step::run_timed("build", || build::run(&root, scope))?;
        step::run_timed("inventory", || {
            let (paths, sources) = (files::list_paths(&root)?, files::read_all(&root)?);
            let runner = Self::new(&root, &mut artifacts, &paths, &sources, lists);
            let mut runner =
                runner.map_err(|error| format!("cannot prepare the tests: {error}"))?;
            let count = artifacts.suites.len();
            let catalog = catalog::list(artifacts.suites, &sources)?;
            inventory::check(&sources, &catalog, scope)?;
            runner.unbuilt_tests = inventory::count_unbuilt(&sources, scope);
            runner.lists.check(&catalog)?;
            println!("{} tests in {count} binaries", catalog.len());
            Ok((runner, catalog))
        })
    }

    /// Replaces the paths of the test binaries in `artifacts` with links in the run's directory.
    fn new(
        root: &Path,
        artifacts: &mut Artifacts,
        paths: &[String],
        sources: &[SourceFile],
        lists: Lists<'static>,
    ) -> io::Result<Self> {
        let results = root.join("target/test-results");
        let run_dir = artifacts.consul.with_file_name(format!("test-run-{}", std::process::id()));
        let _ = std::fs::remove_dir_all(&run_dir);
        for dir in [&results, &run_dir.join("bin"), &run_dir.join("empty")] {
            std::fs::create_dir_all(dir)?;
        }
        let reaper = Mutex::new(Reaper::start(Some(&run_dir))?);
        let consul = run_dir.join("bin/consul");
        link(&artifacts.consul, &consul)?;

        let inputs = Inputs::read(root, paths, DigestCache::load(results.join("digests.json")));
        let environment = inputs::digest_environment(std::env::vars_os(), sources);
        for suite in &mut artifacts.suites {
            let executable = run_dir.join(suite.name.replace('/', "-"));
            link(&suite.executable, &executable)?;
            suite.executable = executable;
        }
        // Fill the cache on all cores. An error recurs below.
        for_each_parallel(&artifacts.suites, count_cores(), |suite| {
            drop(inputs.cache.of_program(&suite.executable));
        });
        let mut builds = BTreeMap::new();
        for suite in &artifacts.suites {
            let regressions = format!("{}/proptest-regressions", suite.package);
            let mut parts =
                vec![environment.clone(), inputs.digest(&regressions, &Variables::new())];
            parts.push(inputs.cache.of_program(&suite.executable)?);
            for program in &suite.programs {
                let is_consul = *program == artifacts.consul;
                let cache = &inputs.cache;
                parts.push(if is_consul {
                    cache.of_consul(&consul)
                } else {
                    cache.of_program(program)
                }?);
            }
            builds.insert(suite.name.clone(), digest::of_parts(parts));
        }
        // Saved now too, so that an interrupted or concurrent run does not hash them again.
        inputs.cache.save()?;
        Ok(Self {
            root: root.to_owned(),
            results,
            run_dir,
            consul,
            lists,
            unbuilt_tests: 0,
            inputs,
            builds,
            reaper,
        })
    }

    pub(super) fn last_record(&self, test: &Test) -> Option<Record> {
        Record::read(&record::file_path(&self.results, &test.id(), "json"))
    }

    /// Returns `false` if the test has passed with the same binaries, inputs and environment.
    pub(super) fn is_due(&self, test: &Test, settings: &Settings) -> bool {
        let variables = self.variables(settings);
        let is_current = |record: Record| {
            let mut inputs = record.inputs.iter();
            record.status == Status::Passed
                && record.build == self.build_digest(test, settings)
                && inputs.all(|(input, digest)| self.inputs.digest(input, &variables) == *digest)
        };
        settings.rerun || !self.last_record(test).is_some_and(is_current)
    }

    /// Includes a seed that the runner chose, because a pass holds only for its own seed.
    fn build_digest(&self, test: &Test, settings: &Settings) -> String {
        let mut build = self.builds.get(&test.suite.name).cloned().unwrap_or_default();
        build.extend(settings.variables.get(SEED_ENV).map(|seed| format!(" {}", seed.display())));
        build
    }

    /// Returns `true` if a file of the repository has changed since the test last read it.
    pub(super) fn has_changed_files(&self, record: &Record) -> bool {
        let mut files = record.inputs.iter().filter(|(input, _)| !input.starts_with('$'));
        files.any(|(path, digest)| self.inputs.digest(path, &Variables::new()) != *digest)
    }

    /// Runs the tests that are due. A failure is printed at once, and does not stop the others.
    pub(super) fn run(
        &self,
        mut tests: Vec<&Test>,
        settings: &Settings,
        summary: &mut Summary,
    ) -> Result<(), String> {
        let remembered = tests.extract_if(.., |test| !self.is_due(test, settings)).count();
        summary.add_remembered(remembered);
        println!("{} to run, {remembered} unchanged since they passed", tests.len());
        tests.sort_by_cached_key(|test| selection::start_order(test, self));
        let low_space = disk::low_space_warning(&std::env::temp_dir(), disk::REQUIRED_MIB);
        summary.add_warning(low_space.inspect(|warning| println!("{warning}")));

        let finished = Mutex::new(Vec::new());
        for_each_parallel(&tests, settings.jobs, |test| {
            let outcome = self
                .run_test(test, settings)
                .unwrap_or_else(|error| Outcome::not_started(test.id(), &error));
            let mut finished = finished.lock().unwrap_or_else(PoisonError::into_inner);
            outcome.print(finished.len() + 1, tests.len());
            finished.push(outcome);
        });
        let outcomes = finished.into_inner().unwrap_or_else(PoisonError::into_inner);
        let saved = self.write_times(&outcomes).and_then(|()| self.inputs.cache.save());
        outcomes.into_iter().for_each(|outcome| summary.add(outcome));
        saved.map_err(|error| format!("{}: {error}", self.results.display()))
    }

    fn run_test(&self, test: &Test, settings: &Settings) -> io::Result<Outcome> {
        let id = test.id();
        // A release runs a property test with two seeds, and each failure needs its log.
        let log = if settings.variables.contains_key(SEED_ENV) { "seeded.log" } else { "log" };
        let [record_file, log_file] =
            ["json", log].map(|extension| record::file_path(&self.results, &id, extension));
        std::fs::create_dir_all(record_file.parent().unwrap_or(&self.results))?;
        // An interrupted test must not keep an earlier pass.
        let mut record = Record::started(self.build_digest(test, settings));
        record.write(&record_file)?;
        let input_list = self.run_dir.join(digest::of_parts([&id]));
        let is_doc_test = test.name == DOC_EXAMPLES;
        let sources = format!("{}/src\n", test.suite.package);
        std::fs::write(&input_list, if is_doc_test { &sources } else { "" })?;

        let variables = self.variables(settings);
        let mut command = self.command(test);
        command.envs(&variables).env(project::INPUTS_ENV, &input_list);
        let timeout = if test.is_whole_suite() { SUITE_TIMEOUT } else { settings.timeout };
        let exit = process::run(&mut command, &log_file, timeout, &self.reaper)?;
        let outcome =
            Outcome::new(id, &exit, log::read(&log_file), log_file, is_doc_test, settings.may_skip);

        let reported = std::fs::read_to_string(&input_list)?;
        let reported: BTreeSet<&str> = reported.lines().collect();
        let digest = |input: &str| {
            // No digest is empty, so the test will run again.
            if self.inputs.was_edited(input) {
                String::new()
            } else {
                self.inputs.digest(input, &variables)
            }
        };
        record.status = outcome.status;
        record.seconds = exit.elapsed.as_secs_f64();
        record.cpu_seconds = exit.cpu_seconds;
        record.inputs =
            reported.into_iter().map(|input| (input.to_owned(), digest(input))).collect();
        record.write(&record_file)?;
        if outcome.status == Status::Passed && !test.is_end_to_end() {
            std::fs::remove_file(&outcome.log_file)?;
        }
        Ok(outcome)
    }

    fn command(&self, test: &Test) -> Command {
        let package = self.root.join(&test.suite.package);
        if test.name == DOC_EXAMPLES {
            let mut cargo = step::cargo_command(&["test", "--doc", "--manifest-path"]);
            cargo.arg(package.join("Cargo.toml"));
            return cargo;
        }
        let mut command = Command::new(&test.suite.executable);
        command.args(["--exact", &test.name, "--include-ignored", "--nocapture", "--color=never"]);
        // In an empty directory, a test cannot read a file without reporting it.
        command.current_dir(self.run_dir.join("empty")).env("CARGO_MANIFEST_DIR", package);
        // A fixed seed gives a commit the same inputs on every machine.
        if std::env::var_os(SEED_ENV).is_none() {
            command.env(SEED_ENV, "1");
        }
        command
    }

    /// Adds the binaries under test: those of the caller's variables, or else the one just built.
    fn variables(&self, settings: &Settings) -> Variables {
        let mut variables = settings.variables.clone();
        for name in [BINARY_ENV, FAILPOINTS_BINARY_ENV] {
            let chosen = std::env::var_os(name).and_then(|path| std::path::absolute(path).ok());
            variables.entry(name).or_insert_with(|| chosen.as_ref().unwrap_or(&self.consul).into());
        }
        variables
    }

    /// Writes the times of the tests that have just run, slowest first.
    fn write_times(&self, outcomes: &[Outcome]) -> io::Result<()> {
        let mut outcomes: Vec<_> = outcomes.iter().collect();
        outcomes.sort_by_key(|outcome| std::cmp::Reverse(outcome.elapsed));
        let mut table = "seconds\tcpu_seconds\ttest\n".to_owned();
        for Outcome { elapsed, cpu_seconds, id, .. } in outcomes {
            let _ = writeln!(table, "{:.2}\t{cpu_seconds:.2}\t{id}", elapsed.as_secs_f64());
        }
        std::fs::write(self.results.join("times.tsv"), table)
    }
}

fn count_cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// Calls `work` on `threads` threads, which take the items in order.
fn for_each_parallel<T: Sync>(items: &[T], threads: usize, work: impl Fn(&T) + Sync) {
    let next = AtomicUsize::new(0);
    let take_items = || {
        while let Some(item) = items.get(next.fetch_add(1, Ordering::Relaxed)) {
            work(item);
        }
    };
    std::thread::scope(|scope| (0..threads).for_each(|_| drop(scope.spawn(take_items))));
}

/// A hard link keeps the contents when the linker replaces the original.
fn link(original: &Path, link: &Path) -> io::Result<()> {
    std::fs::hard_link(original, link).or_else(|_| std::fs::copy(original, link).map(drop))
}
