//! A background child process with a log file.

use std::fs::File;
use std::io;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use crate::reaper::Reaper;
use crate::{log, poll};

/// A running process. It is killed on drop unless `detach` was called.
#[derive(Debug)]
pub struct Process {
    name: String,
    child: Child,
    log: PathBuf,
    reaper: Arc<Mutex<Reaper>>,
    detach: bool,
}

impl Process {
    /// Spawns `command` in a new process group, appending its stdout and stderr to `log`.
    pub(crate) fn start(
        name: &str,
        mut command: Command,
        log: PathBuf,
        reaper: Arc<Mutex<Reaper>>,
    ) -> io::Result<Self> {
        let output = File::options().create(true).append(true).open(&log)?;
        let errors = output.try_clone()?;
        command.stdin(Stdio::null()).stdout(output).stderr(errors).process_group(0);
        let child = command.spawn()?;
        reaper.lock().unwrap_or_else(PoisonError::into_inner).add_group(child.id())?;
        Ok(Self { name: name.to_owned(), child, log, reaper, detach: false })
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the process ID, which is also the process group ID.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    pub fn log_path(&self) -> &Path {
        &self.log
    }

    /// Returns everything that the process has written to its log file so far.
    pub fn log(&self) -> String {
        log::read(&self.log)
    }

    /// Waits until the log contains `text` at least `count` times. Panics on timeout.
    #[track_caller]
    pub fn wait_for_log(&self, text: &str, count: usize) {
        if let Err(error) = poll::until(poll::WAIT_TIMEOUT, || self.has_logged(text, count)) {
            panic!("{}: {text:?}: {error}\n{}", self.name, self.log());
        }
    }

    /// Fails unless the log contains `text` at least `count` times.
    pub(crate) fn has_logged(&self, text: &str, count: usize) -> Result<(), String> {
        let found = self.log().matches(text).count();
        if found >= count { Ok(()) } else { Err(format!("logged {found} of {count} times")) }
    }

    /// Returns the exit status, or `None` if the process is still running.
    pub fn exit_status(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().ok().flatten()
    }

    /// Sends a signal by its name, such as `INT`.
    pub fn send_signal(&self, name: &str) -> io::Result<()> {
        let script = format!("kill -{name} {}", self.id());
        Command::new("sh").args(["-c", &script]).status().map(drop)
    }

    /// Kills the process group with SIGKILL and waits for the process to exit.
    pub fn kill(&mut self) -> io::Result<()> {
        let script = format!("kill -9 -{}", self.id());
        Command::new("sh").args(["-c", &script]).stderr(Stdio::null()).status()?;
        self.child.kill()?;
        self.child.wait().map(drop)
    }

    /// Waits up to `timeout` for the process to exit.
    pub fn wait(&mut self, timeout: Duration) -> Result<ExitStatus, String> {
        let outcome = poll::until(timeout, || self.exit_status().ok_or(()));
        outcome.map_err(|()| format!("{} is still running after {timeout:?}", self.name))
    }

    /// Keeps the process running when this handle is dropped.
    pub fn detach(&mut self) {
        self.detach = true;
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if self.detach {
            return;
        }
        if self.exit_status().is_none() {
            drop(self.kill());
        }
        let mut reaper = self.reaper.lock().unwrap_or_else(PoisonError::into_inner);
        drop(reaper.remove_group(self.child.id()));
    }
}
