//! `cargo xtask browser` and `cargo xtask screenshot`: run the web UI of two clusters in a real
//! browser.

use product_tests::binary::{self, Build};
use product_tests::browser::prepare;
use product_tests::project::root;

use crate::step;

/// Runs the browser tests. With the argument `scale`, measures the UI's budgets instead.
pub(crate) fn run(arguments: &[String]) -> Result<(), String> {
    let scripts: &[&str] = match arguments {
        [] => &["tutorials.js", "team.js", "test.js"],
        [suite] if suite == "scale" => &["scale.js"],
        _ => return Err("usage: cargo xtask browser [scale]".to_owned()),
    };
    let browser = prepare()?;
    step::print_heading("the web UI in a browser");
    let consul = binary::path(Build::Plain)?;
    scripts.iter().try_for_each(|script| browser.run(script, &[], &consul))
}

/// Captures the README's screenshots, or screenshots of all pages if a directory is given.
pub(crate) fn screenshot(arguments: &[String]) -> Result<(), String> {
    if arguments.len() > 1 || arguments.iter().any(|argument| argument.starts_with('-')) {
        return Err("usage: cargo xtask screenshot [FOLDER]".to_owned());
    }
    let (browser, consul) = (prepare()?, binary::path(Build::Plain)?);
    // The script runs in its own directory.
    let folder = arguments.first().map(|folder| root().join(folder).display().to_string());
    browser.run("screenshot.js", folder.as_slice(), &consul)?;
    if arguments.is_empty() {
        browser.run("screenshot_topology.js", &[], &consul)?;
    }
    Ok(())
}
