//! Writes files that contain secrets.

use std::{
    fs::{self, File, Metadata, OpenOptions},
    io::{self, Write},
    os::{
        fd::AsFd,
        unix::fs::{FileTypeExt, MetadataExt, OpenOptionsExt},
    },
    path::Path,
};

use durable_file::{Mode, Replacement};

/// An owner-only file that is replaced atomically: readers see either the old or the new content.
/// Pipes and devices are written in place instead.
pub(crate) enum PrivateFile {
    Temporary(Replacement),
    InPlace { file: File, is_stdout: bool },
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
    let file =
        OpenOptions::new().read(true).write(true).create_new(true).mode(0o600).open(&path)?;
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
            _ => Replacement::create(path, Mode::Private).map(Self::Temporary),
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
        Ok(Self::InPlace { file, is_stdout })
    }

    /// Returns `true` if the target is this process's standard output.
    pub(crate) const fn is_stdout(&self) -> bool {
        matches!(self, Self::InPlace { is_stdout: true, .. })
    }

    /// Returns `true` if killing the process now would leave a temporary file behind.
    pub(crate) const fn is_temporary(&self) -> bool {
        matches!(self, Self::Temporary(_))
    }

    pub(crate) fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        match self {
            Self::Temporary(replacement) => replacement.file().write_all(bytes),
            Self::InPlace { file, .. } => file.write_all(bytes),
        }
    }

    /// Makes the content durable under its final path.
    pub(crate) fn commit(self) -> io::Result<()> {
        match self {
            Self::Temporary(replacement) => replacement.commit(),
            Self::InPlace { file, .. } => {
                // Pipes and character devices cannot be synced.
                let kind = file.metadata()?.file_type();
                if kind.is_file() || kind.is_block_device() { file.sync_all() } else { Ok(()) }
            }
        }
    }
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
