//! `cargo xtask docs`: regenerates the pages in `docs/reference` that are derived from the code.

use crate::step;

/// Runs the generators, which live in a test so that xtask does not link the product's crates.
pub(crate) fn run() -> Result<(), String> {
    step::cargo("docs", &["test", "--package", "consul", "--test", "docs", "--", "--ignored"], &[])
}
