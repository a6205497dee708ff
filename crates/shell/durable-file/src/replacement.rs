//! A temporary file that takes the place of its target.

use std::{
    fs::{self, File, Permissions},
    hash::{BuildHasher, RandomState},
    io::{self, ErrorKind, Write},
    os::unix::fs::{OpenOptionsExt, PermissionsExt},
    path::{Path, PathBuf},
};

/// The permissions of the new file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Access for the owner only.
    Private,
    /// Read and write access, as far as the umask allows.
    Umask,
    /// These permission bits, regardless of the umask.
    Exact(u32),
}

/// Replaces a file that has only one writer at a time, through `NAME.new`.
pub fn replace(path: &Path, bytes: &[u8], mode: Mode) -> io::Result<()> {
    let temporary = with_suffix(path, ".new");
    // Do not reuse a file that a crash has left, because its permissions may be wider.
    match fs::remove_file(&temporary) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
        _ => Replacement::open(path, temporary, mode)?.commit_with(bytes),
    }
}

/// Replaces a file in a directory that other programs may write to.
pub fn replace_shared(path: &Path, bytes: &[u8], mode: Mode) -> io::Result<()> {
    Replacement::create(path, mode)?.commit_with(bytes)
}

/// Makes the creation, renaming or deletion of `path` durable.
pub fn sync_parent(path: &Path) -> io::Result<()> {
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    let directory = File::open(parent.unwrap_or_else(|| Path::new(".")));
    let Err(error) = directory.and_then(|directory| directory.sync_all()) else { return Ok(()) };
    // A write-only directory cannot be opened, and some network file systems cannot sync a
    // directory. Sync the whole file system then.
    #[cfg(target_os = "linux")]
    if matches!(error.kind(), ErrorKind::PermissionDenied | ErrorKind::InvalidInput)
        && let Ok(file) = File::open(path)
    {
        return rustix::fs::syncfs(file).map_err(io::Error::from);
    }
    Err(error)
}

/// The new content of a file, written in parts. Dropping it without a commit deletes the content.
#[derive(Debug)]
pub struct Replacement {
    file: File,
    target: PathBuf,
    temporary: PathBuf,
    is_renamed: bool,
}

impl Replacement {
    /// Creates the temporary file under a random name.
    pub fn create(path: &Path, mode: Mode) -> io::Result<Self> {
        let random = RandomState::new().hash_one(path) >> 32;
        Self::open(path, with_suffix(path, &format!(".{random:08x}")), mode)
    }

    fn open(path: &Path, temporary: PathBuf, mode: Mode) -> io::Result<Self> {
        let initial = if mode == Mode::Umask { 0o666 } else { 0o600 };
        let file = File::options().write(true).create_new(true).mode(initial).open(&temporary)?;
        let replacement = Self { file, target: path.to_owned(), temporary, is_renamed: false };
        if let Mode::Exact(bits) = mode {
            replacement.file.set_permissions(Permissions::from_mode(bits))?;
        }
        Ok(replacement)
    }

    pub const fn file(&self) -> &File {
        &self.file
    }

    /// Replaces the target. After an error, the target may have either content.
    pub fn commit(mut self) -> io::Result<()> {
        self.file.sync_all()?;
        fs::rename(&self.temporary, &self.target)?;
        self.is_renamed = true;
        sync_parent(&self.target)
    }

    /// Appends `bytes`, and commits.
    pub fn commit_with(mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all(bytes)?;
        self.commit()
    }
}

impl Drop for Replacement {
    fn drop(&mut self) {
        if !self.is_renamed {
            drop(fs::remove_file(&self.temporary));
        }
    }
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.file_name().unwrap_or_default().to_owned();
    name.push(suffix);
    path.with_file_name(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn content_and_mode(path: &Path) -> (String, u32) {
        let mode = fs::metadata(path).unwrap().permissions().mode() & 0o777;
        (fs::read_to_string(path).unwrap(), mode)
    }

    #[test]
    fn leftover_of_a_crash_is_neither_reused_nor_followed() {
        let directory = tempfile::tempdir().unwrap();
        let [path, leftover, other] = ["a", "a.new", "b"].map(|it| directory.path().join(it));
        replace(&other, b"other", Mode::Exact(0o666)).unwrap();
        std::os::unix::fs::symlink(&other, &leftover).unwrap();
        replace(&path, b"secret", Mode::Private).unwrap();
        assert_eq!(content_and_mode(&path), ("secret".to_owned(), 0o600));
        assert_eq!(content_and_mode(&other), ("other".to_owned(), 0o666));
        assert!(!leftover.is_symlink());
    }

    #[test]
    fn failed_or_dropped_replacement_leaves_no_file() {
        let directory = tempfile::tempdir().unwrap();
        let [path, occupied] = ["a", "b"].map(|it| directory.path().join(it));
        let abandoned = Replacement::create(&path, Mode::Private).unwrap();
        replace_shared(&path, b"whole", Mode::Umask).unwrap();
        abandoned.file().write_all(b"half").unwrap();
        drop(abandoned);
        fs::create_dir(&occupied).unwrap();
        assert!(replace(&occupied, b"new", Mode::Private).is_err());
        assert_eq!(content_and_mode(&path).0, "whole");
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 2);
    }

    #[test]
    fn syncs_the_working_directory_for_a_bare_name() {
        sync_parent(Path::new("backup.snap")).unwrap();
        assert!(sync_parent(Path::new("absent/backup.snap")).is_err());
    }
}
