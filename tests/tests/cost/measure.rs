//! Measures the peak memory of a case. The workspace forbids the unsafe code that a counting
//! allocator needs, so each case runs in a new process, whose heap has no free memory to reuse.

use std::{env, fs, process::Command};

use product_tests::growth::Case;

use crate::{run, scenarios::Scenario};

const CASE_VARIABLE: &str = "WRITE_COST_CASE";
const RESULT_PREFIX: &str = "peak growth: ";

/// Returns the number of bytes by which `case` raises the peak above that of its plain scenario.
/// The child process runs the test `test`, which must begin with [`serve_parent`].
pub(crate) fn peak(case: &Case, test: &str) -> usize {
    let mut child = Command::new(env::current_exe().unwrap());
    child.args(["--exact", test, "--nocapture"]).env(CASE_VARIABLE, case.to_line());
    // With a fixed threshold, glibc returns each large buffer, and grows it without a copy.
    let output = child.env("MALLOC_MMAP_THRESHOLD_", "65536").output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    let result = errors.lines().find_map(|line| line.strip_prefix(RESULT_PREFIX)?.parse().ok());
    result.unwrap_or_else(|| panic!("{}: {errors}", case.to_line()))
}

/// Measures the case that a parent has asked for, if any, and returns `true` if there was one.
#[allow(clippy::print_stderr, reason = "the parent reads it")]
pub(crate) fn serve_parent() -> bool {
    let Ok(line) = env::var(CASE_VARIABLE) else { return false };
    let case = Case::from_line(&line);
    let scenario = Scenario::named(&case.scenario);
    let path = env::temp_dir().join(format!("write-cost-{}", std::process::id()));
    let file = fs::File::create_new(&path).unwrap();
    fs::remove_file(path).unwrap();
    // Run the plain scenario first, because the pages of the code count too.
    let plain = Case { parts: Vec::new(), ..case.clone() };
    run::all_phases(&scenario, &plain.writes(&scenario.writes), &file);
    let writes = case.writes(&scenario.writes);
    let before = peak_bytes();
    run::all_phases(&scenario, &writes, &file);
    eprintln!("{RESULT_PREFIX}{}", peak_bytes().saturating_sub(before));
    true
}

fn peak_bytes() -> usize {
    let status = fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    line.split_whitespace().next().unwrap().parse::<usize>().unwrap() << 10
}
