//! A background child process with a log file.

use std::fs::File;
use std::io;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use crate::keeper::Keeper;
use crate::{log, poll};

/// A running process. It is killed on drop unless `leave` was called.
#[derive(Debug)]
pub struct Process {
    name: String,
    child: Child,
    log: PathBuf,
    keeper: Arc<Mutex<Keeper>>,
    leave: bool,
}

impl Process {
    /// Starts `command` in a process group of its own; standard output and error are appended to
    /// `log`.
    pub(crate) fn start(
        name: &str,
        mut command: Command,
        log: PathBuf,
        keeper: Arc<Mutex<Keeper>>,
    ) -> io::Result<Self> {
        let output = File::options().create(true).append(true).open(&log)?;
        let errors = output.try_clone()?;
        command.stdin(Stdio::null()).stdout(output).stderr(errors).process_group(0);
        let child = command.spawn()?;
        keeper.lock().unwrap_or_else(PoisonError::into_inner).add(child.id())?;
        Ok(Self { name: name.to_owned(), child, log, keeper, leave: false })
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

    /// Returns all output so far.
    pub fn log(&self) -> String {
        log::read(&self.log)
    }

    /// Returns the exit status, or `None` if the process is still running.
    pub fn ended(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().ok().flatten()
    }

    /// Sends a signal by its name, such as `INT`.
    pub fn signal(&self, name: &str) -> io::Result<()> {
        let order = format!("kill -{name} {}", self.id());
        Command::new("sh").args(["-c", &order]).status().map(drop)
    }

    /// Kills the process group with SIGKILL and waits for the process to exit.
    pub fn kill(&mut self) -> io::Result<()> {
        let order = format!("kill -9 -{}", self.id());
        Command::new("sh").args(["-c", &order]).stderr(Stdio::null()).status()?;
        self.child.kill()?;
        self.child.wait().map(drop)
    }

    /// Waits for the process to exit, up to a timeout.
    pub fn wait(&mut self, within: Duration) -> Result<ExitStatus, String> {
        let outcome = poll::until(within, || self.ended().ok_or(()));
        outcome.map_err(|()| format!("{} is still running after {within:?}", self.name))
    }

    /// Keeps the process running when this handle is dropped.
    pub fn leave(&mut self) {
        self.leave = true;
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if self.leave {
            return;
        }
        if self.ended().is_none() {
            drop(self.kill());
        }
        let mut keeper = self.keeper.lock().unwrap_or_else(PoisonError::into_inner);
        drop(keeper.drop_group(self.child.id()));
    }
}
