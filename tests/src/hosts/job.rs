//! A command that runs on a host, and its output.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use serde_json::Value;

use crate::process::Process;
use crate::{log, poll};

pub(super) const TIMEOUT: Duration = Duration::from_secs(120);

/// The output of a command so far.
#[derive(Debug, Clone)]
pub struct Output {
    /// Exit code, or `None` if the command is running or was killed.
    pub code: Option<i32>,
    pub stdout: String,
    pub stderr: String,
}

impl Output {
    /// Returns both streams.
    pub fn text(&self) -> String {
        format!("{}{}", self.stdout, self.stderr)
    }

    #[track_caller]
    pub fn json(&self) -> Value {
        serde_json::from_str(&self.stdout).unwrap_or_else(|e| panic!("{e}: {}", self.text()))
    }

    /// Returns the tokens of the printed `consul cluster join` commands, in order.
    pub fn join_tokens(&self) -> Vec<String> {
        let commands = self.stdout.lines().filter(|line| line.contains("consul cluster join"));
        let arguments = commands.flat_map(str::split_whitespace);
        arguments.filter(|argument| argument.len() > 80).map(str::to_owned).collect()
    }
}

/// Handle to a command, which runs until it exits or its host is killed or dropped.
#[derive(Debug, Clone)]
pub struct Job {
    pub(super) line: String,
    pub(super) stdout: PathBuf,
    /// The process, whose log is its standard error.
    pub(super) process: Arc<Mutex<Process>>,
}

impl Job {
    pub fn line(&self) -> &str {
        &self.line
    }

    pub fn process(&self) -> MutexGuard<'_, Process> {
        self.process.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn is_running(&self) -> bool {
        self.process().exit_status().is_none()
    }

    pub fn output(&self) -> Output {
        let code = self.process().exit_status().and_then(|status| status.code());
        Output {
            code,
            stdout: log::unwrap_findings(&log::read(&self.stdout)),
            stderr: self.process().log(),
        }
    }

    /// Waits until either stream contains `text`. Fails at once if the command exits without it.
    #[track_caller]
    pub fn wait_for(&self, text: &str) -> Output {
        let output = self.wait_until(|output| output.text().contains(text));
        let printed = output.text();
        assert!(printed.contains(text), "`{}` exited without {text:?}:\n{printed}", self.line);
        output
    }

    /// Waits for the command to exit.
    #[track_caller]
    pub fn wait(&self) -> Output {
        self.wait_until(|_| false)
    }

    /// Waits until the command has printed its report and keeps running, or has succeeded.
    #[track_caller]
    pub fn wait_ready(&self) -> Output {
        // A command prints its report with one write.
        let output = self.wait_until(|output| output.stdout.ends_with('\n'));
        let is_ready = self.is_running() || self.output().code == Some(0);
        assert!(is_ready, "`{}` failed:\n{}", self.line, output.text());
        output
    }

    /// Sends SIGINT to the process group, as Ctrl-C does, and waits for the command to exit.
    #[track_caller]
    pub fn interrupt(&self) -> Output {
        crate::namespace::shell(&format!("kill -INT -{}", self.process().id()));
        self.wait()
    }

    #[track_caller]
    fn wait_until(&self, is_done: impl Fn(&Output) -> bool) -> Output {
        let outcome = poll::until(TIMEOUT, || {
            let has_exited = !self.is_running();
            let output = self.output();
            if has_exited || is_done(&output) { Ok(output) } else { Err(output) }
        });
        match outcome {
            Ok(output) => output,
            Err(output) => panic!("`{}` timed out:\n{}", self.line, output.text()),
        }
    }
}
