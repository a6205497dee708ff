//! Spawns a program in its own process group, with stdout and stderr merged into one pipe.

use std::process::Stdio;

use model::Str;
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::{
    net::unix::pipe,
    process::{Child, Command},
};

use crate::{dial::describe_io_error, launcher};

/// A running child process.
#[derive(Debug)]
pub struct Program {
    pub child: Child,
    /// Merged stdout and stderr of the process and its children.
    pub output: pipe::Receiver,
    /// Guard that kills the process group on drop.
    pub group: ProcessGroup,
}

/// The process group of a running program. Dropping it kills the group, so that neither a timeout
/// nor the removal of the check leaves a process behind.
#[derive(Debug)]
pub struct ProcessGroup(Option<Pid>);

impl ProcessGroup {
    /// Disables the kill on drop. Call this once the process has exited, because its PID may be
    /// reused.
    pub const fn disarm(&mut self) {
        self.0 = None;
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        if let Some(group) = self.0 {
            // An error means that the group has already exited.
            let _ = kill_process_group(group, Signal::KILL);
        }
    }
}

impl Program {
    /// Spawns `args[0]` with the remaining arguments and an empty stdin.
    pub fn start(args: &[Str]) -> Result<Self, String> {
        Self::start_with(args, |command| {
            command.stdin(Stdio::null());
        })
    }

    /// Spawns a program like [`Self::start`], but first calls `configure` to set stdin and extra
    /// environment variables.
    pub fn start_with(args: &[Str], configure: impl FnOnce(&mut Command)) -> Result<Self, String> {
        let describe = |error: std::io::Error| describe_io_error(&error);
        let (program, args) =
            args.split_first().ok_or_else(|| "no program specified".to_owned())?;
        let (reader, writer) = std::io::pipe().map_err(describe)?;
        let mut command = launcher::command(program);
        command
            .args(args.iter().map(|arg| &**arg))
            .stdout(writer.try_clone().map_err(describe)?)
            .stderr(writer)
            .process_group(0)
            .kill_on_drop(true);
        configure(&mut command);
        let child = command.spawn().map_err(describe)?;
        // `command` holds the write end, which must be closed for the reader to see EOF.
        drop(command);
        let output = pipe::Receiver::from_owned_fd(reader.into()).map_err(describe)?;
        let group = ProcessGroup(child.id().and_then(|id| Pid::from_raw(id.cast_signed())));
        Ok(Self { child, output, group })
    }
}
