//! Verifies a snapshot archive while it downloads, because output written to a pipe cannot be read
//! back.

use std::io::{self, Read};

use bytes::Bytes;
use state::{Archive, ArchiveError, ArchiveMeta};
use tokio::{sync::mpsc, task::JoinHandle};

/// Capacity of the verifier's queue, in chunks. Each chunk is at most a few hundred kilobytes.
const QUEUE_CAPACITY: usize = 4;

/// Handle to a background thread that verifies an archive chunk by chunk. The thread exits when the
/// handle is dropped.
pub(super) struct Verifier {
    chunks: mpsc::Sender<Bytes>,
    thread: JoinHandle<Result<ArchiveMeta, ArchiveError>>,
}

impl Verifier {
    pub(super) fn start() -> Self {
        let (chunks, queue) = mpsc::channel(QUEUE_CAPACITY);
        let thread = tokio::task::spawn_blocking(move || {
            let mut reader = ChunkReader { queue, current: Bytes::new() };
            let meta = Archive::verify(&mut reader)?;
            while reader.queue.blocking_recv().is_some() {}
            Ok(meta)
        });
        Self { chunks, thread }
    }

    /// Queues a chunk. Returns `false` once the archive is known to be invalid.
    pub(super) async fn push(&self, chunk: Bytes) -> bool {
        self.chunks.send(chunk).await.is_ok()
    }

    /// Signals the end of the input and returns the verification result.
    pub(super) async fn finish(self) -> Result<ArchiveMeta, ArchiveError> {
        drop(self.chunks);
        self.thread.await.map_err(|error| ArchiveError::Io(error.to_string()))?
    }
}

struct ChunkReader {
    queue: mpsc::Receiver<Bytes>,
    current: Bytes,
}

impl Read for ChunkReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.current.is_empty() {
            let Some(next) = self.queue.blocking_recv() else { return Ok(0) };
            self.current = next;
        }
        let part = self.current.split_to(buffer.len().min(self.current.len()));
        buffer[..part.len()].copy_from_slice(&part);
        Ok(part.len())
    }
}
