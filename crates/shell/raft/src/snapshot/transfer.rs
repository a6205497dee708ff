//! Transfer of a snapshot in chunks. Both sides hold one chunk in memory at a time, except that an
//! in-memory server also holds the encoded snapshot.

use std::{
    fs::File,
    io::{self, Write},
    os::unix::fs::{FileExt, OpenOptionsExt},
    path::Path,
    sync::Arc,
};

use super::{FILE_PREFIX, ReceivedSnapshot, SnapshotData, Snapshots, TemporaryFile, load};
use crate::{
    message::SnapshotChunk,
    rt::{self, channel::Mutex},
    snapshot_file::{self, TMP_SUFFIX},
    types::SnapshotMeta,
};

const CHUNK_BYTES: u64 = 1 << 20;

/// A snapshot that is being sent. It stays readable after a newer snapshot has replaced it.
#[derive(Clone)]
pub(crate) enum SnapshotSource {
    File(Arc<File>),
    Encoded(Arc<Vec<u8>>),
}

impl SnapshotSource {
    pub(crate) async fn open(meta: SnapshotMeta, data: SnapshotData) -> io::Result<Self> {
        if let SnapshotData::File(file) = data {
            return Ok(Self::File(file));
        }
        let encoded = rt::run_blocking(move || snapshot_file::to_bytes(&load(&meta, data)?)).await;
        Ok(Self::Encoded(Arc::new(encoded.map_err(io::Error::other)??)))
    }

    /// Returns the chunk at `offset`, and `true` if it is the last one.
    pub(crate) async fn read_chunk(&self, offset: u64) -> io::Result<(Vec<u8>, bool)> {
        let source = self.clone();
        let read = rt::run_blocking(move || {
            let length = match &source {
                Self::File(file) => file.metadata()?.len(),
                Self::Encoded(bytes) => bytes.len() as u64,
            };
            let left = length.checked_sub(offset).ok_or(io::ErrorKind::UnexpectedEof)?;
            let mut chunk = vec![0; left.min(CHUNK_BYTES) as usize];
            match &source {
                Self::File(file) => file.read_exact_at(&mut chunk, offset)?,
                Self::Encoded(bytes) => {
                    io::Read::read_exact(&mut &bytes[offset as usize..], &mut chunk)?;
                }
            }
            Ok((chunk, left <= CHUNK_BYTES))
        });
        read.await.map_err(io::Error::other)?
    }
}

/// Receives one snapshot at a time. A new transfer replaces an unfinished one.
pub(crate) struct SnapshotReceiver {
    snapshots: Snapshots,
    unfinished: Mutex<Option<Download>>,
}

struct Download {
    transfer: u64,
    length: u64,
    /// `None` on an in-memory server, which collects the chunks in `bytes`.
    file: Option<TemporaryFile>,
    bytes: Vec<u8>,
}

impl SnapshotReceiver {
    pub(crate) fn new(snapshots: Snapshots) -> Self {
        Self { snapshots, unfinished: Mutex::default() }
    }

    /// Stores a chunk, and returns the snapshot after the last one. An error ends the transfer.
    pub(crate) async fn receive(
        &self,
        chunk: &SnapshotChunk<'_>,
    ) -> io::Result<Option<ReceivedSnapshot>> {
        let SnapshotChunk { transfer, offset, is_last, .. } = *chunk;
        let mut unfinished = self.unfinished.lock().await;
        let expected = unfinished.as_ref().map(|download| (download.transfer, download.length));
        if offset > 0 && expected != Some((transfer, offset)) {
            return Err(io::Error::other("a chunk is missing or out of order"));
        }
        let previous = unfinished.take();
        let snapshots = self.snapshots.clone();
        let data = chunk.data.to_vec();
        let stored = rt::run_blocking(move || {
            let mut download = match previous.filter(|_| offset > 0) {
                Some(download) => download,
                None => Download::start(&snapshots, transfer)?,
            };
            download.append(&data)?;
            io::Result::Ok(if is_last {
                (None, Some(download.finish()?))
            } else {
                (Some(download), None)
            })
        });
        let (download, received) = stored.await.map_err(io::Error::other)??;
        *unfinished = download;
        Ok(received)
    }

    /// Frees the space of a transfer that its leader has abandoned.
    pub(crate) fn discard_unfinished(&self) {
        if let Ok(mut unfinished) = self.unfinished.try_lock() {
            *unfinished = None;
        }
    }
}

impl Download {
    fn start(snapshots: &Snapshots, transfer: u64) -> io::Result<Self> {
        let create = |directory: &Arc<Path>| {
            let path =
                directory.join(format!("{FILE_PREFIX}received-{:016x}{TMP_SUFFIX}", rt::random()));
            // Owner-only permissions, because the file contains secrets.
            let file =
                File::options().read(true).write(true).create_new(true).mode(0o600).open(&path)?;
            io::Result::Ok(TemporaryFile { path, file: Arc::new(file) })
        };
        let file = snapshots.directory.as_ref().map(create).transpose()?;
        Ok(Self { transfer, length: 0, file, bytes: Vec::new() })
    }

    fn append(&mut self, data: &[u8]) -> io::Result<()> {
        self.length += data.len() as u64;
        match &self.file {
            // Sync each chunk, so that the log's next sync does not wait for the whole snapshot.
            Some(TemporaryFile { file, .. }) => {
                (&**file).write_all(data).and_then(|()| file.sync_data())
            }
            None => self.bytes.write_all(data),
        }
    }

    fn finish(self) -> io::Result<ReceivedSnapshot> {
        let parsed = match &self.file {
            Some(TemporaryFile { file, .. }) => snapshot_file::parse(&mut &**file),
            None => snapshot_file::parse(&mut io::Cursor::new(&self.bytes)),
        };
        Ok(ReceivedSnapshot { version: parsed.map_err(io::Error::other)?, file: self.file })
    }
}
