//! Exclusive lock on the data directory. `<data_dir>/agent.lock` is locked while the agent runs and
//! contains its process ID.

use std::{
    fs::{DirBuilder, File, TryLockError},
    io::{self, Read, Write},
    os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt},
    path::{Path, PathBuf},
    sync::Arc,
};

use durable_file::mirror::Mirror;

use crate::StartError;

const LOCK_FILE: &str = "agent.lock";
/// Maximum length of a process ID, in digits.
const MAX_PID_DIGITS: u64 = 20;

/// The lock on a data directory, released on drop, and the mirror of its small files.
#[derive(Debug)]
pub(crate) struct DataDir {
    lock: File,
    directory: PathBuf,
    pub(crate) mirror: Arc<Mirror>,
}

impl DataDir {
    /// Locks the directory, creating it with owner-only permissions if needed. Must be called
    /// before any other access to the directory.
    ///
    /// # Errors
    ///
    /// Fails if the directory cannot be created or written, or another agent holds the lock.
    pub(crate) fn acquire(directory: &Path) -> Result<Self, StartError> {
        let lock = Self::lock(directory)?;
        // This file describes the previous holder of the lock, and rarely exists.
        let _ = std::fs::remove_file(directory.join(model::agent_ca::DAMAGE_FILE));
        Ok(Self { lock, directory: directory.to_owned(), mirror: Mirror::new(directory) })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.directory
    }

    /// Locks the directory again if the lock file was deleted or replaced, and then returns `true`.
    pub(crate) fn renew_lock(&mut self) -> Result<bool, StartError> {
        let is_lost = match std::fs::metadata(self.directory.join(LOCK_FILE)) {
            Ok(found) => self
                .lock
                .metadata()
                .is_ok_and(|own| (own.dev(), own.ino()) != (found.dev(), found.ino())),
            Err(error) => durable_file::is_missing(&error),
        };
        if is_lost {
            let failed = |cause| StartError::Data { path: self.directory.clone(), cause };
            self.mirror.recreate_root().map_err(failed)?;
            self.lock = Self::lock(&self.directory)?;
        }
        Ok(is_lost)
    }

    fn lock(directory: &Path) -> Result<File, StartError> {
        let failed = |path: &Path, cause| StartError::Data {
            path: path.to_owned(),
            cause: add_user_context(cause),
        };
        if directory.exists() && !directory.is_dir() {
            return Err(StartError::NotDirectory { path: directory.to_owned() });
        }
        let created = DirBuilder::new().recursive(true).mode(0o700).create(directory);
        created.map_err(|cause| failed(directory, cause))?;
        let path = directory.join(LOCK_FILE);
        let mut options = File::options();
        options.read(true).write(true).create(true).truncate(false).mode(0o600);
        let mut lock = options.open(&path).map_err(|cause| failed(&path, cause))?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                let path = directory.to_owned();
                let process = describe_lock_holder(&lock);
                return Err(StartError::InUse { path, process });
            }
            Err(TryLockError::Error(cause)) => return Err(failed(&path, cause)),
        }
        // The process ID is only informational, so ignore errors such as a full disk.
        let _ = lock.set_len(0).and_then(|()| write!(lock, "{}", std::process::id()));
        Ok(lock)
    }
}

/// Converts a bind error into [`StartError::AlreadyRunning`] if another agent holds the lock on
/// this data directory. In that case the bind error's advice to choose other ports would not help.
pub(crate) fn explain_bind_error(error: StartError, directory: Option<&Path>) -> StartError {
    let lock = match (&error, directory) {
        (StartError::Bind { .. } | StartError::BindDns { .. }, Some(directory)) => {
            File::open(directory.join(LOCK_FILE)).ok()
        }
        _ => None,
    };
    match (lock, directory) {
        (Some(lock), Some(path))
            if matches!(lock.try_lock_shared(), Err(TryLockError::WouldBlock)) =>
        {
            StartError::AlreadyRunning {
                process: describe_lock_holder(&lock),
                path: path.to_owned(),
            }
        }
        _ => error,
    }
}

/// Adds the effective user to a permission error, as it often differs from the invoking user.
fn add_user_context(cause: io::Error) -> io::Error {
    if cause.kind() != io::ErrorKind::PermissionDenied {
        return cause;
    }
    let id = rustix::process::geteuid().as_raw().to_string();
    let users = std::fs::read_to_string("/etc/passwd").unwrap_or_default();
    let user_name = users.lines().find_map(|line| {
        let mut fields = line.split(':');
        let name = fields.next()?;
        (fields.nth(1)? == id).then(|| name.to_owned())
    });
    let user = user_name.unwrap_or_else(|| format!("with UID {id}"));
    io::Error::new(cause.kind(), format!("{cause} for the user {user}"))
}

/// Describes the process that holds the lock, for error messages.
fn describe_lock_holder(lock: &File) -> String {
    let mut text = String::new();
    // Another program may have written the file, so show only a valid number.
    let _ = lock.take(MAX_PID_DIGITS).read_to_string(&mut text);
    text.parse::<u32>().map(|process| format!(" (process {process})")).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn second_lock_fails_and_names_the_holder() {
        let directory = tempfile::tempdir().unwrap();
        let first = DataDir::acquire(directory.path()).unwrap();
        let error = DataDir::acquire(directory.path()).unwrap_err().to_string();
        assert_eq!(
            error,
            format!(
                "data directory \"{}\" is in use by another agent (process {}); stop that agent or give this one another data directory",
                directory.path().display(),
                std::process::id()
            )
        );
        let port_taken = || StartError::BindDns { cause: io::ErrorKind::AddrInUse.into() };
        let text = explain_bind_error(port_taken(), Some(directory.path())).to_string();
        let begin = format!("this agent is already running (process {}): ", std::process::id());
        assert!(text.starts_with(&begin), "{text}");
        drop(first);
        let text = explain_bind_error(port_taken(), Some(directory.path())).to_string();
        assert!(text.starts_with("failed to listen for DNS"), "{text}");
        assert!(DataDir::acquire(directory.path()).is_ok());
    }
}
