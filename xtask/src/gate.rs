//! The CI checks and related commands. `test` runs everything that CI runs, `verify` only checks
//! the sources, and `fix` applies automatic fixes to the sources.

mod build;
mod disk;
mod ecosystem;
mod inventory;
mod jobs;
mod passed;
mod pool;
mod summary;
mod upgrade;

use std::process::Command;
use std::time::Instant;

use product_tests::project::root;
use product_tests::{binary, browser, clients, curl, dig, mesh, namespace, openssl, promtool};

use crate::{arguments, step, tidy};
use jobs::Selection;
use pool::Outcome;
use summary::Summary;

const USAGE: &str = "cargo xtask test [--quick | --upgrade | --ecosystem]";

const CLIPPY_ARGS: [&str; 6] = ["clippy", "--workspace", "--all-targets", "--", "-D", "warnings"];

/// Builds the workspace as the CI checks do, and returns the command of an end-to-end test binary.
pub(crate) fn build_end_to_end(target: &str) -> Result<Command, String> {
    let artifacts = step::run_timed("build", || build::run(&root()))?;
    let consul = binary::path_from_env(binary::BINARY_ENV)
        .unwrap_or_else(|| binary::stash_binary(&artifacts.consul, target))?;
    let mut command = artifacts.end_to_end_command(target)?;
    command.env(binary::BINARY_ENV, consul);
    Ok(command)
}

/// Runs the CI checks, cheapest first, to fail fast.
pub(crate) fn test(args: &[String]) -> Result<(), String> {
    let quick =
        match arguments::parse(args, &["--quick", "--upgrade", "--ecosystem"], USAGE)?.as_slice() {
            [] => false,
            [("--quick", None)] => true,
            [("--upgrade", None)] => return upgrade::run(),
            [("--ecosystem", None)] => return ecosystem::run(),
            [(name, _), ..] => return Err(arguments::unexpected_argument_error(name, USAGE)),
        };
    let start = Instant::now();
    curl::require()?;
    openssl::require()?;
    let selection = if quick {
        check_style()?;
        Selection::Quick
    } else {
        let selection = step::run_timed("tools", prepare_tools)?;
        check_sources()?;
        selection
    };
    let root = root();
    let artifacts = step::run_timed("build", || build::run(&root))?;
    step::run_timed("inventory", || {
        let tests = inventory::check(&root, &artifacts.suites)?;
        println!("{tests} tests in {} binaries", artifacts.suites.len());
        Ok(())
    })?;
    let (mut jobs, mut skipped_jobs) = jobs::plan(&root, &artifacts, selection)?;
    let logs = root.join("target/test-logs");
    if quick {
        let unchanged = jobs.extract_if(.., |job| job.pass_record(&logs).is_current()).count();
        skipped_jobs.extend(["clippy".to_owned(), "linters".to_owned()]);
        skipped_jobs.push(format!("{unchanged} binaries that passed before and have not changed"));
    }
    let low_space = disk::low_space_warning(&std::env::temp_dir(), disk::REQUIRED_MIB);
    let warn_of_low_space = || low_space.iter().for_each(|warning| println!("{warning}"));
    warn_of_low_space();
    step::run_timed("tests", || report_outcomes(&pool::run(jobs, jobs::concurrency(), &logs)))
        .inspect_err(|_| warn_of_low_space())?;
    println!("\nAll steps passed in {}.", step::format_duration(start.elapsed()));
    if !skipped_jobs.is_empty() {
        println!("Not run: {}.", skipped_jobs.join(", "));
    }
    Ok(())
}

/// Installs the non-Rust tools that the tests need.
fn prepare_tools() -> Result<Selection, String> {
    check_tool_available(dig::prepare())?;
    let browser = check_tool_available(browser::prepare())?;
    check_tool_available(namespace::prepare())?;
    let envoy = check_tool_available(mesh::envoy::prepare())?;
    Ok(Selection::Full { browser, envoy, clients: check_tool_available(clients::prepare())? })
}

/// Returns `true` if a tool was prepared. A missing tool is an error in CI, and a printed notice
/// elsewhere.
fn check_tool_available<T>(prepared: Result<T, String>) -> Result<bool, String> {
    match prepared {
        Ok(_) => Ok(true),
        Err(missing) if std::env::var_os("CI").is_some_and(|value| value == "true") => Err(missing),
        Err(missing) => {
            println!("{missing}\nSkipping the tests that need it.");
            Ok(false)
        }
    }
}

/// Prints the log of each failed job, and the numbers of passed, failed and skipped tests.
/// Fails if any job failed.
fn report_outcomes(outcomes: &[Outcome]) -> Result<(), String> {
    let mut failed = Vec::new();
    for Outcome { name, log, .. } in outcomes.iter().filter(|outcome| !outcome.passed) {
        step::print_heading(&format!("output of {name}"));
        log.lines().filter(|line| !line.ends_with(" ... ok")).for_each(|line| println!("{line}"));
        failed.push(name.as_str());
    }
    for Outcome { name, log, .. } in outcomes.iter().filter(|outcome| !outcome.passed) {
        summary::panic_messages(log).for_each(|message| println!("{name}: {message}"));
    }
    let mut summary = Summary::default();
    outcomes.iter().for_each(|outcome| summary.add(&outcome.log));
    println!("\n{summary}");
    if failed.is_empty() { Ok(()) } else { Err(format!("\nFailed: {}", failed.join(", "))) }
}

/// Lints the non-Rust scripts.
pub(crate) fn lint() -> Result<(), String> {
    step::run_timed("linters", || {
        let files = tidy::files::read_all(&root())?;
        let count =
            product_tests::lint::check(files.iter().map(|file| (&*file.path, &*file.text)))?;
        println!("{count} scripts");
        Ok(())
    })
}

/// Runs the static checks, without modifying the sources.
pub(crate) fn verify() -> Result<(), String> {
    check_sources()?;
    let docs = ["doc", "--workspace", "--no-deps"];
    step::cargo("docs", &docs, &[("RUSTDOCFLAGS", "-D warnings")])?;
    println!("\nAll steps passed.");
    Ok(())
}

/// Applies the automatic fixes of clippy and rustfmt.
pub(crate) fn fix() -> Result<(), String> {
    let fix =
        ["clippy", "--fix", "--workspace", "--all-targets", "--allow-dirty", "--allow-staged"];
    step::cargo("clippy --fix", &fix, &[])?;
    step::cargo("fmt", &["fmt", "--all"], &[])
}

fn check_style() -> Result<(), String> {
    step::cargo("fmt", &["fmt", "--all", "--check"], &[])?;
    step::run_timed("tidy", tidy::run)
}

fn check_sources() -> Result<(), String> {
    check_style()?;
    check_tool_available(product_tests::lint::prepare())?.then(lint).transpose()?;
    if check_tool_available(promtool::prepare())? {
        step::run_timed("alert rules", promtool::check_alert_rules)?;
    }
    step::cargo("clippy", &CLIPPY_ARGS, &[])
}
