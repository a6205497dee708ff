//! Starting the program of a check with the limit of open files that this process found, not with
//! what it raised that to. Some programs go through all numbers below their limit to close what
//! they inherited, which takes minutes where the limit is a billion.
//!
//! Only the new process itself can lower its limit before it becomes the program. So it is this
//! binary, started under [another name](LAUNCHER), that does both.

use std::{
    convert::Infallible, ffi::OsString, io::Write, os::unix::process::CommandExt, path::Path,
};

use tokio::process::Command;

use super::dial::reason;
use crate::system::open_files;

/// The name of this binary when it is to become another program. It is no command that one types.
pub const LAUNCHER: &str = "consul: check";
/// This binary, even if its file was replaced.
const OWN: &str = "/proc/self/exe";
/// Exit code when the program cannot be started: critical.
const FAILED: i32 = 2;

/// A command that starts `program`.
pub(super) fn command(program: &str) -> Command {
    match open_files::found() {
        Some(limit) if Path::new(OWN).exists() => {
            let mut command = Command::new(OWN);
            command.arg0(LAUNCHER).arg(limit.to_string()).arg(program);
            command
        }
        _ => Command::new(program),
    }
}

/// Becomes a program: `arguments` are the limit of open files, the program and its arguments.
/// Returns only if it cannot be started, with the exit code.
pub fn launch(mut arguments: impl Iterator<Item = OsString>) -> i32 {
    open_files::limit(arguments.next().and_then(|limit| limit.to_str()?.parse().ok()));
    let program = arguments.next().unwrap_or_default();
    let started: Result<Infallible, _> =
        Err(std::process::Command::new(&program).args(arguments).exec());
    let Err(error) = started;
    let program = program.to_string_lossy();
    let _ = write!(std::io::stdout(), "cannot run \"{program}\": {}", reason(&error));
    FAILED
}
