//! The static checks. `lint` is what CI runs before the tests, `verify` adds cargo-deny and
//! rustdoc, and `fix` applies the automatic fixes.

use product_tests::project::root;
use product_tests::{browser, cargo_deny, promtool};

use crate::step::{self, check_tool_available};
use crate::tidy;

const CLIPPY_ARGS: [&str; 6] = ["clippy", "--workspace", "--all-targets", "--", "-D", "warnings"];

/// Decides whether a check runs, given the result of installing its tool.
type ToolPolicy = fn(Result<(), String>) -> Result<bool, String>;

pub(crate) fn run() -> Result<(), String> {
    run_linters(check_tool_available)
}

pub(crate) fn verify() -> Result<(), String> {
    run_all_checks(check_tool_available)?;
    println!("\nAll steps passed.");
    Ok(())
}

/// Like [`verify`], but fails if a tool is missing.
pub(crate) fn verify_without_skips() -> Result<(), String> {
    run_all_checks(|prepared| prepared.map(|()| true))
}

pub(crate) fn fix() -> Result<(), String> {
    let fix =
        ["clippy", "--fix", "--workspace", "--all-targets", "--allow-dirty", "--allow-staged"];
    step::cargo("clippy --fix", &fix, &[])?;
    step::cargo("fmt", &["fmt", "--all"], &[])
}

/// Runs the cheapest checks first, to fail fast.
fn run_linters(is_available: ToolPolicy) -> Result<(), String> {
    step::cargo("fmt", &["fmt", "--all", "--check"], &[])?;
    step::run_timed("tidy", tidy::run)?;
    if is_available(product_tests::lint::prepare())? {
        step::run_timed("scripts", lint_scripts)?;
        step::run_timed("types of scripts", browser::check_types)?;
    }
    if is_available(promtool::prepare())? {
        step::run_timed("alert rules", promtool::check_alert_rules)?;
    }
    step::cargo("clippy", &CLIPPY_ARGS, &[])
}

fn lint_scripts() -> Result<(), String> {
    let files = tidy::files::read_all(&root())?;
    let count = product_tests::lint::check(files.iter().map(|file| (&*file.path, &*file.text)))?;
    println!("{count} scripts");
    Ok(())
}

fn run_all_checks(is_available: ToolPolicy) -> Result<(), String> {
    run_linters(is_available)?;
    if is_available(cargo_deny::prepare())? {
        step::run_timed("dependencies", cargo_deny::check)?;
    }
    step::cargo("docs", &["doc", "--workspace", "--no-deps"], &[("RUSTDOCFLAGS", "-D warnings")])
}
