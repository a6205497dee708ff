//! Output that bypasses the test harness's capture.

use std::io::Write;

/// Prints a line even when output is captured, such as the reason a check was skipped on this
/// machine.
pub fn print_notice(line: &str) {
    drop(std::io::stdout().write_all(format!("{line}\n").as_bytes()));
}
