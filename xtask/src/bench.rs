//! `cargo xtask bench` and `cargo xtask profile`. The `bench` package is built in release mode,
//! because it shares the machine with the server under test.

use std::path::PathBuf;
use std::process::{Command, Stdio};

use product_tests::binary;
use product_tests::toolchain::Toolchain;
use serde_json::Value;

use crate::step;

/// An argument that stands for the binary of this checkout.
const OWN_BINARY: &str = "ours";

/// Benchmarks the given binaries and prints a table of results.
pub(crate) fn run(args: &[String]) -> Result<(), String> {
    run_bench_package(&[], &resolve_own_binary(args, binary::build_optimized)?)
}

/// Profiles a single benchmark case against a single binary.
pub(crate) fn profile(args: &[String]) -> Result<(), String> {
    run_bench_package(&["profile"], &resolve_own_binary(args, binary::build_for_profiling)?)
}

fn resolve_own_binary(
    args: &[String],
    build: fn() -> Result<PathBuf, String>,
) -> Result<Vec<String>, String> {
    let resolve = |arg: &String| match arg.as_str() {
        OWN_BINARY => Ok(format!("{OWN_BINARY}={}", build()?.display())),
        _ => Ok(arg.clone()),
    };
    args.iter().map(resolve).collect()
}

fn run_bench_package(subcommand: &[&str], args: &[String]) -> Result<(), String> {
    // Keep the working directory: binary paths are relative to it.
    let status = Command::new(build_bench()?).args(subcommand).args(args).status();
    let status = status.map_err(|e| format!("cannot start bench: {e}"))?;
    if status.success() { Ok(()) } else { Err(format!("bench failed ({status})")) }
}

fn build_bench() -> Result<PathBuf, String> {
    // Selecting `consul` too gives the crates of both the features of the optimized build, so that
    // they are not compiled again.
    let mut cargo = step::cargo_command(&["build", "--release", "--bin=bench", "--package=bench"]);
    cargo.args(["--package=consul", "--message-format=json-render-diagnostics"]);
    Toolchain::prepare(std::env::consts::ARCH)?.configure(&mut cargo);
    let output = cargo.stderr(Stdio::inherit()).output();
    let output = output.map_err(|e| format!("cannot start cargo: {e}"))?;
    let messages = serde_json::Deserializer::from_slice(&output.stdout).into_iter::<Value>();
    let built = messages.flatten().find_map(|message| Some(message["executable"].as_str()?.into()));
    built.filter(|_| output.status.success()).ok_or_else(|| "failed to build bench".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::arguments::split_args;

    #[test]
    fn builds_only_for_a_name_without_a_path() {
        let built = resolve_own_binary(&split_args("ours consul=c"), || Ok("built".into()));
        assert_eq!(built.unwrap(), ["ours=built", "consul=c"]);
        let given = resolve_own_binary(&split_args("ours=o"), || Err("not needed".into()));
        assert_eq!(given.unwrap(), ["ours=o"]);
    }
}
