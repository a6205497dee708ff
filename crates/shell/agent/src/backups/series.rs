//! The backup files that one server of one cluster has saved in a directory.
//!
//! A file is named `LABEL-OWNER-NUMBER-TIME.snap`, and gets this name only once it is synced and
//! verified. `OWNER` separates the servers and clusters that share a directory. `NUMBER` orders the
//! files, because the clock can jump. No file with another name is read or deleted.

use std::{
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

impl Series {
    /// Names a series. `label` is for the operator, and `owner` is unique.
    pub(super) fn new(directory: &Path, label: &str, owner: &str) -> Self {
        let safe = |it: char| if it.is_ascii_alphanumeric() || it == '-' { it } else { '_' };
        let label: String = label.chars().take(MAX_LABEL_CHARS).map(safe).collect();
        let hash = Sha256::digest(owner);
        let owner = hash.iter().take(6).fold(0, |sum, byte| (sum << 8) | u64::from(*byte));
        Self { directory: directory.to_owned(), prefix: format!("{label}-{owner:012x}-") }
    }

    /// Returns the store index and the age of the newest intact backup.
    pub(super) fn newest(&self, now: Timestamp) -> io::Result<Option<(u64, Duration)>> {
        Ok(self.list()?.iter().find_map(|(_, path)| {
            let meta = verify(path).ok()?;
            // Take the absolute age, so that a backup with a future timestamp does not postpone the
            // next one until the clock reaches that time.
            Some((
                meta.index,
                Duration::from_millis(
                    meta.saved_millis()?.abs_diff(now.0.unsigned_abs() / 1_000_000),
                ),
            ))
        }))
    }

    /// Saves an archive. A failure leaves no partial file.
    pub(super) fn add(
        &self,
        chunks: impl Iterator<Item = io::Result<Bytes>>,
        now: Timestamp,
        data_dir: Option<&Path>,
    ) -> io::Result<PathBuf> {
        if !self.directory.is_dir() {
            DirBuilder::new().recursive(true).mode(0o700).create(&self.directory)?;
            File::open(self.directory.join(".."))?.sync_all()?;
        }
        let number = self.list()?.first().map_or(1, |(last, _)| last + 1);
        let time = Timestamp(now.0 - now.0 % 1_000_000_000).to_string().replace(['-', ':'], "");
        let path = self.directory.join(format!("{}{number:06}-{time}.snap", self.prefix));
        let partial = self.directory.join(format!(".{}partial", self.prefix));
        // Remove the partial file that a server may have left if it was killed during a backup.
        remove(&partial)?;
        write(&partial, chunks, data_dir)
            .and_then(|()| verify(&partial))
            .and_then(|_| fs::rename(&partial, &path))
            .inspect_err(|_| drop(remove(&partial)))?;
        File::open(&self.directory)?.sync_all()?;
        Ok(path)
    }

    pub(super) fn is_empty(&self) -> io::Result<bool> {
        Ok(self.list()?.is_empty())
    }

    /// Deletes all but the newest `retain` backups.
    pub(super) fn prune(&self, retain: usize) -> io::Result<()> {
        self.list()?.iter().skip(retain).try_for_each(|(_, path)| remove(path))
    }

    /// Returns the backups with their numbers, newest first.
    fn list(&self) -> io::Result<Vec<(u64, PathBuf)>> {
        let entries = match fs::read_dir(&self.directory) {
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
    chunks: impl Iterator<Item = io::Result<Bytes>>,
    data_dir: Option<&Path>,
) -> io::Result<()> {
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(path)?;
    let data_device = data_dir.and_then(|it| fs::metadata(it).ok()).map(|it| it.dev());
    let shares_disk = data_device == Some(file.metadata()?.dev());
    for chunk in chunks {
        let chunk = chunk?;
        if shares_disk {
            check_space(&file, chunk.len() as u64)?;
        }
        file.write_all(&chunk)?;
    }
    file.sync_all()?;
    // Evict the file from the page cache, so that the verification reads the disk.
    #[cfg(target_os = "linux")]
    let _ = rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed);
    Ok(())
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

fn verify(path: &Path) -> io::Result<ArchiveMeta> {
    Archive::verify(&mut BufReader::new(File::open(path)?)).map_err(|error| {
        io::Error::new(ErrorKind::InvalidData, format!("the backup cannot be read back: {error}"))
    })
}

fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

#[cfg(test)]
mod tests;
