//! `cargo xtask profile CASE`: captures a CPU profile of the servers while a case runs.

mod stacks;

pub use stacks::Stacks;

use std::ffi::OsStr;
use std::fmt::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::arguments::BenchPlan;
use crate::harness::{Harness, Target};
use crate::{cases, rounds, sampler};

/// Maximum number of functions listed in the self-time ranking.
const MAX_LISTED_FUNCTIONS: usize = 30;

/// Runs the plan's case once and returns a report for each of its servers. Folded stacks are
/// written under `dir`.
pub fn run(plan: &BenchPlan, harness: &Harness, dir: &Path) -> Result<String, String> {
    let (Some(subject), Some(case)) = (plan.subjects.first(), plan.cases.first()) else {
        return Err("nothing to profile".to_owned());
    };
    let dir = dir.join(format!("profile-{}", case.name()));
    if dir.exists() {
        std::fs::remove_dir_all(&dir).map_err(|e| format!("{}: {e}", dir.display()))?;
    }
    let binary = subject.binary.canonicalize();
    let binary = binary.map_err(|e| format!("{}: {e}", subject.binary.display()))?;
    harness.enable_profiling(&dir);
    let target = Target::Consul(subject.name.clone(), binary);
    let measurements = rounds::build_runtime()?.block_on(cases::run(*case, harness, &target))?;
    let mut report = format!("{}, case {}:", subject.name, case.name());
    for (id, number) in measurements {
        let _ = write!(report, " {id} {number:.2}");
    }
    report.push('\n');
    for threads in files_with_extension(&dir, "threads")? {
        report += &render_server_report(&threads)?;
    }
    Ok(report)
}

fn render_server_report(threads: &Path) -> Result<String, String> {
    let text = std::fs::read_to_string(threads).map_err(|e| format!("{threads:?}: {e}"))?;
    let node = threads.file_stem().unwrap_or_default().to_string_lossy();
    let mut report = format!("\n{node}, CPU time by thread name:\n{text}");
    if !sampler::has_perf() {
        report += "perf is not installed, so there is no breakdown by function.\n";
        return Ok(report);
    }
    let stacks = Stacks::parse(&run_perf_script(&threads.with_extension("perf"))?);
    let folded = threads.with_extension("folded");
    std::fs::write(&folded, stacks.to_folded()).map_err(|e| format!("{folded:?}: {e}"))?;
    let _ = writeln!(report, "\n{} samples. Self time:", stacks.sample_count());
    report += &format_ranking(&stacks.by_self_time(MAX_LISTED_FUNCTIONS), stacks.sample_count());
    let _ = writeln!(report, "\nTotal time, including callees:");
    report +=
        &format_ranking(&stacks.by_total_time(2 * MAX_LISTED_FUNCTIONS), stacks.sample_count());
    let _ = writeln!(report, "\nFolded stacks, for any flame graph viewer: {}", folded.display());
    Ok(report)
}

fn format_ranking(functions: &[(String, u64)], samples: u64) -> String {
    let share = |count: u64| 100.0 * count as f64 / samples.max(1) as f64;
    let line = |(name, count): &(String, u64)| format!("{:>6.1} %  {name}\n", share(*count));
    functions.iter().map(line).collect()
}

/// Returns the `perf script` output for a recording.
fn run_perf_script(file: &Path) -> Result<String, String> {
    let output = Command::new("perf")
        .args(["script", "--no-inline", "-F", "comm,ip,sym", "-i"])
        .arg(file)
        .stdin(Stdio::null())
        .stderr(Stdio::null())
        .output()
        .map_err(|e| format!("cannot start perf: {e}"))?;
    if output.status.success() {
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    } else {
        Err(format!("perf script cannot read {}", file.display()))
    }
}

fn files_with_extension(dir: &Path, extension: &str) -> Result<Vec<PathBuf>, String> {
    let entries = std::fs::read_dir(dir).map_err(|e| format!("{}: {e}", dir.display()))?;
    let paths = entries.flatten().map(|entry| entry.path());
    let mut found: Vec<PathBuf> =
        paths.filter(|path| path.extension() == Some(OsStr::new(extension))).collect();
    found.sort();
    Ok(found)
}
