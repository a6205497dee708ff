//! Prints messages that bypass the output capture of the Rust test harness.

use std::io::Write;

const MEASUREMENT_PREFIX: &str = "measured: ";

/// Prints a line to stdout even if the test harness captures output.
pub fn print_notice(line: &str) {
    drop(std::io::stdout().write_all(format!("{line}\n").as_bytes()));
}

/// Prints a line that `cargo xtask test` shows even if the test passes.
pub fn print_measurement(line: &str) {
    print_notice(&format!("{MEASUREMENT_PREFIX}{line}"));
}

/// Returns the lines of [`print_measurement`] in a test's output. The first may follow the test's
/// name on the same line.
pub fn find_measurements(output: &str) -> impl Iterator<Item = &str> {
    output.lines().filter_map(|line| Some(line.split_once(MEASUREMENT_PREFIX)?.1))
}
