//! The backup files that one server of one cluster has saved in a directory.
//!
//! A file is named `LABEL-OWNER-NUMBER-TIME.snap`, and gets this name only once it is synced and
//! verified. `OWNER` separates the servers and clusters that share a directory. `NUMBER` orders the
//! files, because the clock can jump. No file with another name is read or deleted.

use std::{
    collections::BTreeSet,
    fs::{self, DirBuilder, File},
    io::{self, BufReader, ErrorKind, Write},
    os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt},
    path::{Path, PathBuf},
    time::Duration,
};

use bytes::Bytes;
use model::Timestamp;
use sha2::{Digest, Sha256};
use state::{Archive, ArchiveMeta};

const MAX_LABEL_CHARS: usize = 128;
/// Space that a backup leaves free for the Raft log, unless a tenth of the file system is less.
const MAX_RESERVED_BYTES: u64 = 1 << 30;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Series {
    pub(super) directory: PathBuf,
    prefix: String,
}

/// The properties of a file that any change to it alters: inode, size and change time.
pub(super) type Stamp = (u64, u64, i64, i64);

/// The backups that a series keeps.
#[derive(Clone, Copy, Debug)]
pub(super) struct Retention {
    pub(super) newest: usize,
    /// Number of earlier days whose last backup is kept. Only days that have a backup count, so
    /// neither a downtime nor a jump of the clock deletes more.
    pub(super) days: usize,
}

impl Retention {
    /// Selects from `files`, which are ordered newest first.
    fn select<'f>(self, files: impl Iterator<Item = &'f Path>) -> BTreeSet<&'f Path> {
        let mut days = BTreeSet::new();
        let mut kept = BTreeSet::new();
        for (position, path) in files.enumerate() {
            let time = path.to_str().and_then(|text| text.rsplit('-').next());
            let day = time.and_then(|time| time.split('T').next());
            let is_last_of_day = days.len() <= self.days && days.insert(day);
            if position < self.newest || is_last_of_day {
                kept.insert(path);
            }
        }
        kept
    }
}

impl Series {
    /// Names a series. `label` is for the operator, and `owner` is unique.
    pub(super) fn new(directory: &Path, label: &str, owner: &str) -> Self {
        let safe = |it: char| if it.is_ascii_alphanumeric() || it == '-' { it } else { '_' };
        let label: String = label.chars().take(MAX_LABEL_CHARS).map(safe).collect();
        let hash = Sha256::digest(owner);
        let owner = hash.iter().take(6).fold(0, |sum, byte| (sum << 8) | u64::from(*byte));
        Self { directory: directory.to_owned(), prefix: format!("{label}-{owner:012x}-") }
    }

    /// Returns the store index, the age and the path of the newest intact backup.
    pub(super) fn newest(&self, now: Timestamp) -> io::Result<Option<(u64, Duration, PathBuf)>> {
        Ok(self.list()?.into_iter().find_map(|(_, path)| {
            let meta = verify(&path).ok()?;
            // Take the absolute age, so that a backup with a future timestamp does not postpone the
            // next one until the clock reaches that time.
            Some((
                meta.index,
                Duration::from_millis(
                    meta.saved_millis()?.abs_diff(now.0.unsigned_abs() / 1_000_000),
                ),
                path,
            ))
        }))
    }

    /// Like [`Self::add_with`], for an archive that arrives in chunks.
    pub(super) fn add(
        &self,
        mut chunks: impl Iterator<Item = io::Result<Bytes>>,
        now: Timestamp,
        data_dir: Option<&Path>,
    ) -> io::Result<PathBuf> {
        self.add_with(|to| chunks.try_for_each(|chunk| to.write_all(&chunk?)), now, data_dir)
    }

    /// Saves the archive that `content` writes. A failure leaves no file, so that retries do not
    /// accumulate them.
    pub(super) fn add_with(
        &self,
        content: impl FnOnce(&mut dyn Write) -> io::Result<()>,
        now: Timestamp,
        data_dir: Option<&Path>,
    ) -> io::Result<PathBuf> {
        if !self.directory.is_dir() {
            call(|| DirBuilder::new().recursive(true).mode(0o700).create(&self.directory))?;
            sync_directory(&self.directory.join(".."))?;
        }
        let number = self.list()?.first().map_or(1, |(last, _)| last + 1);
        let time = Timestamp(now.0 - now.0 % 1_000_000_000).to_string().replace(['-', ':'], "");
        let path = self.directory.join(format!("{}{number:06}-{time}.snap", self.prefix));
        let partial = self.directory.join(format!(".{}partial", self.prefix));
        // Remove the partial file that a server may have left if it was killed during a backup.
        remove(&partial)?;
        write(&partial, content, data_dir)
            .and_then(|()| verify(&partial))
            .and_then(|_| call(|| fs::rename(&partial, &path)))
            .inspect_err(|_| drop(remove(&partial)))?;
        sync_directory(&self.directory).inspect_err(|_| drop(remove(&path)))?;
        Ok(path)
    }

    /// Returns the backups with their stamps, newest first.
    pub(super) fn stamps(&self) -> io::Result<Vec<(PathBuf, Stamp)>> {
        let stamp = |(_, path): (u64, PathBuf)| match fs::metadata(&path) {
            Ok(it) => Some((path, (it.ino(), it.len(), it.ctime(), it.ctime_nsec()))),
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            // Keep the file in the list, so that its verification reports the error.
            Err(_) => Some((path, Stamp::default())),
        };
        Ok(self.list()?.into_iter().filter_map(stamp).collect())
    }

    /// Deletes the backups that `retention` does not keep. A `damaged` file stays as long as an
    /// intact one would, but displaces none.
    pub(super) fn prune(&self, retention: Retention, damaged: &[PathBuf]) -> io::Result<()> {
        let files = self.list()?;
        let all = || files.iter().map(|(_, path)| path.as_path());
        let mut kept = retention.select(all());
        kept.extend(retention.select(all().filter(|path| damaged.iter().all(|it| it != path))));
        // Continue after an error, so that one protected file does not preserve all older ones.
        let results: Vec<_> = all().filter(|path| !kept.contains(path)).map(remove).collect();
        results.into_iter().find(Result::is_err).unwrap_or(Ok(()))
    }

    /// Describes a failed operation on the series, with its remedy.
    pub(super) fn explain(&self, error: &io::Error) -> String {
        let remedy = match error.kind() {
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded => "free disk space",
            ErrorKind::ReadOnlyFilesystem => {
                "mount it writable, and under systemd list it in ReadWritePaths"
            }
            ErrorKind::PermissionDenied | ErrorKind::NotADirectory | ErrorKind::AlreadyExists => {
                "make it a directory in which the agent's user can write"
            }
            _ => "check the disk and the agent's limits",
        };
        format!("{}: {error}; {remedy}, or change backup.directory", self.directory.display())
    }

    /// Returns the file that records the last success of `backup.command`.
    pub(super) fn receipt_path(&self) -> PathBuf {
        self.directory.join(format!(".{}copied", self.prefix))
    }

    /// Returns the file with the output of the last failure of `backup.command`.
    pub(super) fn output_path(&self) -> PathBuf {
        self.directory.join(format!("{}command.log", self.prefix))
    }

    /// Returns the backups with their numbers, newest first.
    fn list(&self) -> io::Result<Vec<(u64, PathBuf)>> {
        let entries = match call(|| fs::read_dir(&self.directory)) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries?,
        };
        let mut files = Vec::new();
        for entry in entries {
            let entry = entry?;
            if let Some(number) = entry.file_name().to_str().and_then(|name| self.number(name))
                && entry.file_type()?.is_file()
            {
                files.push((u64::from(number), entry.path()));
            }
        }
        files.sort_by(|a, b| b.cmp(a));
        Ok(files)
    }

    fn number(&self, name: &str) -> Option<u32> {
        let rest = name.strip_prefix(&self.prefix)?.strip_suffix("Z.snap")?;
        let (number, time) = rest.split_once('-')?;
        number.parse().ok().filter(|_| time.len() == "20060102T150405".len())
    }
}

fn write(
    path: &Path,
    content: impl FnOnce(&mut dyn Write) -> io::Result<()>,
    data_dir: Option<&Path>,
) -> io::Result<()> {
    let file = call(|| File::options().write(true).create_new(true).mode(0o600).open(path))?;
    let data_device = data_dir.and_then(|it| fs::metadata(it).ok()).map(|it| it.dev());
    let shares_disk = data_device == Some(call(|| file.metadata())?.dev());
    content(&mut BackupFile { file: &file, shares_disk })?;
    call(|| file.sync_all())
}

/// A file that leaves space for the Raft log, if they share a disk.
struct BackupFile<'f> {
    file: &'f File,
    shares_disk: bool,
}

impl Write for BackupFile<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.shares_disk {
            check_space(self.file, bytes.len() as u64)?;
        }
        call(|| self.file.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub(super) fn write_private(path: &Path, bytes: &[u8]) -> io::Result<()> {
    remove(path)?;
    File::options().write(true).create_new(true).mode(0o600).open(path)?.write_all(bytes)
}

fn sync_directory(path: &Path) -> io::Result<()> {
    let directory = call(|| File::open(path))?;
    call(|| directory.sync_all())
}

/// Makes one system call, which a test can replace with an error.
fn call<T>(operation: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    #[cfg(test)]
    tests::count_call()?;
    operation()
}

/// Fails if `bytes` would use the space that is reserved for the Raft log. All servers save the
/// same data, so backups could otherwise fill the disks of a quorum together.
fn check_space(file: &File, bytes: u64) -> io::Result<()> {
    let stats = rustix::fs::fstatvfs(file)?;
    let reserved = (stats.f_blocks.saturating_mul(stats.f_frsize) / 10).min(MAX_RESERVED_BYTES);
    if stats.f_bavail.saturating_mul(stats.f_frsize).saturating_sub(bytes) < reserved {
        let mebibytes = reserved.div_ceil(1 << 20);
        let text = format!("a backup would leave less than {mebibytes} MiB for the Raft log");
        return Err(io::Error::new(ErrorKind::StorageFull, text));
    }
    Ok(())
}

pub(super) fn verify(path: &Path) -> io::Result<ArchiveMeta> {
    let file = call(|| File::open(path))?;
    // Evict the file from the page cache, so that the verification reads the disk.
    #[cfg(target_os = "linux")]
    let _ = rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed);
    Archive::verify(&mut BufReader::new(file)).map_err(|error| {
        io::Error::new(ErrorKind::InvalidData, format!("the backup cannot be read back: {error}"))
    })
}

fn remove(path: &Path) -> io::Result<()> {
    match call(|| fs::remove_file(path)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

#[cfg(test)]
pub(super) mod tests;
