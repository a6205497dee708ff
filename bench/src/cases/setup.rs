//! Measures the quick start, from six empty hosts to the first call between two peered clusters.
//!
//! The hosts need new namespaces, so the commands run in a child process, `bench quick-start`. The
//! case reports nothing for Consul.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use product_tests::hosts::Network;
use product_tests::namespace;
use product_tests::quick_start::{self, QuickStart};
use product_tests::scratch::Scratch;

use super::Measurements;
use crate::harness::{Harness, Target};

pub(super) fn run(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    let Target::Consul(_, consul) = target else { return Ok(Vec::new()) };
    let describe_error = |error: std::io::Error| format!("{}: {error}", consul.display());
    let version = Command::new(consul).arg("version").output().map_err(describe_error)?;
    if !String::from_utf8_lossy(&version.stdout).contains("Proconsul") {
        return Ok(Vec::new());
    }
    let [seconds] = run_in_namespaces(harness, &["quick-start"], consul)?;
    Ok(vec![("total", seconds)])
}

/// Runs `bench ARGUMENTS CONSUL` in new namespaces, and returns the number on each of its lines.
pub(super) fn run_in_namespaces<const N: usize>(
    harness: &Harness,
    arguments: &[&str],
    consul: &Path,
) -> Result<[f64; N], String> {
    let consul = consul.canonicalize().map_err(|e| format!("{}: {e}", consul.display()))?;
    let mut command = namespace::unprivileged_launcher()?;
    command.arg(&harness.bench_binary).args(arguments).arg(consul).env("TMPDIR", &harness.data);
    let output = command.output().map_err(|error| format!("cannot start unshare: {error}"))?;
    let [stdout, stderr] = [&output.stdout, &output.stderr].map(|out| String::from_utf8_lossy(out));
    let numbers: Vec<f64> = stdout.lines().map_while(|line| line.parse().ok()).collect();
    numbers.try_into().map_err(|_| format!("{stdout}{stderr}"))
}

/// Runs the quick start in the child process. Panics if a command fails.
pub fn time_quick_start(consul: &Path) -> Duration {
    let scratch = Scratch::new("hosts").unwrap_or_else(|error| panic!("{error}"));
    let network = Network::new(scratch, consul);
    let mut hosts = QuickStart::new(&network);
    let start = Instant::now();
    hosts.run(&quick_start::main_steps());
    start.elapsed()
}
