//! The handler process that `consul watch` runs on every change.

use std::process::Stdio;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tokio::io::AsyncWriteExt;
use tokio::process::{Child, Command};

use crate::environment::Environment;
use crate::output::go_json::{self, Layout};
use crate::report::{Failure, ResultExt};
use crate::system::process_tree::descendants;

/// The command to run when the watched data changes.
pub(super) struct Handler {
    program: String,
    arguments: Vec<String>,
}

impl Handler {
    /// Creates a handler from the command's positional arguments. Returns `None` if there are none.
    pub(super) fn new(shell: bool, args: &[String], environment: &Environment) -> Option<Self> {
        let (program, arguments) = args.split_first()?;
        Some(if shell {
            let program = environment.variable("SHELL").unwrap_or("/bin/sh").to_owned();
            Self { program, arguments: vec!["-c".to_owned(), args.join(" ")] }
        } else {
            Self { program: program.clone(), arguments: arguments.to_vec() }
        })
    }

    /// Runs the handler with `data` as JSON on its standard input, and waits for it to exit.
    pub(super) async fn run(&self, index: u64, data: &Value) -> Result<(), Failure> {
        let child = Command::new(&self.program)
            .args(&self.arguments)
            .env("CONSUL_INDEX", index.to_string())
            .stdin(Stdio::piped())
            .spawn()
            .context("Error starting handler")?;
        let mut running = TerminateOnDrop(child);
        let mut text = go_json::to_text(data, Layout::Compact);
        text.push('\n');
        if let Some(mut stdin) = running.0.stdin.take() {
            // Ignore write errors, because a handler may exit without reading its input.
            drop(stdin.write_all(text.as_bytes()).await);
        }
        let status = running.0.wait().await.context("Error executing handler")?;
        match status.code() {
            Some(0) => Ok(()),
            Some(code) => Err(Failure::new(format!("Error executing handler: exit status {code}"))),
            None => Err(Failure::new(format!("Error executing handler: {status}"))),
        }
    }
}

/// Guard that sends SIGTERM to the handler and its descendants if it is dropped while the handler
/// is still running.
struct TerminateOnDrop(Child);

impl Drop for TerminateOnDrop {
    fn drop(&mut self) {
        let pid = self.0.id().and_then(|pid| i32::try_from(pid).ok()).and_then(Pid::from_raw);
        if let Some(pid) = pid {
            // List descendants before signaling, because orphaned processes can no longer be traced
            // to the handler.
            let descendant_ids = descendants(pid).into_iter().map(|process| process.id);
            for pid in [pid].into_iter().chain(descendant_ids) {
                // Ignore the error: the process may already have exited.
                let _ = kill_process(pid, Signal::TERM);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Handler;
    use crate::environment::Environment;
    use serde_json::json;

    fn run(shell: bool, args: &[&str]) -> Result<(), String> {
        let args: Vec<String> = args.iter().map(|arg| (*arg).to_owned()).collect();
        let mut environment = Environment::from_process();
        environment.variables.clear();
        let handler = Handler::new(shell, &args, &environment).unwrap();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(handler.run(7, &json!({ "a": 1 }))).map_err(|error| error.to_string())
    }

    #[test]
    fn handler_receives_data_and_index() {
        assert_eq!(run(true, &["test \"$CONSUL_INDEX $(cat)\" = '7 {\"a\":1}'"]), Ok(()));
    }

    #[test]
    fn reports_handler_failure() {
        assert_eq!(run(true, &["exit", "3"]), Err("Error executing handler: exit status 3".into()));
        let missing = run(false, &["/no/such/program"]).unwrap_err();
        assert!(missing.starts_with("Error starting handler: "), "{missing}");
    }
}
