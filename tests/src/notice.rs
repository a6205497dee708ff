//! Prints messages that bypass the output capture of the Rust test harness.

use std::io::Write;

/// Prints a line to stdout even if the test harness captures output.
pub fn print_notice(line: &str) {
    drop(std::io::stdout().write_all(format!("{line}\n").as_bytes()));
}
