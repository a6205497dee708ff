//! Prints messages that bypass the output capture of the Rust test harness.

use std::io::Write;

/// Prints a line to stdout even if the test harness captures output. Used, for example, to explain
/// why a check was skipped on this machine.
pub fn print_notice(line: &str) {
    drop(std::io::stdout().write_all(format!("{line}\n").as_bytes()));
}
