//! The `pid_file` setting: a file that holds the process ID while the agent runs.

use std::{fs, io, path::PathBuf};

/// A PID file, removed on drop.
#[derive(Debug)]
pub(crate) struct PidFile(PathBuf);

/// An error from writing the PID file.
#[derive(Debug, thiserror::Error)]
#[error("pid_file {path}: {cause}")]
pub(crate) struct PidFileError {
    path: String,
    cause: io::Error,
}

impl PidFile {
    /// Writes the file, overwriting any stale one left by a crash.
    pub(crate) fn write(path: PathBuf) -> Result<Self, PidFileError> {
        match fs::write(&path, std::process::id().to_string()) {
            Ok(()) => Ok(Self(path)),
            Err(cause) => Err(PidFileError { path: path.display().to_string(), cause }),
        }
    }
}

impl Drop for PidFile {
    fn drop(&mut self) {
        // The file may already have been removed.
        let _ = fs::remove_file(&self.0);
    }
}
