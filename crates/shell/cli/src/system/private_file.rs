//! Files with secrets in them.

use std::{
    fs::{self, File, Metadata, OpenOptions},
    io::{self, Write},
    os::{
        fd::AsFd,
        unix::fs::{FileTypeExt, MetadataExt, OpenOptionsExt},
    },
    path::{Path, PathBuf},
};

/// A file that is being written for its owner alone. Readers see the old content or the new one,
/// never a part. A pipe or a device is written into instead, and never replaced.
pub(crate) struct PrivateFile {
    file: File,
    /// The temporary path and the final one, until the file is renamed.
    rename: Option<(PathBuf, PathBuf)>,
    is_stdout: bool,
}

/// Writes a whole [`PrivateFile`].
pub(crate) fn write(path: &Path, content: &[u8]) -> io::Result<()> {
    let mut file = PrivateFile::create(path)?;
    file.append(content)?;
    file.commit()
}

/// A file without a name in the directory for temporary files.
pub(crate) fn unlinked() -> io::Result<File> {
    let path = std::env::temp_dir().join(format!("consul-{:016x}", rand::random::<u64>()));
    let file = create_new(&path)?;
    fs::remove_file(&path)?;
    Ok(file)
}

impl PrivateFile {
    /// For a named pipe, this waits for a reader.
    pub(crate) fn create(path: &Path) -> io::Result<Self> {
        // `/dev/stdout` and `/dev/fd/3` are links, also where they lead to a regular file.
        let names_descriptor =
            ["/dev", "/dev/fd"].map(Path::new).map(Some).contains(&path.parent());
        match fs::metadata(path) {
            Ok(target) if target.is_dir() => Err(io::ErrorKind::IsADirectory.into()),
            Ok(target) if names_descriptor || !target.is_file() => Self::in_place(path, &target),
            _ => {
                let mut name = path.file_name().unwrap_or_default().to_owned();
                name.push(format!(".{:08x}", rand::random::<u32>()));
                let temporary = path.with_file_name(name);
                let file = create_new(&temporary)?;
                Ok(Self { file, rename: Some((temporary, path.to_owned())), is_stdout: false })
            }
        }
    }

    fn in_place(path: &Path, target: &Metadata) -> io::Result<Self> {
        let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty());
        let directory = fs::metadata(directory.unwrap_or_else(|| Path::new(".")))?;
        let (owner, user) = (fs::symlink_metadata(path)?.uid(), rustix::process::geteuid());
        if may_be_planted(directory.mode(), owner, user.as_raw()) {
            return Err(io::Error::other(
                "it is a pipe or device of another user in a directory that everybody can write to; choose another path",
            ));
        }
        let stdout = File::from(io::stdout().as_fd().try_clone_to_owned()?);
        let own = stdout.metadata()?;
        let is_stdout = (own.dev(), own.ino()) == (target.dev(), target.ino());
        let file = match is_stdout {
            true => stdout,
            false => OpenOptions::new().write(true).append(target.is_file()).open(path)?,
        };
        Ok(Self { file, rename: None, is_stdout })
    }

    /// Whether the content goes to the standard output of this process.
    pub(crate) const fn is_stdout(&self) -> bool {
        self.is_stdout
    }

    /// Whether a temporary file would be left behind if the process were killed.
    pub(crate) const fn is_temporary(&self) -> bool {
        self.rename.is_some()
    }

    pub(crate) fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all(bytes)
    }

    /// Makes the content durable, and puts the file in its place.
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
            // It holds a secret, and nobody will look for it.
            drop(fs::remove_file(temporary));
        }
    }
}

fn create_new(path: &Path) -> io::Result<File> {
    OpenOptions::new().read(true).write(true).create_new(true).mode(0o600).open(path)
}

/// Whether another user may have put a pipe or a link there, as in `/tmp`, to receive the secret.
const fn may_be_planted(directory_mode: u32, owner: u32, user: u32) -> bool {
    directory_mode & 0o002 != 0 && owner != user && owner != 0
}

#[cfg(test)]
mod tests {
    use super::may_be_planted;

    #[test]
    fn only_another_users_pipe_in_a_world_writable_directory_is_distrusted() {
        assert!(may_be_planted(0o1777, 1001, 1000) && may_be_planted(0o777, 1001, 0));
        assert!(!may_be_planted(0o1777, 1000, 1000) && !may_be_planted(0o1777, 0, 1000));
        assert!(!may_be_planted(0o755, 1001, 1000));
    }
}
