//! Receives an uploaded archive. The archive is spooled to an unlinked file in the data directory,
//! because a restore reads it several times.

use std::{
    fmt,
    fs::{self, File, OpenOptions},
    io::{self, Read, Seek, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};

use raft::rt::{self, channel::OwnedMutexGuard};
use state::{ArchiveSource, MAX_ARCHIVE_BYTES};

use crate::RpcError;

/// Size of the upload's write buffer, in bytes.
const BUFFER_BYTES: usize = 1 << 20;

/// The purpose of an upload. It is fixed before the first byte, so no option can turn a dry run
/// into a restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RestoreMode {
    Apply,
    DryRun,
}

/// An archive being uploaded for a restore. The upload holds the restore lock until it is restored
/// or dropped, so a server holds at most one uploaded archive at a time.
pub(crate) struct LocalUpload {
    pub(crate) mode: RestoreMode,
    pub(super) spool: Spool,
    pub(super) lock: OwnedMutexGuard<()>,
    /// Directory for the spool file; `None` if the server keeps everything in memory.
    data_dir: Option<PathBuf>,
    size: u64,
}

/// Storage for the bytes uploaded so far: the contents of `file` followed by those of `buffer`.
#[derive(Default)]
pub(super) struct Spool {
    file: Option<File>,
    buffer: Vec<u8>,
}

impl LocalUpload {
    pub(super) fn new(
        mode: RestoreMode,
        lock: OwnedMutexGuard<()>,
        data_dir: Option<PathBuf>,
    ) -> Self {
        Self { mode, spool: Spool::default(), lock, data_dir, size: 0 }
    }

    pub(crate) fn into_source(self) -> Box<dyn ArchiveSource + Send> {
        Box::new(self.spool)
    }

    /// Checks that an archive of `size` bytes is within the size limit.
    ///
    /// # Errors
    ///
    /// [`RpcError::TooLarge`] if `size` exceeds [`MAX_ARCHIVE_BYTES`].
    pub(super) fn check_size(size: u64) -> Result<(), RpcError> {
        if size <= MAX_ARCHIVE_BYTES {
            return Ok(());
        }
        Err(RpcError::TooLarge(format!(
            "nothing was restored: the archive exceeds the maximum size of {MAX_ARCHIVE_BYTES} bytes; delete data in the source cluster and save a new snapshot"
        )))
    }

    /// Appends the next bytes of the archive.
    ///
    /// # Errors
    /// Fails if the archive is too large or cannot be written to the data directory.
    pub(super) async fn append(mut self, bytes: &[u8]) -> Result<Self, RpcError> {
        self.size += bytes.len() as u64;
        Self::check_size(self.size)?;
        self.spool.buffer.extend_from_slice(bytes);
        let is_full = self.spool.buffer.len() >= BUFFER_BYTES;
        let Some(directory) = self.data_dir.as_ref().filter(|_| is_full).cloned() else {
            return Ok(self);
        };
        let written = rt::run_blocking(move || match self.spool.write_buffer(&directory) {
            Ok(()) => Ok(self),
            Err(error) => Err(RpcError::Unavailable(format!(
                "nothing was restored: the archive cannot be written to {}: {error}; check the free disk space",
                directory.display()
            ))),
        });
        written.await.map_err(|error| RpcError::internal(&error))?
    }
}

impl fmt::Debug for LocalUpload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LocalUpload").field("size", &self.size).finish_non_exhaustive()
    }
}

impl Spool {
    fn write_buffer(&mut self, directory: &Path) -> io::Result<()> {
        let file = match self.file.take() {
            Some(file) => file,
            None => create_unlinked_file(directory)?,
        };
        self.file.insert(file).write_all(&self.buffer)?;
        self.buffer.clear();
        Ok(())
    }
}

impl ArchiveSource for Spool {
    fn open(&self) -> io::Result<Box<dyn Read + '_>> {
        let Some(mut file) = self.file.as_ref() else { return self.buffer.open() };
        file.rewind()?;
        Ok(Box::new(file.chain(self.buffer.as_slice())))
    }
}

/// Creates an unlinked file, so that a crash leaves no secrets behind.
fn create_unlinked_file(directory: &Path) -> io::Result<File> {
    let path = directory.join(format!("restore-{:016x}.tmp", rt::random()));
    let file =
        OpenOptions::new().read(true).write(true).create_new(true).mode(0o600).open(&path)?;
    fs::remove_file(&path)?;
    Ok(file)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use raft::rt::channel::Mutex;

    async fn upload(data_dir: &Path, size: u64) -> LocalUpload {
        let lock = Arc::new(Mutex::new(())).lock_owned().await;
        LocalUpload { size, ..LocalUpload::new(RestoreMode::Apply, lock, Some(data_dir.into())) }
    }

    /// Covers cluster/C-33.
    #[tokio::test]
    async fn spools_to_unlinked_rereadable_file() {
        let directory = tempfile::tempdir().unwrap();
        let mut upload = upload(directory.path(), 0).await;
        let chunks: Vec<Vec<u8>> = (0..9).map(|number| vec![number; 300_000]).collect();
        for chunk in &chunks {
            upload = upload.append(chunk).await.unwrap();
            assert!(upload.spool.buffer.len() < BUFFER_BYTES);
        }
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
        for _ in 0..2 {
            let mut read = Vec::new();
            upload.spool.open().unwrap().read_to_end(&mut read).unwrap();
            assert!(read == chunks.concat());
        }
    }

    #[tokio::test]
    async fn rejects_oversized_upload_and_unwritable_directory() {
        let directory = tempfile::tempdir().unwrap();
        let full = upload(directory.path(), MAX_ARCHIVE_BYTES - 1).await.append(b"x").await;
        assert!(matches!(full.unwrap().append(b"x").await, Err(RpcError::TooLarge(_))));
        let missing = directory.path().join("missing");
        let error = upload(&missing, 0).await.append(&vec![0; BUFFER_BYTES]).await.unwrap_err();
        let named = format!("cannot be written to {}: ", missing.display());
        assert!(error.to_string().contains(&named), "{error}");
    }
}
