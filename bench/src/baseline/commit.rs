//! A minimal group commit: one thread appends all queued writes to a file, syncs once and notifies
//! the writers.

use std::fs::File;
use std::io::{self, Write};
use std::path::Path;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

use bytes::Bytes;
use tokio::sync::oneshot;

/// Capacity of the write queue. The capacity exceeds the number of clients, so the queue never
/// fills.
const QUEUE_CAPACITY: usize = 4096;

struct PendingWrite {
    bytes: Bytes,
    done: oneshot::Sender<bool>,
}

/// Handle to the commit thread.
pub(super) struct CommitLog(SyncSender<PendingWrite>);

impl CommitLog {
    /// Creates the file and starts the commit thread, which exits when the handle is dropped.
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let file = File::create(path)?;
        let (sender, receiver) = sync_channel(QUEUE_CAPACITY);
        std::thread::Builder::new()
            .name("commit".to_owned())
            .spawn(move || commit_loop(file, &receiver))?;
        Ok(Self(sender))
    }

    /// Appends `bytes` and returns `true` once they are on disk.
    pub(super) async fn append(&self, bytes: Bytes) -> bool {
        let (done, result) = oneshot::channel();
        self.0.try_send(PendingWrite { bytes, done }).is_ok() && result.await.unwrap_or(false)
    }
}

fn commit_loop(mut file: File, queue: &Receiver<PendingWrite>) {
    let (mut bytes, mut waiters) = (Vec::new(), Vec::new());
    while let Ok(first) = queue.recv() {
        for job in std::iter::once(first).chain(queue.try_iter()) {
            bytes.extend_from_slice(&job.bytes);
            waiters.push(job.done);
        }
        let is_synced = file.write_all(&bytes).and_then(|()| file.sync_data()).is_ok();
        bytes.clear();
        for done in waiters.drain(..) {
            // The client may have disconnected.
            let _ = done.send(is_synced);
        }
    }
}
