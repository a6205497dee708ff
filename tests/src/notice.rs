//! Prints messages that bypass the output capture of the Rust test harness.

use std::io::Write;

/// Environment variable that `cargo xtask test` sets, because it counts the notices of [`skip`]. It
/// is not set in CI and with `--release`, where no test may be skipped.
pub const COUNTS_SKIPS_ENV: &str = "PRODUCT_TESTS_COUNTS_SKIPS";

/// Text that precedes the reason in the notice of [`skip`].
pub const SKIP_PREFIX: &str = "test skipped: ";

/// Prints a line to stdout even if the test harness captures output.
pub fn print_notice(line: &str) {
    drop(std::io::stdout().write_all(format!("{line}\n").as_bytes()));
}

/// Reports that this machine cannot run the calling test, which must then return.
///
/// # Panics
/// Panics unless [`COUNTS_SKIPS_ENV`] is set: plain `cargo test` would report the test as passed.
#[track_caller]
pub fn skip(reason: &str) {
    let may_skip = std::env::var_os(COUNTS_SKIPS_ENV).is_some();
    assert!(may_skip, "cannot run this test: {reason}");
    print_notice(&format!("{SKIP_PREFIX}{reason}"));
}
