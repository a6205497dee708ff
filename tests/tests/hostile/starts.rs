//! Helpers for agents that are expected to fail at startup.

use std::path::Path;
use std::process::Command;

use product_tests::agent;
use product_tests::log;
use product_tests::poll::PATIENCE;
use product_tests::scratch::Scratch;

use crate::consul;
use crate::subject::is_short;

/// Starts an agent with `text` as its configuration file and returns its error.
pub(crate) fn refused(scratch: &Scratch, name: &str, text: &str) -> String {
    let file = scratch.write(name, text).unwrap();
    refused_file(scratch, &file)
}

/// Starts an agent with an existing configuration file and returns its error.
pub(crate) fn refused_file(scratch: &Scratch, file: &Path) -> String {
    let mut command = agent::consul(&consul());
    command.args(["agent", "-config-file"]).arg(file);
    refused_start(scratch, command)
}

/// Runs a command that must exit with code 1 and a concise error. Returns the error without the
/// `==> ` prefix.
pub(crate) fn refused_start(scratch: &Scratch, mut command: Command) -> String {
    command.current_dir(scratch.folder());
    let shown = format!("{command:?}");
    let mut process = scratch.spawn("refused", command).unwrap();
    let status = process.wait(PATIENCE).unwrap_or_else(|why| panic!("{why}:\n{}", process.log()));
    let said = process.log();
    std::fs::remove_file(process.log_path()).unwrap();
    assert_eq!(status.code(), Some(1), "{shown} was accepted:\n{said}");
    assert_eq!(log::panic_line(&said), None, "{shown}");
    // Skip the log lines and startup banner that precede the error.
    let at = said.rfind("==> ").unwrap_or_else(|| panic!("{shown} printed no error:\n{said}"));
    let line = said[at..].trim_start_matches("==> ").trim().to_owned();
    assert!(is_short(&line), "{shown}: expected one short line:\n{line}");
    line
}
