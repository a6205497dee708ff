//! `cargo xtask test`: builds the workspace once, and runs each selected test in its own process.
//!
//! `catalog` lists the tests with their `tier`, and `selection` chooses among them. `runner` skips
//! a test whose `record` shows a pass with the same `inputs`, and gives the others to `process`.
//! `release` adds the parts that qualify a release.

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
use catalog::Test;
use options::{Mode, Options};
use runner::{Runner, Settings};
use summary::Summary;
use tier::Tier;

pub(crate) use release::stage;
pub(crate) use upgrade::last_release;

/// The test binary that needs Envoy.
const MESH_SUITE: &str = "tests/mesh";

/// Builds the workspace as the gate does, and returns the command of an end-to-end test binary.
pub(crate) fn build_end_to_end(target: &str) -> Result<Command, String> {
    let artifacts = step::run_timed("build", || build::run(&root()))?;
    let consul = binary::path_from_env(binary::BINARY_ENV)
        .unwrap_or_else(|| binary::stash_binary(&artifacts.consul, target))?;
    let mut command = artifacts.end_to_end_command(target)?;
    command.env(binary::BINARY_ENV, consul);
    Ok(command)
}

pub(crate) fn test(args: &[String]) -> Result<(), String> {
    let options = options::parse(args)?;
    curl::require()?;
    openssl::require()?;
    match &options.mode {
        Mode::Release(release) => release::run(release, &options),
        Mode::Quick | Mode::Gate => run_gate(&options),
    }
}

fn run_gate(options: &Options) -> Result<(), String> {
    let start = Instant::now();
    if !options.filter.is_set() {
        step::run_timed("tidy", tidy::run)?;
    }
    let (runner, catalog) = Runner::build()?;
    let mut tests = selection::select(&catalog, Tier::Gate, &options.filter, &runner);
    options.filter.require_matches(&tests, &catalog)?;
    if options.mode == Mode::Quick {
        tests = selection::narrow_to_quick(tests, &tidy::files::list_edited(&root())?, &runner);
    }

    let settings = Settings::new(options);
    let mut summary = Summary::default();
    let is_due = |test: &&Test| test.is_end_to_end() && runner.is_due(test, &settings);
    if tests.iter().any(is_due) {
        let prepare = || prepare_tools(!options.filter.is_set() && options.mode == Mode::Gate);
        if !step::run_timed("tools", prepare)? {
            let without_envoy = tests.extract_if(.., |test| test.suite.name == MESH_SUITE);
            without_envoy.for_each(|_| summary.add_skip("Envoy is not installed"));
        }
    }
    let selected = tests.len() + summary.skipped();
    step::run_timed("tests", || runner.run(tests, &settings, &mut summary))?;
    println!("\n{}{summary}", summary.details());
    if !options.filter.is_set() {
        print_tests_not_run(&catalog, selected);
    }
    summary.verdict("cargo xtask test --failed")?;
    println!("Finished in {}.", step::format_duration(start.elapsed()));
    Ok(())
}

/// Installs the programs that end-to-end tests need, before they run concurrently. Returns `false`
/// if Envoy is not available. The browser and the clients have one test each, which can install
/// them itself.
fn prepare_tools(with_clients: bool) -> Result<bool, String> {
    check_tool_available(dig::prepare())?;
    check_tool_available(namespace::prepare())?;
    if with_clients {
        check_tool_available(browser::prepare())?;
        check_tool_available(clients::prepare())?;
    }
    check_tool_available(mesh::envoy::prepare())
}

fn print_tests_not_run(catalog: &[Test], selected: usize) {
    let in_gate = catalog.iter().filter(|test| test.tier == Tier::Gate).count();
    if selected < in_gate {
        println!("Not run: {} end-to-end tests of `cargo xtask test`.", in_gate - selected);
    }
    let in_release = catalog.iter().filter(|test| matches!(test.tier, Tier::Release(_))).count();
    println!(
        "Not run: `cargo xtask lint`, and {in_release} tests of `cargo xtask test --release`."
    );
}
