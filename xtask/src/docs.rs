//! `cargo xtask docs`: regenerates the pages in `docs/reference` that are derived from the code.

use crate::step;

/// Runs the documentation generators. They are implemented as an ignored test, so that xtask does
/// not have to link the product's crates.
pub(crate) fn run() -> Result<(), String> {
    step::cargo("docs", &["test", "--package", "consul", "--test", "docs", "--", "--ignored"], &[])
}
