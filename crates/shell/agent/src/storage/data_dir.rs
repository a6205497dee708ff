//! The data directory belongs to one agent at a time: `<data_dir>/agent.lock` is locked as long as
//! the agent runs, and contains its process id.

use std::{
    fs::{DirBuilder, File, TryLockError},
    io::{self, Read, Write},
    os::unix::fs::{DirBuilderExt, OpenOptionsExt},
    path::Path,
};

use crate::StartError;

const LOCK: &str = "agent.lock";
/// Length of the longest process id, in digits.
const DIGITS: u64 = 20;

/// The lock on a data directory. Dropping it lets another agent have the directory.
#[derive(Debug)]
pub(crate) struct DataDir {
    _lock: File,
}

impl DataDir {
    /// Takes the directory before anything in it is read or changed. If it is made here, only the
    /// agent's user may look into it.
    ///
    /// # Errors
    /// When it cannot be made or written, or another agent has it.
    pub(crate) fn take(directory: &Path) -> Result<Self, StartError> {
        let failed = |path: &Path, cause| StartError::Data {
            path: path.to_owned(),
            cause: with_user(cause),
        };
        if directory.exists() && !directory.is_dir() {
            return Err(StartError::NotDirectory { path: directory.to_owned() });
        }
        let made = DirBuilder::new().recursive(true).mode(0o700).create(directory);
        made.map_err(|cause| failed(directory, cause))?;
        let path = directory.join(LOCK);
        let mut options = File::options();
        options.read(true).write(true).create(true).truncate(false).mode(0o600);
        let mut lock = options.open(&path).map_err(|cause| failed(&path, cause))?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                let (path, process) = (directory.to_owned(), holder(&lock));
                return Err(StartError::InUse { path, process });
            }
            Err(TryLockError::Error(cause)) => return Err(failed(&path, cause)),
        }
        // Only the lock counts; the process id in the file is for people. So an error, as on a full
        // disk, does not matter.
        let _ = lock.set_len(0).and_then(|()| write!(lock, "{}", std::process::id()));
        Ok(Self { _lock: lock })
    }
}

/// The reason why a port is taken, if it is that this agent was started before: then its other
/// ports would be taken as well, and choosing others is no help.
pub(crate) fn or_runs_already(error: StartError, directory: Option<&Path>) -> StartError {
    let lock = match (&error, directory) {
        (StartError::Bind { .. } | StartError::BindDns { .. }, Some(directory)) => {
            File::open(directory.join(LOCK)).ok()
        }
        _ => None,
    };
    match (lock, directory) {
        (Some(lock), Some(path))
            if matches!(lock.try_lock_shared(), Err(TryLockError::WouldBlock)) =>
        {
            StartError::RunsAlready { process: holder(&lock), path: path.to_owned() }
        }
        _ => error,
    }
}

/// A refusal with the user whom it concerns: often it is not the one who typed the command.
fn with_user(cause: io::Error) -> io::Error {
    if cause.kind() != io::ErrorKind::PermissionDenied {
        return cause;
    }
    let id = rustix::process::geteuid().as_raw().to_string();
    let users = std::fs::read_to_string("/etc/passwd").unwrap_or_default();
    let named = users.lines().find_map(|line| {
        let mut fields = line.split(':');
        let name = fields.next()?;
        (fields.nth(1)? == id).then(|| name.to_owned())
    });
    let user = named.unwrap_or_else(|| format!("number {id}"));
    io::Error::new(cause.kind(), format!("{cause} for the user {user}"))
}

/// The process that holds the lock, for an error message.
fn holder(lock: &File) -> String {
    let mut text = String::new();
    // Another program may have written the file: if it is no number, nothing is shown.
    let _ = lock.take(DIGITS).read_to_string(&mut text);
    text.parse::<u32>().map(|process| format!(" (process {process})")).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_has_one_holder_who_is_named() {
        let directory = tempfile::tempdir().unwrap();
        let first = DataDir::take(directory.path()).unwrap();
        let refused = DataDir::take(directory.path()).unwrap_err().to_string();
        assert_eq!(
            refused,
            format!(
                "data directory \"{}\" is in use by another agent (process {}); stop that agent or give this one another data directory",
                directory.path().display(),
                std::process::id()
            )
        );
        let port_taken = || StartError::BindDns { cause: io::ErrorKind::AddrInUse.into() };
        let text = or_runs_already(port_taken(), Some(directory.path())).to_string();
        let begin = format!("this agent already runs (process {}): ", std::process::id());
        assert!(text.starts_with(&begin), "{text}");
        drop(first);
        let text = or_runs_already(port_taken(), Some(directory.path())).to_string();
        assert!(text.starts_with("failed to listen for DNS"), "{text}");
        assert!(DataDir::take(directory.path()).is_ok());
    }
}
