//! Helpers for agents that are expected to fail at startup.

use std::path::Path;
use std::process::Command;

use product_tests::agent;
use product_tests::log;
use product_tests::poll::WAIT_TIMEOUT;
use product_tests::scratch::Scratch;

use crate::consul_binary;
use crate::subject::is_concise_error;

/// Starts an agent with `text` as its configuration file and returns its error.
pub(crate) fn startup_error(scratch: &Scratch, name: &str, text: &str) -> String {
    let file = scratch.write(name, text).unwrap();
    startup_error_for_file(scratch, &file)
}

/// Starts an agent with an existing configuration file and returns its error.
pub(crate) fn startup_error_for_file(scratch: &Scratch, file: &Path) -> String {
    let mut command = agent::consul_command(&consul_binary());
    command.args(["agent", "-config-file"]).arg(file);
    startup_error_for_command(scratch, command)
}

/// Runs a command that must exit with code 1 and a concise error. Returns the error without the
/// `==> ` prefix.
pub(crate) fn startup_error_for_command(scratch: &Scratch, mut command: Command) -> String {
    command.current_dir(scratch.dir());
    let command_line = format!("{command:?}");
    let mut process = scratch.spawn("refused", command).unwrap();
    let status =
        process.wait(WAIT_TIMEOUT).unwrap_or_else(|error| panic!("{error}:\n{}", process.log()));
    let output = process.log();
    std::fs::remove_file(process.log_path()).unwrap();
    assert_eq!(status.code(), Some(1), "{command_line} should have exited with code 1:\n{output}");
    assert_eq!(log::find_panic_line(&output), None, "{command_line}");
    // Skip the log lines and startup banner that precede the error.
    let offset = output
        .rfind("==> ")
        .unwrap_or_else(|| panic!("{command_line} printed no error:\n{output}"));
    let line = output[offset..].trim_start_matches("==> ").trim().to_owned();
    assert!(is_concise_error(&line), "{command_line}: expected one short line:\n{line}");
    line
}
