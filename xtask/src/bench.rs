//! `cargo xtask bench` and `cargo xtask profile`. The `bench` package is built in release mode,
//! because it shares the machine with the server under test.

use std::process::Command;

use product_tests::project::root;

/// Benchmarks the given binaries and prints a table of results.
pub(crate) fn run(args: &[String]) -> Result<(), String> {
    run_bench_package(&[], args)
}

/// Profiles a single benchmark case against a single binary.
pub(crate) fn profile(args: &[String]) -> Result<(), String> {
    run_bench_package(&["profile"], args)
}

fn run_bench_package(subcommand: &[&str], args: &[String]) -> Result<(), String> {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    // Keep the working directory: binary paths are relative to it.
    let status = Command::new(cargo)
        .args(["run", "--quiet", "--release", "--package", "bench", "--manifest-path"])
        .arg(root().join("Cargo.toml"))
        .arg("--")
        .args(subcommand)
        .args(args)
        .status()
        .map_err(|e| format!("cannot start cargo: {e}"))?;
    if status.success() { Ok(()) } else { Err(format!("bench failed ({status})")) }
}
