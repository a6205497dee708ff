//! A temporary directory and the processes of one run. Both are cleaned up however the run ends.

use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::keeper::Keeper;
use crate::process::Process;
use crate::random::Random;

/// Cloneable handle to a run's directory. Cleanup happens when the last handle is dropped.
#[derive(Debug, Clone)]
pub struct Scratch {
    folder: PathBuf,
    keeper: Arc<Mutex<Keeper>>,
}

impl Scratch {
    /// Creates an empty directory under the system's temporary directory.
    pub fn new(purpose: &str) -> io::Result<Self> {
        let name = format!("consul-{purpose}-{}-{:06}", std::process::id(), Random::fresh_seed());
        let folder = std::env::temp_dir().join(name);
        std::fs::create_dir(&folder)?;
        let folder = folder.canonicalize()?;
        let keeper = Arc::new(Mutex::new(Keeper::start(Some(&folder))?));
        Ok(Self { folder, keeper })
    }

    pub fn folder(&self) -> &Path {
        &self.folder
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.join(name)
    }

    pub fn write(&self, name: &str, text: &str) -> io::Result<PathBuf> {
        let path = self.path(name);
        std::fs::write(&path, text)?;
        Ok(path)
    }

    /// Spawns a process that is killed at the end of the run. Its output goes to `NAME.log`.
    pub fn spawn(&self, name: &str, command: Command) -> io::Result<Process> {
        let log = self.path(&format!("{name}.log"));
        Process::start(name, command, log, Arc::clone(&self.keeper))
    }

    /// Preserves the directory after the run.
    pub fn leave_folder(&self) -> io::Result<()> {
        self.keeper().leave_folder()
    }

    /// Preserves the directory and the processes after the run.
    pub fn leave_all(&self) -> io::Result<()> {
        self.keeper().leave_all()
    }

    fn keeper(&self) -> MutexGuard<'_, Keeper> {
        self.keeper.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the total size of all files under `directory`, in bytes. Files deleted concurrently
/// count as zero.
pub fn bytes_below(directory: &Path) -> io::Result<u64> {
    let mut sum = 0;
    for file in std::fs::read_dir(directory)? {
        let file = file?;
        let bytes = match file.metadata() {
            Ok(metadata) if metadata.is_dir() => bytes_below(&file.path()),
            metadata => metadata.map(|metadata| metadata.len()),
        };
        sum += match bytes {
            Err(error) if error.kind() == io::ErrorKind::NotFound => 0,
            bytes => bytes?,
        };
    }
    Ok(sum)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dir_size_sums_nested_files() {
        let scratch = Scratch::new("bytes").unwrap();
        std::fs::create_dir(scratch.path("inner")).unwrap();
        for name in ["a", "inner/b", "inner/c"] {
            scratch.write(name, "four").unwrap();
        }
        assert_eq!(bytes_below(scratch.folder()).unwrap(), 12);
        assert!(bytes_below(&scratch.path("nowhere")).is_err());
    }
}
