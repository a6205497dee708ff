//! Starts check commands with the original open-file limit instead of the limit that the agent
//! raised. Some programs close every descriptor below the limit, which takes minutes if the limit
//! is a billion.
//!
//! The child must lower its own limit before `exec`. To do so, the agent re-executes its own binary
//! with [`LAUNCHER_ARGV0`] as `argv[0]`; that process lowers the limit and then executes the
//! command.

use std::{
    convert::Infallible, ffi::OsString, io::Write, os::unix::process::CommandExt, path::Path,
    sync::OnceLock,
};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::process::Command;

use crate::dial::describe_io_error;

/// `argv[0]` that selects launcher mode. Not a user-facing command.
pub const LAUNCHER_ARGV0: &str = "consul: check";
/// Path of the running binary, valid even if its file was replaced.
const SELF_EXE: &str = "/proc/self/exe";
/// Exit code used when the program cannot be started. It maps to the critical status.
const EXEC_FAILED_CODE: i32 = 2;

/// The soft open-file limit that the process had before it was raised.
static ORIGINAL_LIMIT: OnceLock<u64> = OnceLock::new();

/// Raises the soft open-file limit to the hard limit. With a typical default of 1024, a thousand
/// idle clients would leave no descriptor for writing a snapshot.
pub fn raise_open_file_limit() {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    // On failure, keep the current limit.
    if current != maximum
        && setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).is_ok()
        && let Some(original_limit) = current
    {
        let _ = ORIGINAL_LIMIT.set(original_limit);
    }
}

/// Sets the soft limit for this process and any program it executes. `None` selects the hard limit.
fn set_limit(soft_limit: Option<u64>) {
    let maximum = getrlimit(Resource::Nofile).maximum;
    // Best effort: run the program even if the limit cannot be set.
    let _ = setrlimit(Resource::Nofile, Rlimit { current: soft_limit.or(maximum), maximum });
}

/// Builds a command that runs `program` with the original open-file limit.
pub(crate) fn command(program: &str) -> Command {
    match ORIGINAL_LIMIT.get() {
        Some(limit) if Path::new(SELF_EXE).exists() => {
            let mut command = Command::new(SELF_EXE);
            command.arg0(LAUNCHER_ARGV0).arg(limit.to_string()).arg(program);
            command
        }
        _ => Command::new(program),
    }
}

/// Sets the open-file limit and execs the program. `arguments` are the limit, the program and its
/// arguments. Returns an exit code only if `exec` fails.
pub fn launch(mut arguments: impl Iterator<Item = OsString>) -> i32 {
    set_limit(arguments.next().and_then(|limit| limit.to_str()?.parse().ok()));
    let program = arguments.next().unwrap_or_default();
    let started: Result<Infallible, _> =
        Err(std::process::Command::new(&program).args(arguments).exec());
    let Err(error) = started;
    let program = program.to_string_lossy();
    let _ = write!(std::io::stdout(), "cannot run \"{program}\": {}", describe_io_error(&error));
    EXEC_FAILED_CODE
}
