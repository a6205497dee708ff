//! Writes files that contain secrets.

use std::{
    fs::{self, File, Metadata, OpenOptions},
    io::{self, Write},
    os::{
        fd::AsFd,
        unix::fs::{FileTypeExt, MetadataExt, OpenOptionsExt},
    },
    path::{Path, PathBuf},
};

/// An owner-only file that is replaced atomically: readers see either the old or the new content.
/// Pipes and devices are written in place instead.
pub(crate) struct PrivateFile {
    file: File,
    /// Temporary path and final path of the pending rename. `None` if the file is written in place
    /// or has been committed.
    rename: Option<(PathBuf, PathBuf)>,
    is_stdout: bool,
}

/// Writes `content` to a [`PrivateFile`] and commits it.
pub(crate) fn write(path: &Path, content: &[u8]) -> io::Result<()> {
    let mut file = PrivateFile::create(path)?;
    file.append(content)?;
    file.commit()
}

/// Creates an anonymous file in the temporary directory.
pub(crate) fn create_unlinked() -> io::Result<File> {
    let path = std::env::temp_dir().join(format!("consul-{:016x}", rand::random::<u64>()));
    let file = create_new(&path)?;
    fs::remove_file(&path)?;
    Ok(file)
}

impl PrivateFile {
    /// Opens the file for writing. For a named pipe, blocks until there is a reader.
    pub(crate) fn create(path: &Path) -> io::Result<Self> {
        // `/dev/stdout` and `/dev/fd/3` are symlinks and must not be replaced, even if they point
        // to a regular file.
        let is_descriptor_path =
            ["/dev", "/dev/fd"].map(Path::new).map(Some).contains(&path.parent());
        match fs::metadata(path) {
            Ok(target) if target.is_dir() => Err(io::ErrorKind::IsADirectory.into()),
            Ok(target) if is_descriptor_path || !target.is_file() => {
                Self::open_in_place(path, &target)
            }
            _ => {
                let mut name = path.file_name().unwrap_or_default().to_owned();
                name.push(format!(".{:08x}", rand::random::<u32>()));
                let temporary = path.with_file_name(name);
                let file = create_new(&temporary)?;
                Ok(Self { file, rename: Some((temporary, path.to_owned())), is_stdout: false })
            }
        }
    }

    fn open_in_place(path: &Path, target: &Metadata) -> io::Result<Self> {
        let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty());
        let directory = fs::metadata(directory.unwrap_or_else(|| Path::new(".")))?;
        let (owner, user) = (fs::symlink_metadata(path)?.uid(), rustix::process::geteuid());
        if is_untrusted_target(directory.mode(), owner, user.as_raw()) {
            return Err(io::Error::other(
                "the path is a pipe or device owned by another user in a world-writable directory; choose another path",
            ));
        }
        let stdout = File::from(io::stdout().as_fd().try_clone_to_owned()?);
        let stdout_metadata = stdout.metadata()?;
        let is_stdout =
            (stdout_metadata.dev(), stdout_metadata.ino()) == (target.dev(), target.ino());
        let file = if is_stdout {
            stdout
        } else {
            OpenOptions::new().write(true).append(target.is_file()).open(path)?
        };
        Ok(Self { file, rename: None, is_stdout })
    }

    /// Returns `true` if the target is this process's standard output.
    pub(crate) const fn is_stdout(&self) -> bool {
        self.is_stdout
    }

    /// Returns `true` if killing the process now would leave a temporary file behind.
    pub(crate) const fn is_temporary(&self) -> bool {
        self.rename.is_some()
    }

    pub(crate) fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all(bytes)
    }

    /// Syncs the content to disk and renames the file to its final path.
    pub(crate) fn commit(mut self) -> io::Result<()> {
        let Some((temporary, path)) = &self.rename else {
            // Pipes and character devices cannot be synced.
            let kind = self.file.metadata()?.file_type();
            let can_sync = kind.is_file() || kind.is_block_device();
            return if can_sync { self.file.sync_all() } else { Ok(()) };
        };
        self.file.sync_all()?;
        fs::rename(temporary, path)?;
        self.rename = None;
        Ok(())
    }
}

impl Drop for PrivateFile {
    fn drop(&mut self) {
        if let Some((temporary, _)) = &self.rename {
            // Remove the temporary file, because it contains a secret.
            drop(fs::remove_file(temporary));
        }
    }
}

fn create_new(path: &Path) -> io::Result<File> {
    OpenOptions::new().read(true).write(true).create_new(true).mode(0o600).open(path)
}

/// Returns `true` if the target is in a world-writable directory, such as `/tmp`, and is owned by
/// neither the current user nor root. Another user could have created such a target to capture the
/// secret.
const fn is_untrusted_target(directory_mode: u32, owner: u32, user: u32) -> bool {
    directory_mode & 0o002 != 0 && owner != user && owner != 0
}

#[cfg(test)]
mod tests {
    use super::is_untrusted_target;

    #[test]
    fn distrusts_other_users_pipe_in_world_writable_dir() {
        assert!(is_untrusted_target(0o1777, 1001, 1000) && is_untrusted_target(0o777, 1001, 0));
        assert!(!is_untrusted_target(0o1777, 1000, 1000) && !is_untrusted_target(0o1777, 0, 1000));
        assert!(!is_untrusted_target(0o755, 1001, 1000));
    }
}
