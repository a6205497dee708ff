//! Handle through which `consul lock` controls its child process. The child runs under a supervisor
//! process.

use std::process::Stdio;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use tokio::process::Command;
use tokio::time::timeout;

use super::job::{self, Scope};
use super::supervisor::{EXIT_HEARTBEAT_LOST, EXIT_TERMINATED, HEARTBEAT_SIGNAL, SUPERVISOR_ARGV0};
use crate::environment::Environment;
use crate::report::{Failure, ResultExt};

/// Path of the running binary, valid even if its file has been replaced.
const SELF_EXE: &str = "/proc/self/exe";
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);

/// The result of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Succeeded,
    /// The job failed; the reason has already been printed to stderr.
    Failed,
    /// The job was terminated because the lock was lost or its session was about to expire.
    LockLost,
}

/// Handle to the supervisor of a running job.
pub(super) struct Child(tokio::process::Child);

impl Child {
    pub(super) fn start(
        args: &[String],
        shell: bool,
        pass_stdin: bool,
        environment: &Environment,
    ) -> Result<Self, Failure> {
        job::become_subreaper()?;
        let mut command = Command::new(SELF_EXE);
        command.arg0(SUPERVISOR_ARGV0).arg(std::process::id().to_string());
        if shell {
            command.arg(environment.variable("SHELL").unwrap_or("/bin/sh"));
            command.arg("-c").arg(args.join(" "));
        } else {
            command.args(args);
        }
        command.env("CONSUL_LOCK_HELD", "true");
        command.stdin(if pass_stdin { Stdio::inherit() } else { Stdio::null() });
        command.spawn().map(Self).context("Error starting handler")
    }

    /// Waits for the job to exit, sending heartbeats to the supervisor meanwhile. This method is
    /// cancel safe.
    pub(super) async fn join(&mut self) -> Result<Outcome, Failure> {
        let text =
            "Error running handler: the supervisor process was terminated and stopped the child";
        self.wait().await?.ok_or_else(|| Failure::new(text))
    }

    /// Waits for the supervisor to exit. Returns `None` if the supervisor terminated the job after
    /// receiving SIGTERM or SIGINT.
    async fn wait(&mut self) -> Result<Option<Outcome>, Failure> {
        let status = loop {
            match timeout(HEARTBEAT_INTERVAL, self.0.wait()).await {
                Ok(status) => break status.context("Error running handler")?,
                Err(_) => self.send_signal(HEARTBEAT_SIGNAL),
            }
        };
        match status.code() {
            Some(0) => Ok(Some(Outcome::Succeeded)),
            Some(code) if code == i32::from(EXIT_HEARTBEAT_LOST) => Ok(Some(Outcome::LockLost)),
            Some(code) if code == i32::from(EXIT_TERMINATED) => Ok(None),
            Some(_) => Ok(Some(Outcome::Failed)),
            None => {
                // The supervisor was killed, so the job's processes have been reparented to this
                // process and must be terminated here.
                job::terminate(Scope::All).await?;
                Err(Failure::new(format!(
                    "Error running handler: the supervisor process exited unexpectedly: {status}"
                )))
            }
        }
    }

    /// Terminates the job and waits until all its processes have exited.
    pub(super) async fn stop(&mut self) -> Result<(), Failure> {
        self.send_signal(Signal::TERM);
        self.wait().await.map(drop)
    }

    fn send_signal(&self, signal: Signal) {
        let pid = self.0.id().and_then(|pid| i32::try_from(pid).ok()).and_then(Pid::from_raw);
        if let Some(pid) = pid {
            // Ignore the error: the supervisor may already have exited.
            let _ = kill_process(pid, signal);
        }
    }
}
