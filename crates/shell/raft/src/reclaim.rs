//! Giving the room of removed files back to the system, a little at a time.
//!
//! The system frees a file's blocks and cached pages when it is closed for the last time. After a
//! snapshot, a whole older one and as much log go. Freed at once, they keep disk and processors
//! busy while the log's syncs, on which writes wait, are to be quick.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::MetadataExt,
    path::Path,
    sync::{Arc, OnceLock},
    time::Duration,
};

use crate::rt::{Pause, Worker};

/// Number of bytes that are cut off a removed file at a time; as many as a segment of the log has.
const PIECE: u64 = 8 << 20;
/// Pause after each piece.
const PAUSE: Duration = Duration::from_millis(10);
/// Most files of one batch that are freed with pauses. Further ones are closed at once, so that the
/// disk does not fill up with what is removed.
const MAX_WAITING: usize = 256;

/// What holds a removed file open.
pub(crate) trait Removed: Sized + Send + 'static {
    /// Frees a piece of the file. Returns what is left of it.
    fn free_piece(self) -> Option<Self>;
}

/// Frees removed files on a thread that starts with the first one. When this is dropped, the rest
/// is freed without pauses.
#[derive(Debug)]
pub(crate) struct Reclaimer<T> {
    /// `None` if the system has refused a thread.
    worker: OnceLock<Option<Worker<T>>>,
    pause: Arc<Pause>,
}

impl<T> Default for Reclaimer<T> {
    fn default() -> Self {
        Self { worker: OnceLock::new(), pause: Arc::default() }
    }
}

impl<T: Removed> Reclaimer<T> {
    /// Does not wait, unless there is no thread to be had: then the file is freed here and now.
    pub(crate) fn free(&self, removed: T) {
        let start = || {
            let pause = self.pause.clone();
            Worker::start("raft-purge", move |all| free_all(all, || _ = pause.wait(PAUSE))).ok()
        };
        if let Some(worker) = self.worker.get_or_init(start) {
            let _ = worker.send(removed);
        }
    }

    /// Whether it was given a file.
    #[cfg(test)]
    pub(crate) fn has_begun(&self) -> bool {
        self.worker.get().is_some()
    }
}

impl<T> Drop for Reclaimer<T> {
    fn drop(&mut self) {
        self.pause.end();
    }
}

fn free_all<T: Removed>(mut all: Vec<T>, mut pause: impl FnMut()) {
    all.truncate(MAX_WAITING);
    for removed in all {
        let mut left = Some(removed);
        while let Some(removed) = left {
            left = removed.free_piece();
            pause();
        }
    }
}

/// A long file without a name, which is cut shorter and shorter.
#[derive(Debug)]
pub(crate) struct Unlinked(File);

impl Unlinked {
    /// Removes a file. `None` if nothing is left to free: it could not be opened, or it has another
    /// name too, as in a backup made of hard links.
    pub(crate) fn remove(path: &Path) -> io::Result<Option<Self>> {
        // What a symbolic link leads to keeps its name, and so it is not touched either.
        let file = File::options().write(true).open(path).ok();
        fs::remove_file(path)?;
        Ok(file.filter(|file| file.metadata().is_ok_and(|about| about.nlink() == 0)).map(Self))
    }
}

impl Removed for Unlinked {
    fn free_piece(self) -> Option<Self> {
        let left = self.0.metadata().ok()?.len().checked_sub(PIECE)?;
        self.0.set_len(left).ok().map(|()| self)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    fn file_of(path: &Path, length: u64) -> File {
        let file = File::create(path).unwrap();
        file.set_len(length).unwrap();
        file
    }

    #[test]
    fn a_long_file_goes_piece_by_piece_with_a_pause_after_each() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("snapshot");
        let file = file_of(&path, 2 * PIECE + 5);
        let removed = Unlinked::remove(&path).unwrap().unwrap();
        assert!(!path.exists());
        let mut lengths = Vec::new();
        free_all(vec![removed], || lengths.push(file.metadata().unwrap().len()));
        assert_eq!(lengths, [PIECE + 5, 5, 5]);
    }

    #[test]
    fn a_file_that_has_another_name_stays_whole() {
        let folder = tempfile::tempdir().unwrap();
        let [backup, hard, soft] = ["backup", "hard", "soft"].map(|name| folder.path().join(name));
        file_of(&backup, 2 * PIECE);
        fs::hard_link(&backup, &hard).unwrap();
        std::os::unix::fs::symlink(&backup, &soft).unwrap();
        for path in [hard, soft] {
            assert!(Unlinked::remove(&path).unwrap().is_none());
            assert!(!path.exists());
        }
        assert_eq!(fs::metadata(&backup).unwrap().len(), 2 * PIECE);
    }

    /// Tells the name of the thread that frees it.
    struct Telling(mpsc::SyncSender<Option<String>>);

    impl Removed for Telling {
        fn free_piece(self) -> Option<Self> {
            self.0.send(std::thread::current().name().map(str::to_owned)).unwrap();
            None
        }
    }

    #[test]
    fn all_files_are_freed_aside_even_after_the_end() {
        let (tell, told) = mpsc::sync_channel(3);
        let reclaimer = Reclaimer::default();
        (0..3).for_each(|_| reclaimer.free(Telling(tell.clone())));
        let pause = reclaimer.pause.clone();
        drop((reclaimer, tell));
        assert!(pause.wait(Duration::ZERO), "pauses have ended");
        assert_eq!(told.iter().flatten().collect::<Vec<_>>(), ["raft-purge"; 3]);
    }

    #[test]
    fn files_do_not_pile_up_behind_the_pauses() {
        let (tell, _told) = mpsc::sync_channel(2 * MAX_WAITING);
        let mut pauses = 0;
        free_all((0..2 * MAX_WAITING).map(|_| Telling(tell.clone())).collect(), || pauses += 1);
        assert_eq!(pauses, MAX_WAITING);
    }
}
