//! Prints messages that bypass the output capture of the Rust test harness.

use std::io::Write;

/// Environment variable that `cargo xtask test` sets, because it counts skipped tests. It
/// is not set in CI and with `--release`, where no test may be skipped.
pub const COUNTS_SKIPS_ENV: &str = "PRODUCT_TESTS_COUNTS_SKIPS";

/// Text that precedes the reason in the output of a skipped test.
pub const SKIP_PREFIX: &str = "test skipped: ";

/// Prints a line to stdout even if the test harness captures output.
pub fn print_notice(line: &str) {
    drop(std::io::stdout().write_all(format!("{line}\n").as_bytes()));
}
