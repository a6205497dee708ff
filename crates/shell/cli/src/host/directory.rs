//! A directory whose files are created atomically and never overwritten.

use std::fs::{DirBuilder, File, Permissions};
use std::io::{self, Read, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt, fchown};
use std::path::PathBuf;

use rustix::fs::{AtFlags, Mode, OFlags, linkat, mkdirat, openat, renameat, unlinkat};
use rustix::io::Errno;

use super::account::Account;
use crate::report::Failure;

const MAX_FILE_BYTES: u64 = 1 << 20;

/// A directory that is created by the first write.
///
/// If it belongs to another account, that account can replace any entry while root works in it.
/// Every step below `base` therefore uses a descriptor and refuses symbolic links.
#[derive(Clone, Debug)]
pub(crate) struct Directory {
    /// The trusted start of the path, which `owner` cannot redirect with a symbolic link.
    base: PathBuf,
    below: Vec<String>,
    owner: Option<Account>,
}

impl Directory {
    pub(super) const fn new(base: PathBuf, owner: Option<Account>) -> Self {
        Self { base, below: Vec::new(), owner }
    }

    pub(crate) fn subdirectory(&self, name: &str) -> Self {
        let mut directory = self.clone();
        directory.below.push(name.to_owned());
        directory
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.below.iter().fold(self.base.clone(), |path, name| path.join(name))
    }

    /// Returns the text of a file, or `None` if it does not exist.
    pub(crate) fn read(&self, name: &str) -> Result<Option<String>, Failure> {
        let read = || {
            let file = self.open_file(name)?;
            let metadata = file.metadata()?;
            if !metadata.is_file() || metadata.len() > MAX_FILE_BYTES {
                return Err(io::Error::other("not a regular file of at most 1 MiB; move it away"));
            }
            io::read_to_string(file.take(MAX_FILE_BYTES))
        };
        match read() {
            Ok(text) => Ok(Some(text)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(self.failure("reading", name, &error)),
        }
    }

    /// Creates a file with the permissions `mode`. Returns `false` if it already has this content,
    /// and fails if it has another.
    pub(crate) fn create(&self, name: &str, content: &str, mode: u32) -> Result<bool, Failure> {
        // Publish the file with a hard link, which unlike a rename fails if the name exists.
        let linked = self.write(name, content, mode, |directory, temporary| {
            linkat(directory, temporary, directory, name, AtFlags::empty())
        });
        match linked {
            Ok(()) => Ok(true),
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => {
                Err(self.failure("writing", name, &error))
            }
            Err(_) if self.read(name)?.as_deref() == Some(content) => Ok(false),
            Err(_) => Err(Failure::new(format!(
                "{} already exists with other content and was not changed; if it is no longer \
                 needed, move it away and repeat the command",
                self.path().join(name).display()
            ))),
        }
    }

    /// Creates or replaces a private file in which a command records its own state.
    pub(crate) fn replace(&self, name: &str, content: &str) -> Result<(), Failure> {
        self.replace_with_mode(name, content, 0o600)
    }

    pub(crate) fn replace_with_mode(
        &self,
        name: &str,
        content: &str,
        mode: u32,
    ) -> Result<(), Failure> {
        let renamed = self.write(name, content, mode, |directory, temporary| {
            renameat(directory, temporary, directory, name)
        });
        renamed.map_err(|error| self.failure("writing", name, &error))
    }

    /// Creates the directory if necessary, and sets its permissions.
    pub(super) fn set_mode(&self, mode: u32) -> Result<(), Failure> {
        let changed =
            self.open(true).and_then(|it| it.set_permissions(Permissions::from_mode(mode)));
        changed.map_err(|error| self.failure("creating", "", &error))
    }

    /// Deletes a file, or a directory with its contents, if it exists. A mount point is emptied.
    pub(super) fn remove(&self, name: &str) -> Result<(), Failure> {
        let remove = || {
            let directory = self.open(false)?;
            // Go through the descriptor, so that no symbolic link in the path is followed.
            // `remove_dir_all` follows none below it.
            let path = format!("/proc/self/fd/{}/{}", directory.as_raw_fd(), entry_name(name)?);
            if std::fs::symlink_metadata(&path)?.is_dir() {
                std::fs::remove_dir_all(&path).or_else(|error| allow_emptied(&path, error))?;
            } else {
                std::fs::remove_file(&path)?;
            }
            directory.sync_all()
        };
        let is_gone = |it: &io::Error| it.kind() == io::ErrorKind::NotFound;
        match remove() {
            Err(error) if !is_gone(&error) => Err(self.failure("deleting", name, &error)),
            _ => Ok(()),
        }
    }

    /// Lists the entries, sorted by name. A directory that cannot be read has none.
    pub(super) fn names(&self) -> Vec<String> {
        let entries = std::fs::read_dir(self.path()).into_iter().flatten().flatten();
        let mut names: Vec<_> =
            entries.filter_map(|it| it.file_name().into_string().ok()).collect();
        names.sort();
        names
    }

    pub(super) fn open_file(&self, name: &str) -> io::Result<File> {
        // Use `NONBLOCK`, because the entry may be a named pipe, which would wait for a writer.
        self.open_entry(&self.open(false)?, name, OFlags::NONBLOCK)
    }

    /// Opens or creates a private file for appending.
    pub(super) fn append(&self, name: &str) -> Result<File, Failure> {
        let flags = OFlags::RDWR | OFlags::CREATE | OFlags::APPEND;
        let file = self.open(true).and_then(|directory| self.open_entry(&directory, name, flags));
        file.map_err(|error| self.failure("opening", name, &error))
    }

    fn write(
        &self,
        name: &str,
        content: &str,
        mode: u32,
        publish: impl FnOnce(&File, &str) -> Result<(), Errno>,
    ) -> io::Result<()> {
        let temporary = format!(".{}.tmp", entry_name(name)?);
        let directory = self.open(true)?;
        // The temporary file has a fixed name, so that the next write removes one that a killed
        // command left behind. Lock the directory, so that concurrent commands do not share it.
        directory.lock()?;
        let discard = || unlinkat(&directory, &temporary, AtFlags::empty()).unwrap_or_default();
        discard();
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL;
        let written = self.open_entry(&directory, &temporary, flags).and_then(|mut file| {
            file.write_all(content.as_bytes())?;
            file.set_permissions(Permissions::from_mode(mode))?;
            self.set_owner(&file)?;
            file.sync_all()?;
            Ok(publish(&directory, &temporary)?)
        });
        discard();
        written.and_then(|()| directory.sync_all())
    }

    fn open(&self, create: bool) -> io::Result<File> {
        if create && !self.base.exists() {
            DirBuilder::new().recursive(true).mode(0o700).create(&self.base)?;
            self.set_owner(&File::open(&self.base)?)?;
        }
        let mut directory = File::open(&self.base)?;
        for name in &self.below {
            if create {
                match mkdirat(&directory, entry_name(name)?, Mode::RWXU) {
                    Ok(()) => directory.sync_all()?,
                    Err(Errno::EXIST) => {}
                    Err(error) => return Err(error.into()),
                }
            }
            directory = self.open_entry(&directory, name, OFlags::DIRECTORY)?;
            // Give an empty directory that root owns to the owner. It was just created, or a
            // command was killed between creating it and changing its owner.
            let is_empty = || rustix::fs::Dir::read_from(&directory).map(|all| all.count() <= 2);
            if create && directory.metadata()?.uid() == 0 && is_empty()? {
                self.set_owner(&directory)?;
            }
        }
        Ok(directory)
    }

    fn open_entry(&self, directory: &File, name: &str, mut flags: OFlags) -> io::Result<File> {
        flags.set(OFlags::NOFOLLOW, self.owner.is_some());
        let mode = Mode::RUSR | Mode::WUSR;
        match openat(directory, entry_name(name)?, flags | OFlags::CLOEXEC, mode) {
            Ok(descriptor) => Ok(descriptor.into()),
            Err(Errno::LOOP | Errno::NOTDIR) if self.owner.is_some() => {
                Err(io::Error::other(format!(
                    "{name} is a symbolic link or has the wrong type, and root follows no link in \
                     another user's directory; move it away"
                )))
            }
            Err(error) => Err(error.into()),
        }
    }

    fn set_owner(&self, file: &File) -> io::Result<()> {
        self.owner.as_ref().map_or(Ok(()), |owner| fchown(file, Some(owner.uid), Some(owner.gid)))
    }

    fn failure(&self, action: &str, name: &str, error: &io::Error) -> Failure {
        let remedy = match error.kind() {
            io::ErrorKind::PermissionDenied => "; run the command as the owner of the directory",
            io::ErrorKind::ResourceBusy => "; unmount what is mounted there and repeat the command",
            io::ErrorKind::StorageFull => "; free some disk space and repeat the command",
            _ => "",
        };
        let path = self.path().join(name);
        Failure::new(format!("Error {action} {}: {error}{remedy}", path.display()))
    }
}

/// Accepts the failure to delete a mount point, if it is empty. A mount further down ends the
/// deletion with the same error, and leaves files.
fn allow_emptied(path: &str, error: io::Error) -> io::Result<()> {
    if error.kind() == io::ErrorKind::ResourceBusy && std::fs::read_dir(path)?.next().is_none() {
        return Ok(());
    }
    Err(error)
}

fn entry_name(name: &str) -> io::Result<&str> {
    if name.contains('/') || matches!(name, "" | "." | "..") {
        return Err(io::Error::other("not a valid file name"));
    }
    Ok(name)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn create_is_repeatable_and_never_overwrites() {
        let base = tempfile::tempdir().unwrap();
        let directory = Directory::new(base.path().join("a"), None).subdirectory("b");
        assert_eq!(directory.read("file"), Ok(None));
        assert!(!base.path().join("a").exists());
        assert_eq!(directory.create("file", "one", 0o600), Ok(true));
        std::fs::write(directory.path().join(".file.tmp"), "of a killed command").unwrap();
        assert_eq!(directory.create("file", "one", 0o600), Ok(false));
        let error = directory.create("file", "two", 0o600).unwrap_err();
        assert!(error.to_string().contains("already exists with other content"));
        assert_eq!(directory.read("file").unwrap().unwrap(), "one");
        assert_eq!(directory.path().join("file").metadata().unwrap().mode() & 0o777, 0o600);
        assert_eq!(directory.path().read_dir().unwrap().count(), 1);
        assert!(directory.create("../file", "one", 0o600).is_err());
    }

    #[test]
    fn busy_directory_counts_as_deleted_only_if_it_is_empty() {
        let base = tempfile::tempdir().unwrap();
        let path = base.path().to_str().unwrap();
        assert!(allow_emptied(path, io::ErrorKind::ResourceBusy.into()).is_ok());
        assert!(allow_emptied(path, io::ErrorKind::PermissionDenied.into()).is_err());
        std::fs::write(base.path().join("token"), "secret").unwrap();
        assert!(allow_emptied(path, io::ErrorKind::ResourceBusy.into()).is_err());
    }

    #[test]
    fn follows_no_link_in_the_directory_of_another_account() {
        let [base, outside] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let target = outside.path().join("target");
        std::fs::write(&target, "private").unwrap();
        symlink(outside.path(), base.path().join("directory")).unwrap();
        symlink(&target, base.path().join("file")).unwrap();
        symlink(&target, base.path().join(".file.tmp")).unwrap();
        let metadata = target.metadata().unwrap();
        let owner = Account { uid: metadata.uid(), gid: metadata.gid(), home: PathBuf::new() };
        let directory = Directory::new(base.path().to_owned(), Some(owner));
        let below = directory.subdirectory("directory");
        for error in [
            directory.read("file").unwrap_err(),
            directory.create("file", "new", 0o600).unwrap_err(),
            below.create("other", "new", 0o600).unwrap_err(),
            below.read("target").unwrap_err(),
        ] {
            assert!(error.to_string().contains("symbolic link"), "{error}");
        }
        assert!(below.remove("target").is_err());
        directory.remove("directory").unwrap();
        directory.replace("file", "new").unwrap();
        assert_eq!(std::fs::read_to_string(target).unwrap(), "private");
        assert_eq!(outside.path().read_dir().unwrap().count(), 1);
    }
}
