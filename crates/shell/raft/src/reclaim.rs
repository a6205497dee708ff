//! Releases the disk space of deleted files gradually.
//!
//! The OS frees a deleted file's blocks and cached pages when the file is last closed. Each new
//! snapshot makes an older snapshot obsolete, along with a similar amount of log. Freeing all of
//! that at once would delay the log's syncs, and thus all writes.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::MetadataExt,
    path::Path,
    sync::{Arc, OnceLock},
    time::Duration,
};

use crate::rt::{CancellableSleep, Worker};

/// Number of bytes truncated from a deleted file in one step. Equal to the size of a log segment.
const CHUNK_BYTES: u64 = 8 << 20;
/// Delay after freeing each chunk of a file.
const STEP_DELAY: Duration = Duration::from_millis(10);
/// Maximum number of files per batch that are freed gradually. Further files are closed
/// immediately, so that a backlog of deleted files cannot fill the disk.
const MAX_THROTTLED_FILES: usize = 256;

/// An open handle to a deleted file whose disk space can be freed incrementally.
pub(crate) trait Reclaimable: Sized + Send + 'static {
    /// Frees part of the file and returns the remainder, if any.
    fn free_chunk(self) -> Option<Self>;
}

/// Frees deleted files gradually on a lazily started thread. Once the reclaimer is dropped, the
/// remaining files are freed without delay.
#[derive(Debug)]
pub(crate) struct Reclaimer<T> {
    /// The background thread, started on first use. Holds `None` if it could not be spawned.
    worker: OnceLock<Option<Worker<T>>>,
    pause: Arc<CancellableSleep>,
}

impl<T> Default for Reclaimer<T> {
    fn default() -> Self {
        Self { worker: OnceLock::new(), pause: Arc::default() }
    }
}

impl<T: Reclaimable> Reclaimer<T> {
    /// Queues a file for release, or frees it immediately if the thread could not be spawned.
    pub(crate) fn free(&self, removed: T) {
        if crate::rt::is_simulated() {
            return;
        }
        let start = || {
            let pause = self.pause.clone();
            Worker::start("raft-purge", move |files| free_all(files, || _ = pause.wait(STEP_DELAY)))
                .ok()
        };
        if let Some(worker) = self.worker.get_or_init(start) {
            let _ = worker.send(removed);
        }
    }

    /// Returns `true` if any file has been queued for freeing.
    #[cfg(test)]
    pub(crate) fn has_started(&self) -> bool {
        self.worker.get().is_some()
    }
}

impl<T> Drop for Reclaimer<T> {
    fn drop(&mut self) {
        self.pause.cancel();
    }
}

fn free_all<T: Reclaimable>(mut files: Vec<T>, mut pause: impl FnMut()) {
    files.truncate(MAX_THROTTLED_FILES);
    for removed in files {
        let mut left = Some(removed);
        while let Some(removed) = left {
            left = removed.free_chunk();
            pause();
        }
    }
}

/// An unlinked file that is freed by repeated truncation.
#[derive(Debug)]
pub(crate) struct UnlinkedFile(File);

impl UnlinkedFile {
    /// Unlinks a file and returns a handle for freeing its space gradually. Returns `None` if the
    /// file could not be opened, or if it still has another link, as in a hard-linked backup.
    pub(crate) fn remove(path: &Path) -> io::Result<Option<Self>> {
        // If `path` is a symlink, this opens its target. The target still has a link after the
        // removal, so it is not truncated.
        let file = File::options().write(true).open(path).ok();
        fs::remove_file(path)?;
        Ok(file
            .filter(|file| file.metadata().is_ok_and(|metadata| metadata.nlink() == 0))
            .map(Self))
    }
}

impl Reclaimable for UnlinkedFile {
    fn free_chunk(self) -> Option<Self> {
        let left = self.0.metadata().ok()?.len().checked_sub(CHUNK_BYTES)?;
        self.0.set_len(left).ok().map(|()| self)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    fn create_file(path: &Path, length: u64) -> File {
        let file = File::create(path).unwrap();
        file.set_len(length).unwrap();
        file
    }

    #[test]
    fn frees_large_file_in_throttled_steps() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("snapshot");
        let file = create_file(&path, 2 * CHUNK_BYTES + 5);
        let removed = UnlinkedFile::remove(&path).unwrap().unwrap();
        assert!(!path.exists());
        let mut lengths = Vec::new();
        free_all(vec![removed], || lengths.push(file.metadata().unwrap().len()));
        assert_eq!(lengths, [CHUNK_BYTES + 5, 5, 5]);
    }

    #[test]
    fn does_not_truncate_linked_files() {
        let folder = tempfile::tempdir().unwrap();
        let [backup, hard, soft] = ["backup", "hard", "soft"].map(|name| folder.path().join(name));
        create_file(&backup, 2 * CHUNK_BYTES);
        fs::hard_link(&backup, &hard).unwrap();
        std::os::unix::fs::symlink(&backup, &soft).unwrap();
        for path in [hard, soft] {
            assert!(UnlinkedFile::remove(&path).unwrap().is_none());
            assert!(!path.exists());
        }
        assert_eq!(fs::metadata(&backup).unwrap().len(), 2 * CHUNK_BYTES);
    }

    /// Test double for a deleted file that reports the name of the thread that frees it.
    struct ThreadReporter(mpsc::SyncSender<Option<String>>);

    impl Reclaimable for ThreadReporter {
        fn free_chunk(self) -> Option<Self> {
            self.0.send(std::thread::current().name().map(str::to_owned)).unwrap();
            None
        }
    }

    #[test]
    fn frees_all_files_in_background_even_after_drop() {
        let (sender, receiver) = mpsc::sync_channel(3);
        let reclaimer = Reclaimer::default();
        (0..3).for_each(|_| reclaimer.free(ThreadReporter(sender.clone())));
        let pause = reclaimer.pause.clone();
        drop((reclaimer, sender));
        assert!(pause.wait(Duration::ZERO), "dropping the reclaimer cancels its delays");
        assert_eq!(receiver.iter().flatten().collect::<Vec<_>>(), ["raft-purge"; 3]);
    }

    #[test]
    fn throttled_backlog_is_bounded() {
        let (sender, _receiver) = mpsc::sync_channel(2 * MAX_THROTTLED_FILES);
        let mut pauses = 0;
        free_all(
            (0..2 * MAX_THROTTLED_FILES).map(|_| ThreadReporter(sender.clone())).collect(),
            || pauses += 1,
        );
        assert_eq!(pauses, MAX_THROTTLED_FILES);
    }
}
