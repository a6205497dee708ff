//! The temporary directory and child processes of one test run. Both are cleaned up even if the run
//! panics or is killed.

use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::process::Process;
use crate::random::Random;
use crate::reaper::Reaper;

/// Cloneable handle to a run's directory. Cleanup happens when the last handle is dropped.
#[derive(Debug, Clone)]
pub struct Scratch {
    dir: PathBuf,
    reaper: Arc<Mutex<Reaper>>,
}

impl Scratch {
    /// Creates an empty directory under the system's temporary directory.
    pub fn new(purpose: &str) -> io::Result<Self> {
        let name = format!("consul-{purpose}-{}-{:06}", std::process::id(), Random::fresh_seed());
        let dir = std::env::temp_dir().join(name);
        std::fs::create_dir(&dir)?;
        let dir = dir.canonicalize()?;
        let reaper = Arc::new(Mutex::new(Reaper::start(Some(&dir))?));
        Ok(Self { dir, reaper })
    }

    pub fn dir(&self) -> &Path {
        &self.dir
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.join(name)
    }

    pub fn write(&self, name: &str, text: &str) -> io::Result<PathBuf> {
        let path = self.path(name);
        std::fs::write(&path, text)?;
        Ok(path)
    }

    /// Spawns a process that is killed at the end of the run. Its output goes to `NAME.log`.
    pub fn spawn(&self, name: &str, command: Command) -> io::Result<Process> {
        let log = self.path(&format!("{name}.log"));
        Process::start(name, command, log, Arc::clone(&self.reaper))
    }

    /// Preserves the directory after the run.
    pub fn keep_dir(&self) -> io::Result<()> {
        self.reaper().keep_dir()
    }

    fn reaper(&self) -> MutexGuard<'_, Reaper> {
        self.reaper.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the total size of all files under `directory`, in bytes. Files deleted concurrently
/// count as zero.
pub fn dir_size(directory: &Path) -> io::Result<u64> {
    let mut sum = 0;
    for file in std::fs::read_dir(directory)? {
        let file = file?;
        let bytes = match file.metadata() {
            Ok(metadata) if metadata.is_dir() => dir_size(&file.path()),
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
        assert_eq!(dir_size(scratch.dir()).unwrap(), 12);
        assert!(dir_size(&scratch.path("nowhere")).is_err());
    }
}
