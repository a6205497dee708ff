//! A `consul` process that logs to a file, and ends with the command that started it.

use std::ffi::OsString;
use std::fs::{File, TryLockError};
use std::io;
use std::os::unix::{fs::FileExt, process::CommandExt};
use std::path::PathBuf;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, getppid, kill_process, set_parent_process_death_signal};
use tokio::process::Command;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::directory::Directory;
use crate::environment::Environment;
use crate::report::{Failure, ResultExt};

/// The `argv[0]` value that makes this binary call [`exec_child`]. For internal use only.
pub const CHILD_ARGV0: &str = "consul: child";
const STOP_TIMEOUT: Duration = Duration::from_secs(40);
const MAX_LOG_BYTES: u64 = 32 << 20;
const QUOTED_BYTES: u64 = 8 << 10;
const QUOTED_LINES: usize = 5;

/// Requests SIGTERM at the parent's death, which only the child itself can do, and then runs a
/// `consul` command. `arguments` starts with the parent's PID. Returns only on failure.
pub fn exec_child(mut arguments: impl Iterator<Item = OsString>) -> i32 {
    let parent: Option<i32> = arguments.next().and_then(|id| id.to_str()?.parse().ok());
    let error = match (set_parent_process_death_signal(Some(Signal::TERM)), std::env::current_exe())
    {
        (Err(error), _) => error.into(),
        (_, Err(error)) => error,
        // Check that the parent still runs, because the kernel sends no signal for a parent that
        // exited before the signal was requested.
        _ if parent != Some(Pid::as_raw(getppid())) => io::Error::other("the parent has exited"),
        (Ok(()), Ok(binary)) => std::process::Command::new(binary).args(arguments).exec(),
    };
    Environment::from_process().console.fail(&Failure::new(format!("Error starting: {error}")))
}

pub(super) struct Child {
    pub(super) name: &'static str,
    pub(super) log_path: PathBuf,
    /// Tasks that end with the process.
    pub(super) tasks: JoinSet<()>,
    process: tokio::process::Child,
    log: File,
    /// Length of the log before this process started.
    log_start: u64,
    /// The lock that tells other commands that this command runs the process.
    _lock: File,
}

impl Child {
    /// Returns the command to which the caller adds the arguments of `consul`.
    pub(super) fn command() -> Result<Command, Failure> {
        let binary = std::env::current_exe().context("Error locating the consul executable")?;
        let mut command = Command::new(binary);
        // Put the child in its own process group, so that Ctrl-C reaches only the parent, which
        // then stops its children in a safe order.
        command.arg0(CHILD_ARGV0).arg(std::process::id().to_string()).process_group(0);
        // Remove the operator's token, address and tenancy from the child's environment, because
        // they must not apply to a long-running process.
        for (name, _) in std::env::vars_os() {
            let prefixes = ["CONSUL_HTTP_", "CONSUL_NAMESPACE", "CONSUL_PARTITION", "CONNECT_"];
            if prefixes.iter().any(|prefix| name.to_string_lossy().starts_with(prefix)) {
                command.env_remove(name);
            }
        }
        Ok(command)
    }

    /// Starts the process. Returns `None` if another command already runs it.
    pub(super) async fn start(
        name: &'static str,
        mut command: Command,
        logs: &Directory,
    ) -> Result<Option<Self>, Failure> {
        let context = &format!("Error starting the {name}");
        let lock = logs.append(&format!("{name}.lock"))?;
        match lock.try_lock() {
            Err(TryLockError::WouldBlock) => return Ok(None),
            result => result.context(context)?,
        }
        // A child inherits the lock on its log, so this waits for the child of a killed command to
        // release its ports and its data directory.
        let log = logs.append(&format!("{name}.log"))?;
        let released = timeout(STOP_TIMEOUT, async {
            while matches!(log.try_lock(), Err(TryLockError::WouldBlock)) {
                sleep(Duration::from_millis(20)).await;
            }
        });
        if released.await.is_err() {
            let text =
                format!("The previous {name} has not exited; kill it and repeat the command");
            return Err(Failure::new(text));
        }
        let log_start = log.metadata().context(context)?.len();
        let output = || log.try_clone().context(context);
        command.stdin(Stdio::null()).stdout(output()?).stderr(output()?);
        let process = command.spawn().context(context)?;
        let log_path = logs.path().join(format!("{name}.log"));
        Ok(Some(Self {
            name,
            log_path,
            tasks: JoinSet::new(),
            process,
            log,
            log_start,
            _lock: lock,
        }))
    }

    pub(super) fn signal(&self, signal: Signal) {
        // A process that was reaped has no ID, so the signal cannot reach another process.
        if let Some(pid) = self.process.id().and_then(|id| Pid::from_raw(id.try_into().ok()?)) {
            let _ = kill_process(pid, signal);
        }
    }

    pub(super) async fn stop(&mut self) {
        self.signal(Signal::TERM);
        if timeout(STOP_TIMEOUT, self.process.wait()).await.is_err() {
            drop(self.process.kill().await);
        }
    }

    /// Waits for the process to exit, and bounds its log meanwhile. This method is cancel safe.
    pub(super) async fn exited(&mut self) -> Failure {
        loop {
            match timeout(Duration::from_secs(10), self.process.wait()).await {
                Ok(Ok(status)) => return self.failure(&format!("stopped ({status})")),
                Ok(Err(error)) => return self.failure(&format!("cannot be observed ({error})")),
                Err(_) => drop(self.rotate_log()),
            }
        }
    }

    pub(super) fn has_succeeded(&mut self) -> bool {
        self.process.try_wait().ok().flatten().as_ref().is_some_and(ExitStatus::success)
    }

    fn rotate_log(&mut self) -> io::Result<()> {
        if self.log.metadata()?.len() > MAX_LOG_BYTES {
            std::fs::copy(&self.log_path, self.log_path.with_extension("log.1"))?;
            self.log.set_len(0)?;
            self.log_start = 0;
        }
        Ok(())
    }

    /// Describes `event` with the last warnings and errors of this process.
    pub(super) fn failure(&self, event: &str) -> Failure {
        let end = self.log.metadata().map_or(0, |metadata| metadata.len());
        let mut bytes = vec![0; QUOTED_BYTES as usize];
        let start = end.saturating_sub(QUOTED_BYTES).max(self.log_start);
        let length = self.log.read_at(&mut bytes, start).unwrap_or(0);
        bytes.truncate(length);
        let text = String::from_utf8_lossy(&bytes);
        let routine = ["[INFO]", "[DEBUG]", "[TRACE]", "==> Starting", "==> Log data"];
        let is_notable = |line: &&str| {
            line.starts_with(|first| first != ' ') && !routine.iter().any(|it| line.contains(it))
        };
        let lines: Vec<&str> = text.lines().rev().filter(is_notable).take(QUOTED_LINES).collect();
        let failure = Failure::new(format!(
            "The {} {event}. Fix the cause and repeat the command. Its log is {}",
            self.name,
            self.log_path.display()
        ));
        lines.iter().rev().fold(failure, |failure, line| failure.append("\n  ").append(line))
    }
}
