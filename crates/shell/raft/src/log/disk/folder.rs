//! File system abstraction for the log, backed by a directory, memory or a test double.

use std::{
    collections::BTreeMap,
    fmt,
    fs::{self, File, TryLockError},
    io,
    ops::Range,
    os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use durable_file::Volume;
use parking_lot::{Mutex, MutexGuard};

use crate::kept;

mod relink;

/// Identifier of a log file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum LogFileName {
    /// An earlier segment, by its number: `raft.db.7`.
    Older(u64),
    /// The active segment: `raft.db`.
    Current,
    /// A segment that is still being created: `raft.db.tmp`.
    Temporary,
    /// The file that records the minimum expected end of the log: `raft.db.watermark`.
    Watermark,
    /// `raft.db.dropped`: a copy of the incomplete record most recently discarded from the end of
    /// the log at startup.
    Dropped,
}

impl LogFileName {
    /// Returns this file's path, given the path of [`Self::Current`].
    pub(super) fn to_path(self, current: &Path) -> PathBuf {
        let suffix = match self {
            Self::Current => return current.into(),
            Self::Temporary => "tmp".to_owned(),
            Self::Watermark => "watermark".to_owned(),
            Self::Dropped => "dropped".to_owned(),
            Self::Older(number) => number.to_string(),
        };
        current.with_extension(format!("db.{suffix}"))
    }
}

/// The directory that holds a log's files. Renames are atomic, and durable once they return.
pub(crate) trait LogDirectory: fmt::Debug + Send + Sync {
    /// Opens a file, or returns `None` if it does not exist. Fails with `ResourceBusy` if another
    /// process has locked the log.
    fn open(&self, name: LogFileName) -> io::Result<Option<Arc<dyn RandomAccessFile>>>;

    /// Creates an empty file, replacing any existing one.
    fn create(&self, name: LogFileName) -> io::Result<Arc<dyn RandomAccessFile>>;

    /// Renames a file, replacing any existing target.
    fn rename(&self, from: LogFileName, to: LogFileName) -> io::Result<()>;

    /// Unlinks a file. Open handles remain readable.
    fn remove(&self, name: LogFileName) -> io::Result<()>;

    /// Returns the numbers of the older segments, in any order.
    fn older_segments(&self) -> io::Result<Vec<u64>>;

    /// Returns `false` if `name` is missing, or is another file than `file`.
    fn is_linked(&self, _name: LogFileName, _file: &dyn RandomAccessFile) -> bool {
        true
    }

    /// Creates the directory again if it was deleted. `file` is one of its open files. Fails if
    /// another process now has its log there.
    fn recreate(&self, _file: &dyn RandomAccessFile) -> io::Result<()> {
        Ok(())
    }

    /// Durably makes a copy of the first `length` bytes of `segment` the file `name`, and records
    /// the damage. Any other file of that name is set aside.
    fn relink(
        &self,
        _name: LogFileName,
        _segment: &dyn RandomAccessFile,
        _length: u64,
    ) -> io::Result<Arc<dyn RandomAccessFile>> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Moves a file that is not part of the log to where no start reads it.
    fn set_aside(&self, _name: LogFileName) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Takes the new path of the active segment, after the directory was renamed.
    fn moved_to(&self, _path: &Path) {}

    /// Releases the inter-process lock.
    fn unlock(&self) {}

    /// Returns the virtual time that a commit takes in a simulation.
    fn commit_delay(&self) -> Duration {
        Duration::ZERO
    }
}

/// A random-access file.
pub(crate) trait RandomAccessFile: fmt::Debug + Send + Sync {
    fn len(&self) -> io::Result<u64>;

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()>;

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()>;

    fn set_len(&self, length: u64) -> io::Result<()>;

    fn sync(&self) -> io::Result<()>;

    /// Returns the metadata of a file in a real file system.
    fn metadata(&self) -> Option<fs::Metadata> {
        None
    }

    /// Extends the file with zeros to the end of `range`, where supported. Existing data is
    /// preserved.
    fn preallocate(&self, _range: Range<u64>) {}

    /// Drops cached pages so that reads reflect the disk. After a failed sync, the OS may treat
    /// unwritten pages as clean.
    fn drop_page_cache(&self) {}

    /// Like [`Self::drop_page_cache`] for a reader beside the writer. It must not sync, because the
    /// OS reports a failed write to only one caller.
    fn drop_clean_pages(&self) {}
}

/// A log directory, locked against other processes until [`LogDirectory::unlock`].
#[derive(Debug)]
pub(super) struct FsDirectory {
    /// The path of [`LogFileName::Current`].
    path: Mutex<PathBuf>,
    locks: Mutex<Locks>,
    /// The file system on which the log was opened.
    volume: Volume,
}

/// File handles that hold the inter-process locks. A lock belongs to one open file description, so
/// this process can still open the same files again.
#[derive(Debug, Default)]
struct Locks {
    current: Option<Arc<File>>,
    temporary: Option<Arc<File>>,
}

impl FsDirectory {
    pub(super) fn new(path: &Path) -> Self {
        let volume = Volume::of(path.parent().unwrap_or(path));
        Self { path: Mutex::new(path.into()), locks: Mutex::default(), volume }
    }

    fn path(&self, name: LogFileName) -> PathBuf {
        name.to_path(&self.path.lock())
    }

    fn locks(&self) -> MutexGuard<'_, Locks> {
        self.locks.lock()
    }
}

fn is_same_file(a: &fs::Metadata, b: &fs::Metadata) -> bool {
    (a.dev(), a.ino()) == (b.dev(), b.ino())
}

fn lock(file: &File) -> io::Result<()> {
    file.try_lock().map_err(|error| match error {
        TryLockError::WouldBlock => io::ErrorKind::ResourceBusy.into(),
        TryLockError::Error(error) => error,
    })
}

impl LogDirectory for FsDirectory {
    fn open(&self, name: LogFileName) -> io::Result<Option<Arc<dyn RandomAccessFile>>> {
        let path = self.path(name);
        let file = match File::options().read(true).write(true).open(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            file => Arc::new(file?),
        };
        let mut locks = self.locks();
        if name == LogFileName::Current && locks.current.is_none() {
            lock(&file)?;
            // The previous lock holder may have rotated the log since this file was opened, in
            // which case the locked file is no longer `raft.db`.
            if fs::metadata(&path)?.ino() != file.metadata()?.ino() {
                return Err(io::ErrorKind::ResourceBusy.into());
            }
            locks.current = Some(file.clone());
        }
        Ok(Some(Arc::new(LogFile(file))))
    }

    fn create(&self, name: LogFileName) -> io::Result<Arc<dyn RandomAccessFile>> {
        // Owner-only permissions, because the files contain secrets.
        let mut options = File::options();
        options.read(true).write(true).create(true).truncate(false).mode(0o600);
        if name != LogFileName::Temporary {
            let file = options.truncate(true).open(self.path(name))?;
            return Ok(Arc::new(LogFile(Arc::new(file))));
        }
        let mut locks = self.locks();
        if let Some(abandoned) = locks.temporary.take() {
            abandoned.unlock()?;
        }
        let path = self.path(name);
        // Earlier releases created the log under the temporary name and then hard-linked it to
        // `raft.db`. After a crash both names may refer to the live log, which must not be
        // truncated below.
        if let (Some(current), Ok(existing)) = (&locks.current, fs::metadata(&path))
            && current.metadata()?.ino() == existing.ino()
        {
            fs::remove_file(&path)?;
        }
        let file = Arc::new(options.open(path)?);
        // Truncate only after locking, because another process may be creating the file.
        lock(&file)?;
        file.set_len(0)?;
        locks.temporary = Some(file.clone());
        Ok(Arc::new(LogFile(file)))
    }

    fn rename(&self, from: LogFileName, to: LogFileName) -> io::Result<()> {
        fs::rename(self.path(from), self.path(to))?;
        let mut locks = self.locks();
        if (from, to) == (LogFileName::Temporary, LogFileName::Current) {
            locks.current = locks.temporary.take();
        }
        let path = self.path(to);
        let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty());
        File::open(directory.unwrap_or_else(|| Path::new(".")))?.sync_all()
    }

    fn remove(&self, name: LogFileName) -> io::Result<()> {
        fs::remove_file(self.path(name))
    }

    fn older_segments(&self) -> io::Result<Vec<u64>> {
        let path = self.path(LogFileName::Current);
        let Some(directory) = path.parent() else { return Ok(Vec::new()) };
        let prefix = format!("{}.", path.file_name().unwrap_or_default().to_string_lossy());
        let mut numbers = Vec::new();
        for file in fs::read_dir(directory)? {
            let name = file?.file_name();
            let number = name.to_str().and_then(|name| name.strip_prefix(&prefix));
            numbers.extend(number.and_then(|number| number.parse::<u64>().ok()));
        }
        Ok(numbers)
    }

    fn is_linked(&self, name: LogFileName, file: &dyn RandomAccessFile) -> bool {
        match fs::metadata(self.path(name)) {
            Ok(found) => file.metadata().is_none_or(|open| is_same_file(&found, &open)),
            Err(error) => !durable_file::is_missing(&error),
        }
    }

    fn recreate(&self, file: &dyn RandomAccessFile) -> io::Result<()> {
        self.recreate_directory(file)
    }

    fn relink(
        &self,
        name: LogFileName,
        segment: &dyn RandomAccessFile,
        length: u64,
    ) -> io::Result<Arc<dyn RandomAccessFile>> {
        Ok(Arc::new(LogFile(self.install_copy(name, segment, length)?)))
    }

    fn set_aside(&self, name: LogFileName) -> io::Result<()> {
        kept::set_aside_foreign(&self.path(name))
    }

    fn moved_to(&self, path: &Path) {
        *self.path.lock() = path.into();
    }

    fn unlock(&self) {
        let Locks { current, temporary } = std::mem::take(&mut *self.locks());
        for file in [current, temporary].into_iter().flatten() {
            // Unlock explicitly, because readers may keep the file open. If unlocking fails, the
            // lock is released when the last reader closes the file.
            let _ = file.unlock();
        }
    }
}

#[derive(Debug)]
struct LogFile(Arc<File>);

impl RandomAccessFile for LogFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.0.read_exact_at(out, offset)
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        fail::fail_point!("raft-file-write", |_| Err(io::ErrorKind::StorageFull.into()));
        self.0.write_all_at(data, offset)
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.0.set_len(length)
    }

    fn sync(&self) -> io::Result<()> {
        fail::fail_point!("raft-file-sync", |_| Err(io::ErrorKind::Other.into()));
        self.0.sync_data()
    }

    fn metadata(&self) -> Option<fs::Metadata> {
        self.0.metadata().ok()
    }

    /// Writes the zeros. `fallocate` only reserves blocks, so the first sync of each block would
    /// also have to write file system metadata.
    fn preallocate(&self, Range { start, end }: Range<u64>) {
        // Linux can cache a larger write as one folio, all of which each later append marks dirty.
        const PAGE: &[u8] = &[0; 4096];
        // Ignore errors, because preallocation is only an optimization. If the disk is full, the
        // next write reports it.
        let Ok(length) = self.len() else { return };
        let _ = (start.max(length)..end).step_by(PAGE.len()).try_for_each(|offset| {
            self.0.write_all_at(&PAGE[..PAGE.len().min((end - offset) as usize)], offset)
        });
    }

    fn drop_page_cache(&self) {
        // Sync first, because only clean pages can be dropped. Errors are ignored here; the next
        // commit reports them again.
        let _ = self.0.sync_data();
        self.drop_clean_pages();
    }

    fn drop_clean_pages(&self) {
        let _ = rustix::fs::fadvise(&*self.0, 0, None, rustix::fs::Advice::DontNeed);
    }
}

/// An in-memory log directory.
#[derive(Debug, Default)]
pub(super) struct MemoryDirectory(Mutex<BTreeMap<LogFileName, Arc<MemoryFile>>>);

#[derive(Debug, Default)]
struct MemoryFile(Mutex<Vec<u8>>);

impl MemoryDirectory {
    fn files(&self) -> MutexGuard<'_, BTreeMap<LogFileName, Arc<MemoryFile>>> {
        self.0.lock()
    }
}

impl LogDirectory for MemoryDirectory {
    fn open(&self, name: LogFileName) -> io::Result<Option<Arc<dyn RandomAccessFile>>> {
        Ok(self.files().get(&name).map(|file| file.clone() as Arc<dyn RandomAccessFile>))
    }

    fn create(&self, name: LogFileName) -> io::Result<Arc<dyn RandomAccessFile>> {
        let file = Arc::<MemoryFile>::default();
        self.files().insert(name, file.clone());
        Ok(file)
    }

    fn rename(&self, from: LogFileName, to: LogFileName) -> io::Result<()> {
        let mut files = self.files();
        let file = files.remove(&from).ok_or(io::ErrorKind::NotFound)?;
        files.insert(to, file);
        Ok(())
    }

    fn remove(&self, name: LogFileName) -> io::Result<()> {
        self.files().remove(&name).map(drop).ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn older_segments(&self) -> io::Result<Vec<u64>> {
        let number = |name: &LogFileName| {
            if let LogFileName::Older(number) = name { Some(*number) } else { None }
        };
        Ok(self.files().keys().filter_map(number).collect())
    }
}

impl MemoryFile {
    fn bytes(&self) -> MutexGuard<'_, Vec<u8>> {
        self.0.lock()
    }
}

impl RandomAccessFile for MemoryFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.bytes().len() as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let bytes = self.bytes();
        let existing =
            usize::try_from(offset).ok().and_then(|start| bytes.get(start..)?.get(..out.len()));
        out.copy_from_slice(existing.ok_or(io::ErrorKind::UnexpectedEof)?);
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let start = usize::try_from(offset).map_err(|_| io::ErrorKind::StorageFull)?;
        let mut bytes = self.bytes();
        let end = start.checked_add(data.len()).ok_or(io::ErrorKind::StorageFull)?;
        if bytes.len() < end {
            bytes.resize(end, 0);
        }
        bytes[start..end].copy_from_slice(data);
        Ok(())
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        let length = usize::try_from(length).map_err(|_| io::ErrorKind::StorageFull)?;
        self.bytes().resize(length, 0);
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}
