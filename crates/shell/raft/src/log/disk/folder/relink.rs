//! Gives an open segment its name again. Linux cannot link a deleted file, so it is copied.

use std::{
    fs::{self, File},
    io::{self, Write},
    os::unix::fs::{MetadataExt, OpenOptionsExt},
    path::Path,
    sync::Arc,
};

use super::{FsDirectory, LogFileName, RandomAccessFile, is_same_file, lock};
use crate::kept;

const COPY_BYTES: u64 = 256 << 10;
/// Extension of an unfinished copy. A start would take `raft.db.tmp` for the active segment.
const COPY_EXTENSION: &str = "db.copy";

impl FsDirectory {
    pub(super) fn recreate_directory(&self, file: &dyn RandomAccessFile) -> io::Result<()> {
        let current = self.path(LogFileName::Current);
        let directory = current.parent().unwrap_or(&current);
        // A file that still has a name may be on a volume that returns at the next boot, and then
        // hides every write to a copy.
        if file.metadata().is_none_or(|file| file.nlink() > 0) {
            self.volume.require_at(directory)?;
        }
        durable_file::create_directories(directory)?;
        if current.try_exists()? { self.require_unused(&current) } else { Ok(()) }
    }

    pub(super) fn install_copy(
        &self,
        name: LogFileName,
        segment: &dyn RandomAccessFile,
        length: u64,
    ) -> io::Result<Arc<File>> {
        let path = self.path(name);
        let is_replaced = path.try_exists()?;
        let unfinished = self.path(LogFileName::Current).with_extension(COPY_EXTENSION);
        let install = || {
            let copy = write_copy(&unfinished, segment, length)?;
            if name == LogFileName::Current {
                lock(&copy)?;
            }
            if is_replaced {
                kept::set_aside_foreign(&path)?;
            }
            fs::rename(&unfinished, &path)?;
            durable_file::sync_parent(&path).map(|()| Arc::new(copy))
        };
        let copy = install().inspect_err(|_| drop(fs::remove_file(&unfinished)))?;
        if name == LogFileName::Current {
            let former = self.locks().current.replace(copy.clone());
            // Readers keep the former file open, and an operator may move it back.
            drop(former.map(|former| former.unlock()));
        }
        let cause = if is_replaced { "replaced" } else { "deleted or moved" };
        let damage = format!("{}: it was {cause} while the server ran", path.display());
        failures::notice!(
            error,
            damage,
            "rewrote a lost Raft file; find the program that changes data_dir"
        );
        kept::record_damage(path.parent().unwrap_or(&path), &damage);
        Ok(copy)
    }

    /// Fails if another process has opened `path` as its log.
    fn require_unused(&self, path: &Path) -> io::Result<()> {
        let found = File::open(path)?;
        let own = self.locks().current.as_ref().map(|own| own.metadata()).transpose()?;
        if own.zip(found.metadata().ok()).is_some_and(|(own, found)| is_same_file(&own, &found)) {
            return Ok(());
        }
        lock(&found).map_err(|error| match error.kind() {
            io::ErrorKind::ResourceBusy => {
                io::Error::other("it was replaced by the log of another agent, which must stop")
            }
            _ => error,
        })
    }
}

fn write_copy(path: &Path, segment: &dyn RandomAccessFile, length: u64) -> io::Result<File> {
    // Owner-only permissions, because the file contains secrets.
    let mut copy = File::options()
        .read(true)
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(path)?;
    // A segment that was also truncated is left to the verification of the copy.
    let length = length.min(segment.len()?);
    let mut block = Vec::new();
    for offset in (0..length).step_by(COPY_BYTES as usize) {
        block.resize((length - offset).min(COPY_BYTES) as usize, 0);
        segment.read(offset, &mut block)?;
        copy.write_all(&block)?;
    }
    copy.sync_all().map(|()| copy)
}
