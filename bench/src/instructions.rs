//! `bench instructions`: counts the work of an operation, which hardly depends on machine load.
//!
//! Each of the `cases` runs twice: in `callgrind`, and natively to count context switches.
//! `counter` turns the samples into rows, and `table` compares these with the stored baseline. All
//! of this happens in a child process with its own network and a tmpfs for the agents' data.

mod callgrind;
mod cases;
mod clients;
mod counter;
mod plan;
mod secure;
mod table;

use std::io::{Read, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use product_tests::hosts::Network;
use product_tests::scratch::Scratch;
use product_tests::{namespace, project};

use crate::harness::Harness;
use callgrind::Callgrind;
use counter::Counter;
pub use plan::CountPlan;
use plan::Workload;
use table::{Baseline, Rows};

/// The subcommand of the child process.
pub(crate) const CHILD_COMMAND: &str = "isolated-instructions";

const CASE_TIMEOUT: Duration = Duration::from_mins(20);

/// Returns the file with the stored counts for this processor architecture.
fn baseline_path() -> PathBuf {
    project::path("bench/data").join(format!("instructions-{}.json", std::env::consts::ARCH))
}

/// Runs [`count`] with the plan in `args` in a child process, which mounts its tmpfs under `dir`.
pub fn run(args: &[String], bench_binary: &Path, dir: &Path) -> Result<(), String> {
    require_optimized(&CountPlan::parse(args)?.binary)?;
    callgrind::require_valgrind()?;
    let dir = dir.join("tmpfs");
    std::fs::create_dir_all(&dir).map_err(|e| format!("{}: {e}", dir.display()))?;
    let mut command = namespace::unprivileged_launcher()?;
    command.args(["sh", "-ec", r#"mount -t tmpfs bench "$TMPDIR"; exec "$0" "$@""#]);
    command.arg(bench_binary).arg(CHILD_COMMAND).args(args);
    let status = command.env("TMPDIR", dir).envs([counter::WORKERS]).status();
    let status = status.map_err(|e| format!("cannot start unshare: {e}"))?;
    if status.success() { Ok(()) } else { Err(format!("bench instructions failed ({status})")) }
}

/// Recognizes an unoptimized build by its fixed address; see `crates/shell/consul/build.rs`.
fn require_optimized(binary: &Path) -> Result<(), String> {
    const POSITION_INDEPENDENT: u8 = 3;
    let mut header = [0; 17];
    let read = std::fs::File::open(binary).and_then(|mut file| file.read_exact(&mut header));
    read.map_err(|e| format!("{}: {e}", binary.display()))?;
    match header {
        [0x7f, b'E', b'L', b'F', .., POSITION_INDEPENDENT] => Ok(()),
        _ => Err(format!(
            "{} is not an optimized build of Proconsul; use `cargo xtask bench instructions ours`",
            binary.display()
        )),
    }
}

/// Prints the rows of each case, and then checks or updates the baseline.
pub async fn count(
    plan: &CountPlan,
    bench_binary: &Path,
    output: &mut dyn Write,
) -> Result<(), String> {
    let mut baseline = Baseline::read(&baseline_path())?;
    let binary = plan.binary.canonicalize();
    let binary = binary.map_err(|e| format!("{}: {e}", plan.binary.display()))?;
    let scratch = Scratch::new("hosts").map_err(|e| format!("cannot create a directory: {e}"))?;
    let network = Network::new(scratch, &binary);
    let dir = std::env::temp_dir();
    let harness = Harness::new(&dir, bench_binary, Duration::ZERO, 1)?;
    let callgrind = Callgrind::prepare(&dir, &binary, plan.keep.clone())?;
    let mut print = |text: String| write!(output, "{text}").map_err(|e| e.to_string());
    print(table::heading())?;
    let mut failures = Vec::new();
    for &(name, workload) in &plan.cases {
        let passes = async {
            let mut rows = Rows::new();
            for callgrind in [Some(&callgrind), None] {
                let mut counter = Counter::new(&harness, &binary, callgrind, &mut rows);
                Box::pin(run_case(workload, &mut counter, &network)).await?;
            }
            Ok(rows)
        };
        let outcome = tokio::time::timeout(CASE_TIMEOUT, passes).await;
        match outcome.unwrap_or_else(|_| Err(format!("timed out after {CASE_TIMEOUT:?}"))) {
            Ok(rows) => {
                print(baseline.render(name, &rows))?;
                if plan.update {
                    baseline.replace(name, &rows);
                }
                failures.extend(baseline.compare(name, &rows));
            }
            Err(error) => failures.push(format!("case {name} failed: {error}")),
        }
    }
    if !failures.is_empty() {
        let advice = "See \"Counting instructions\" in docs/internals/performance.md";
        return Err(format!("{}\n{advice}", failures.join("\n")));
    }
    if plan.update {
        baseline.write(&baseline_path())?;
        print(format!("Updated {}\n", baseline_path().display()))?;
    }
    Ok(())
}

async fn run_case(
    workload: Workload,
    counter: &mut Counter<'_>,
    network: &Network,
) -> Result<(), String> {
    match workload {
        Workload::Kv => cases::kv(counter).await,
        Workload::Register => cases::register(counter).await,
        Workload::Agent => cases::agent(counter).await,
        Workload::Secure => secure::run(counter, network).await,
        Workload::Peering => cases::peering(counter).await,
        Workload::Sidecars => cases::sidecars(counter).await,
        Workload::Idle => cases::idle(counter).await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_only_position_independent_executables() {
        let scratch = Scratch::new("elf").unwrap();
        let accepts = |text| require_optimized(&scratch.write("consul", text).unwrap()).is_ok();
        assert!(accepts("\x7fELF............\x03\0"));
        assert!(!accepts("\x7fELF............\x02\0"));
        assert!(!accepts("#!/bin/sh\nexec consul"));
        assert!(!accepts(""));
    }
}
