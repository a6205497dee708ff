//! `cargo xtask test`: builds the workspace once, and runs each selected test in its own process.
//!
//! `catalog` lists the tests with their `tier`, `budget` tells which of them need `--full`, and
//! `selection` chooses among them. `runner` skips a test whose `record` shows a pass with the same
//! `inputs`, and gives the others to `process`. `release` adds the parts that qualify a release.

mod budget;
mod build;
mod catalog;
mod digest;
mod disk;
#[cfg(test)]
mod features;
mod inputs;
mod inventory;
mod options;
mod process;
mod promises;
mod properties;
mod record;
mod release;
mod runner;
mod selection;
mod summary;
mod tier;
mod upgrade;

use std::process::Command;
use std::time::Instant;

use product_tests::project::root;
use product_tests::{binary, browser, clients, curl, dig, mesh, namespace, openssl};

use crate::step::{self, check_tool_available};
use crate::tidy;
use build::Scope;
use catalog::Test;
use options::{Mode, Options};
use record::Status;
use runner::{Runner, Settings};
use summary::Summary;
use tier::Tier;

pub(crate) use release::stage;
pub(crate) use upgrade::last_release;

/// Builds the workspace as the gate does, and returns the command of an end-to-end test binary.
pub(crate) fn build_end_to_end(target: &str) -> Result<Command, String> {
    let artifacts = step::run_timed("build", || build::run(&root(), Scope::Product))?;
    let consul = binary::path_from_env(binary::BINARY_ENV)
        .unwrap_or_else(|| binary::stash_binary(&artifacts.consul, target))?;
    let mut command = artifacts.end_to_end_command(target)?;
    command.env(binary::BINARY_ENV, consul);
    Ok(command)
}

pub(crate) fn test(args: &[String]) -> Result<(), String> {
    let options = options::parse(args)?;
    curl::require()?;
    match &options.mode {
        Mode::Release(release) => release::run(release, &options),
        _ => run_gate(&options),
    }
}

fn run_gate(options: &Options) -> Result<(), String> {
    let start = Instant::now();
    let is_filtered = options.filter.is_set();
    // A filter also selects slow tests.
    let has_budget = options.mode == Mode::Default && !is_filtered;
    if matches!(options.mode, Mode::Quick | Mode::Full) && !is_filtered {
        step::run_timed("tidy", tidy::run)?;
    }
    let is_partial = is_filtered || matches!(options.mode, Mode::Quick | Mode::Properties);
    let scope = match options.mode {
        Mode::Default if has_budget => Scope::Product,
        Mode::Properties => Scope::Product,
        Mode::Promises => Scope::ProductAndSimulation,
        _ => Scope::Workspace,
    };
    let (runner, catalog) =
        if is_partial { Runner::build(scope)? } else { build_and_prepare(scope)? };

    let mut tests = selection::select(&catalog, Tier::Gate, &options.filter, &runner);
    options.filter.require_matches(&tests, &catalog)?;
    let in_gate = tests.len() + runner.unbuilt_tests;
    if has_budget {
        tests.retain(|test| runner.lists.runs_by_default(test));
    } else if options.mode == Mode::Quick {
        tests = selection::narrow_to_quick(tests, &tidy::files::list_edited(&root())?, &runner);
    } else if options.mode == Mode::Promises {
        let promises = promises::find(&catalog, &tidy::files::read_all(&root())?)?;
        tests.retain(|test| promises.contains(&test.id()) && !runner.lists.runs_by_default(test));
    } else if options.mode == Mode::Properties && !is_filtered {
        tests = properties::narrow(tests, &tidy::files::read_all(&root())?);
    }
    let omitted = in_gate - tests.len();

    let mut settings = Settings::new(options);
    let mut retry = "cargo xtask test --failed".to_owned();
    if options.mode == Mode::Properties {
        let seed = properties::choose_seed()?;
        settings.set_seed(seed);
        retry = format!("{}={seed} {retry}", properties::SEED_ENV);
    }
    if is_partial && tests.iter().any(|test| test.is_end_to_end() && runner.is_due(test, &settings))
    {
        step::run_timed("programs", prepare_shared_programs)?;
    }
    let mut summary = Summary::default();
    let tests_start = Instant::now();
    step::run_timed("tests", || runner.run(tests, &settings, &mut summary))?;
    if !is_filtered {
        print!("{}", budget::describe_slowest(&summary));
    }
    if has_budget {
        println!("{}", budget::describe_use(tests_start.elapsed(), &summary));
    }
    if options.update_slow {
        update_slow_list(&runner, &catalog)?;
    }
    println!("\n{}{summary}", summary.details());
    if !is_filtered && !matches!(options.mode, Mode::Promises | Mode::Properties) {
        print_tests_not_run(&catalog, omitted);
    }
    summary.verdict(&retry)?;
    println!("Finished in {}.", step::format_duration(start.elapsed()));
    Ok(())
}

/// Builds the tests, and meanwhile installs all programs that they need.
fn build_and_prepare(scope: Scope) -> Result<(Runner, Vec<Test>), String> {
    let prepare = || {
        prepare_shared_programs()?;
        check_tool_available(browser::prepare())?;
        match scope {
            Scope::Product | Scope::ProductAndSimulation => {
                check_tool_available(clients::build_dataplane())
            }
            Scope::Workspace => check_tool_available(clients::prepare()),
        }
    };
    std::thread::scope(|threads| {
        let programs = threads.spawn(prepare);
        let built = Runner::build(scope)?;
        let wait = || programs.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        step::run_timed("programs", wait).map(|_| built)
    })
}

/// Installs the programs that many end-to-end tests need, before they run concurrently. The tests
/// of the browser and the clients can install theirs themselves.
fn prepare_shared_programs() -> Result<(), String> {
    check_tool_available(openssl::require())?;
    check_tool_available(dig::prepare())?;
    check_tool_available(namespace::prepare())?;
    check_tool_available(mesh::envoy::prepare()).map(drop)
}

fn update_slow_list(runner: &Runner, catalog: &[Test]) -> Result<(), String> {
    let times = catalog.iter().filter(|test| test.tier == Tier::Gate).map(|test| {
        let pass = runner.last_record(test).filter(|last| last.status == Status::Passed);
        (test, pass.map(|last| last.seconds))
    });
    let written = std::fs::write(root().join(budget::SLOW_LIST), runner.lists.render_slow(times));
    written.map_err(|error| format!("{}: {error}", budget::SLOW_LIST))?;
    println!("Wrote {}; review the tests that leave the default run.", budget::SLOW_LIST);
    Ok(())
}

fn print_tests_not_run(catalog: &[Test], omitted: usize) {
    let in_release = catalog.iter().filter(|test| matches!(test.tier, Tier::Release(_))).count();
    let (count, flag) = if omitted > 0 { (omitted, "--full") } else { (in_release, "--release") };
    println!("Not run: `cargo xtask lint`, and {count} tests that `cargo xtask test {flag}` adds.");
}
