//! Selection, order and thread counts of the test jobs.

use std::path::Path;
use std::process::Command;

use product_tests::{binary, notice};

use super::build::{Artifacts, Suite};
use super::pool::Job;
use crate::{demo, step};

/// The set of jobs to run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Selection {
    /// The test binaries that are not in [`SLOW_SUITES`].
    Quick,
    /// All test binaries, and the browser and client tests, except those whose tools are not
    /// installed.
    Full { browser: bool, envoy: bool, clients: bool },
}

/// The test binary that needs Envoy.
const MESH_SUITE: &str = "tests mesh";

/// Test binaries that `--quick` skips, slowest first. A full run starts these binaries first, so
/// that only short jobs remain at the end.
const SLOW_SUITES: &[&str] = &[
    "tests hostile",
    "tests it",
    MESH_SUITE,
    "tests migration",
    "tests setup",
    "sim lib",
    "bench smoke",
    "fuzz replay",
    "peering pair",
    "tests golden",
    "fuzz growth",
];

/// Number of test threads per core. Greater than one because many tests mostly wait for timers or
/// other processes.
const THREADS_PER_CORE: usize = 2;

/// Fixed unless the caller sets it, so that a commit gets the same inputs on every machine.
const PROPTEST_SEED_ENV: &str = "PROPTEST_RNG_SEED";

fn core_count() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// Returns the maximum number of concurrent jobs. With more jobs than cores, agents and proxies
/// wait so long for a core that their own timeouts fail the tests.
pub(super) fn concurrency() -> usize {
    core_count().clamp(2, 6)
}

/// Returns the jobs in the order in which to start them, and the names of the skipped jobs.
pub(super) fn plan(
    root: &Path,
    artifacts: &Artifacts,
    selection: Selection,
) -> Result<(Vec<Job>, Vec<String>), String> {
    let (full, browser, envoy, clients) = match selection {
        Selection::Quick => (false, false, false, false),
        Selection::Full { browser, envoy, clients } => (true, browser, envoy, clients),
    };
    let mut suites: Vec<Job> =
        artifacts.suites.iter().map(|suite| suite_job(root, suite)).collect();
    let rank = |job: &Job| SLOW_SUITES.iter().position(|slow| *slow == job.name);
    suites.sort_by_key(|job| rank(job).unwrap_or(SLOW_SUITES.len()));
    let fast = suites.split_off(suites.partition_point(|job| rank(job).is_some()));

    let xtask = demo::current_program()?;
    let subcommand = |name: &str| {
        let mut command = Command::new(&xtask);
        command.arg(name);
        Job { name: name.to_owned(), command }
    };
    let doc_tests = step::cargo_command(&["test", "--workspace", "--doc", "--quiet"]);
    let select = |job: Job| {
        let is_selected = if job.name == MESH_SUITE { envoy } else { full };
        (job, is_selected)
    };
    let mut candidates: Vec<_> = suites.into_iter().map(select).collect();
    // The browser tests run one at a time, so a late start would leave the other cores idle.
    let mesh = candidates.iter().position(|(job, _)| job.name == MESH_SUITE);
    candidates.insert(mesh.map_or(0, |index| index + 1), (subcommand("browser"), browser));
    let candidates = candidates.into_iter().chain([
        (subcommand("clients"), clients),
        (Job { name: "doc tests".to_owned(), command: doc_tests }, full),
    ]);

    let consul = binary::stash_binary(&artifacts.consul, "gate")?;
    let (mut jobs, mut skipped) = (Vec::new(), Vec::new());
    for (mut job, is_selected) in candidates.chain(fast.into_iter().map(|job| (job, true))) {
        for variable in [binary::BINARY_ENV, binary::FAILPOINTS_BINARY_ENV] {
            if std::env::var_os(variable).is_none() {
                job.command.env(variable, &consul);
            }
        }
        if is_selected { jobs.push(job) } else { skipped.push(job.name) }
    }
    Ok((jobs, skipped))
}

/// Builds the job that runs a test binary with the directory and environment that cargo would give
/// it.
fn suite_job(root: &Path, Suite { package, target, executable }: &Suite) -> Job {
    let folder = root.join(package);
    let mut command = Command::new(executable);
    command.arg(format!("--test-threads={}", core_count() * THREADS_PER_CORE));
    command.current_dir(&folder).env("CARGO_MANIFEST_DIR", &folder);
    command.env(notice::COUNTS_SKIPS_ENV, "1");
    if std::env::var_os(PROPTEST_SEED_ENV).is_none() {
        command.env(PROPTEST_SEED_ENV, "1");
    }
    let package = package.rsplit('/').next().unwrap_or(package);
    Job { name: format!("{package} {target}"), command }
}
