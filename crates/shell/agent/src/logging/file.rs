//! Log file with rotation by age or size, used for `log_file` and the audit log. The active file
//! keeps its name; rotated files include the rotation time, as in `consul-1766000000000000000.log`.
//! If the file is moved externally, the next write creates a new one.

use std::{
    fs::{self, File, Metadata, OpenOptions},
    io::{self, Write},
    os::unix::fs::{MetadataExt, OpenOptionsExt},
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use crate::system::directory;

/// A rotating log file, written by one thread at a time.
#[derive(Debug)]
pub struct LogFile {
    config: config::LogFile,
    file: File,
    /// Device and inode numbers of the open file, used to detect that it was moved.
    identity: [u64; 2],
    created_at: SystemTime,
    size_bytes: u64,
    /// `true` for a regular file. Pipes and terminals cannot be rotated.
    is_regular_file: bool,
    /// `true` after a short write. The rest of the data must go to the same file, so rotation is
    /// postponed.
    is_mid_write: bool,
    /// The error of the last rotation, which is reported only once.
    rotation_error: Option<io::ErrorKind>,
}

impl LogFile {
    /// Opens the file for appending, creating it if needed.
    pub fn open(config: config::LogFile) -> io::Result<Self> {
        let file =
            OpenOptions::new().create(true).append(true).mode(config.mode).open(&config.path);
        let file = file.map_err(|error| directory::explain_missing(&config.path, error))?;
        let metadata = file.metadata()?;
        // Not every file system records a creation time.
        let created_at = metadata.created().unwrap_or_else(|_| SystemTime::now());
        let identity = identity(&metadata);
        let size_bytes = metadata.len();
        Ok(Self {
            config,
            file,
            identity,
            created_at,
            size_bytes,
            is_regular_file: metadata.is_file(),
            is_mid_write: false,
            rotation_error: None,
        })
    }

    /// Removes the last `length` bytes, to undo a partial write.
    ///
    /// # Errors
    /// Fails if the file cannot be truncated, for example a pipe or an append-only file.
    pub(crate) fn truncate_tail(&mut self, length: u64) -> io::Result<()> {
        let end = self.file.metadata()?.len().checked_sub(length);
        let end = end.ok_or(io::ErrorKind::InvalidInput)?;
        self.file.set_len(end)?;
        self.size_bytes = end;
        Ok(())
    }

    /// Returns `true` if the path was removed or now refers to another file.
    fn was_moved(&self) -> bool {
        let current = fs::metadata(&self.config.path);
        self.is_regular_file && current.map_or(true, |current| identity(&current) != self.identity)
    }

    fn needs_rotation(&self, now: SystemTime) -> bool {
        let age = now.duration_since(self.created_at).unwrap_or_default();
        self.is_regular_file
            && self.size_bytes > 0
            && (age >= self.config.max_age
                || self.config.max_bytes.is_some_and(|max_bytes| self.size_bytes >= max_bytes))
    }

    fn rotate(&mut self, now: SystemTime) -> io::Result<()> {
        let since_epoch = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or(Duration::ZERO);
        let rotated = self.rotated_path(&since_epoch.as_nanos().to_string());
        fs::rename(&self.config.path, rotated)?;
        self.reopen()?;
        self.remove_oldest_files()
    }

    fn reopen(&mut self) -> io::Result<()> {
        *self = Self::open(self.config.clone())?;
        Ok(())
    }

    fn rotated_path(&self, suffix: &str) -> PathBuf {
        let (stem, extension) = self.stem_and_extension();
        self.config.path.with_file_name(format!("{stem}-{suffix}.{extension}"))
    }

    fn stem_and_extension(&self) -> (String, String) {
        let text = |part: Option<&std::ffi::OsStr>| {
            part.unwrap_or_default().to_string_lossy().into_owned()
        };
        let extension = text(self.config.path.extension());
        let extension = if extension.is_empty() { "log".to_owned() } else { extension };
        (text(self.config.path.file_stem()), extension)
    }

    fn remove_oldest_files(&self) -> io::Result<()> {
        let Some(max_files) = self.config.max_files else { return Ok(()) };
        let (stem, extension) = self.stem_and_extension();
        let parse_timestamp = |name: &str| {
            let end =
                name.strip_prefix(&format!("{stem}-"))?.strip_suffix(&format!(".{extension}"))?;
            end.parse::<u128>().ok()
        };
        let directory =
            self.config.path.parent().filter(|directory| !directory.as_os_str().is_empty());
        let mut rotated: Vec<(u128, PathBuf)> =
            fs::read_dir(directory.unwrap_or_else(|| Path::new(".")))?
                .filter_map(|entry| {
                    let entry = entry.ok()?;
                    Some((parse_timestamp(&entry.file_name().to_string_lossy())?, entry.path()))
                })
                .collect();
        rotated.sort();
        let surplus = rotated.len().saturating_sub(max_files);
        // Attempt every removal before reporting the first error.
        let oldest = rotated.into_iter().take(surplus);
        let removed: Vec<_> = oldest.map(|(_, path)| fs::remove_file(path)).collect();
        removed.into_iter().collect()
    }
}

fn identity(file: &Metadata) -> [u64; 2] {
    [file.dev(), file.ino()]
}

impl Write for LogFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let now = SystemTime::now();
        // If rotation fails (full disk, directory permissions), keep writing to the old file
        // instead of losing lines.
        let rotated = match self.was_moved() {
            _ if self.is_mid_write => Ok(()),
            true => self.reopen(),
            false if self.needs_rotation(now) => self.rotate(now),
            false => Ok(()),
        };
        if let Err(error) = rotated
            && self.rotation_error.replace(error.kind()) != Some(error.kind())
        {
            // Bypass the log, because this may be its own writer.
            let path = self.config.path.display();
            let _ = writeln!(
                io::stderr(),
                "failed to rotate {path}: {error}; its files grow beyond their limits until the \
                 agent can create, rename and delete files in that directory"
            );
        }
        self.is_mid_write = false;
        let written = self.file.write(bytes)?;
        self.is_mid_write = written < bytes.len();
        self.size_bytes = self.size_bytes.saturating_add(written as u64);
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    fn count_files(directory: &Path) -> usize {
        fs::read_dir(directory).unwrap().count()
    }

    #[test]
    fn rotates_and_prunes_oldest_files() {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("consul-notes.log"), "not ours").unwrap();
        let config = config::LogFile {
            path: directory.path().join("consul.log"),
            max_age: Duration::from_secs(86_400),
            max_bytes: Some(4),
            max_files: Some(2),
            mode: 0o600,
        };
        let mut log = LogFile::open(config.clone()).unwrap();
        for line in ["one\n", "two\n", "three\n", "four\n", "five\n"] {
            log.write_all(line.as_bytes()).unwrap();
        }
        assert_eq!(fs::read_to_string(&config.path).unwrap(), "five\n");
        // The directory holds the unrelated file, the active log and two rotated logs.
        assert_eq!(count_files(directory.path()), 4);
        let mode = fs::metadata(&config.path).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);

        // After a restart the file is appended to, and rotated once it is too old.
        let mut log = LogFile::open(config::LogFile { max_bytes: None, ..config.clone() }).unwrap();
        log.write_all(b"six\n").unwrap();
        assert_eq!(fs::read_to_string(&config.path).unwrap(), "five\nsix\n");
        log.created_at = SystemTime::now() - Duration::from_secs(86_401);
        log.write_all(b"seven\n").unwrap();
        assert_eq!(fs::read_to_string(&config.path).unwrap(), "seven\n");
        assert_eq!(count_files(directory.path()), 4);
    }

    #[test]
    fn reopens_after_external_move() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        // This directory is named like a rotated log, but removing it as a file fails.
        fs::create_dir(path("consul-1.log")).unwrap();
        let config = config::LogFile {
            path: path("consul.log"),
            max_age: Duration::from_secs(86_400),
            max_bytes: Some(4),
            max_files: Some(1),
            mode: 0o600,
        };
        let mut log = LogFile::open(config).unwrap();
        log.write_all(b"one\n").unwrap();
        fs::rename(path("consul.log"), path("kept")).unwrap();
        log.write_all(b"two\n").unwrap();
        let read = |name: &str| fs::read_to_string(path(name)).unwrap();
        assert_eq!((read("kept"), read("consul.log")), ("one\n".to_owned(), "two\n".to_owned()));
        for line in ["three\n", "four\n"] {
            log.write_all(line.as_bytes()).unwrap();
            assert_eq!(read("consul.log"), line);
        }
        assert_eq!(
            count_files(directory.path()),
            4,
            "expected the directory, the moved file, one rotated log and the active log"
        );
    }
}
