//! The snapshot file format: a checksummed header, Raft metadata and the store. A file is written
//! under a temporary name, synced and renamed, so a snapshot is always complete. Reads and writes
//! are streamed.

use std::{
    ffi::OsString,
    fs::{self, File},
    io::{self, Read, Seek, SeekFrom, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    sync::Arc,
};

use crc32fast::Hasher;
use state::{SnapshotError, Store};

use crate::{
    error::OpenError,
    history::History,
    stored::{self, RecordDecodeError, StoredMeta},
    types::SnapshotMeta,
    version::StoreVersion,
};

const MAGIC: [u8; 8] = *b"PCNSNAP\n";
/// Format version. Incremented when older releases cannot read the file.
const FORMAT_VERSION: u32 = 1;
/// Header size in bytes: magic, format version, body length, metadata length, and a CRC-32 of those
/// fields and the body.
pub(crate) const HEADER_LEN: usize = 8 + 4 + 8 + 4 + CHECKSUM_LEN;
const CHECKSUM_LEN: usize = 4;
/// Number of bytes written between syncs.
const SYNC_INTERVAL_BYTES: usize = 1 << 20;
/// Suffix of a file that is still being written.
pub(crate) const TMP_SUFFIX: &str = ".tmp";

/// A start fails on a damaged snapshot only if it cannot fall back on the previous one.
const DAMAGE_REMEDY: &str =
    "the previous snapshot and the log cannot replace it; see docs/operations/recovery.md";

/// Failure to read a snapshot file.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReadError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("it is not a snapshot written by this program")]
    NotASnapshot,
    #[error(
        "it uses snapshot format {0}, but this release supports up to {FORMAT_VERSION}; run the newer release"
    )]
    UnsupportedFormat(u32),
    #[error("it should be {expected} bytes long but is {found}")]
    LengthMismatch { expected: u64, found: u64 },
    #[error("it is corrupt (checksum mismatch)")]
    ChecksumMismatch,
    #[error("invalid Raft metadata: {0}")]
    Meta(#[from] RecordDecodeError),
    #[error("{0}")]
    Store(#[from] SnapshotError),
    #[error("its name does not match its log index")]
    IndexMismatch,
}

impl ReadError {
    /// Converts the failure to read the snapshot at `path` during startup.
    pub(crate) fn into_open_error(self, path: &Path) -> OpenError {
        let remedy = "move it elsewhere to recover from the previous snapshot and the log";
        let path = path.to_owned();
        match self {
            Self::Io(source) => OpenError::Io { action: "read", path, source },
            Self::NotASnapshot
            | Self::LengthMismatch { .. }
            | Self::ChecksumMismatch
            | Self::IndexMismatch => {
                OpenError::Damaged { path, cause: self.to_string(), remedy: DAMAGE_REMEDY }
            }
            // The metadata and the store are decoded only after their checksum has matched.
            Self::UnsupportedFormat(_) | Self::Meta(_) | Self::Store(_) => {
                OpenError::Corrupt { path, reason: format!("{self}; {remedy}") }
            }
        }
    }
}

/// Atomically and durably writes a version to `path`.
pub(crate) fn write(path: &Path, version: &StoreVersion) -> io::Result<()> {
    let mut name = OsString::from(path);
    name.push(TMP_SUFFIX);
    let unfinished = PathBuf::from(name);
    let written = write_file(&unfinished, version)
        .and_then(|()| fs::rename(&unfinished, path))
        .and_then(|()| sync_directory(path));
    if written.is_err() {
        // Remove the partial file to free space for the next attempt. A failure to remove it is
        // ignored, so that the write error is reported.
        let _ = fs::remove_file(&unfinished);
    }
    written.map_err(|error| {
        io::Error::new(error.kind(), format!("cannot write \"{}\": {error}", path.display()))
    })
}

fn write_file(path: &Path, version: &StoreVersion) -> io::Result<()> {
    // Owner-only permissions, because the file contains secrets.
    let file = File::options().write(true).create(true).truncate(true).mode(0o600).open(path)?;
    let mut writer = IncrementalSyncFile { file, unsynced: 0 };
    write_to(&mut writer, version)?;
    writer.file.sync_all()
}

/// Encodes a version in the format that [`parse`] reads.
pub(crate) fn to_bytes(version: &StoreVersion) -> io::Result<Vec<u8>> {
    let mut bytes = io::Cursor::new(Vec::new());
    write_to(&mut bytes, version)?;
    Ok(bytes.into_inner())
}

/// Writes the body first and the header last, because the header holds the body's length and
/// checksum.
fn write_to(to: &mut (impl Write + Seek), version: &StoreVersion) -> io::Result<()> {
    to.seek(SeekFrom::Start(HEADER_LEN as u64))?;
    let mut meta = StoredMeta::from(&version.meta());
    meta.history = Some(History::clone(&version.history));
    let meta = stored::encode(&meta);
    let mut body = ChecksumWriter::new(&mut *to);
    body.write_all(&meta)?;
    version.store.write_snapshot_to(&mut body)?;
    let ChecksumWriter { hasher, length, .. } = body;
    to.rewind()?;
    to.write_all(&header(meta.len(), length, &hasher))
}

pub(crate) fn sync_directory(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), |directory| File::open(directory)?.sync_all())
}

fn header(meta: usize, length: u64, body: &Hasher) -> Vec<u8> {
    let mut header = Vec::with_capacity(HEADER_LEN);
    header.extend(MAGIC);
    header.extend(FORMAT_VERSION.to_be_bytes());
    header.extend(length.to_be_bytes());
    header.extend(u32::try_from(meta).unwrap_or(u32::MAX).to_be_bytes());
    let checksum = checksum(&header, body);
    header.extend(checksum.to_be_bytes());
    header
}

fn checksum(header: &[u8], body: &Hasher) -> u32 {
    let mut hasher = Hasher::new();
    hasher.update(header);
    hasher.combine(body);
    hasher.finalize()
}

/// Decodes a store version from the contents of a snapshot file.
pub(crate) fn parse(from: &mut (impl Read + Seek)) -> Result<StoreVersion, ReadError> {
    let length = from.seek(SeekFrom::End(0))?;
    let found = length.checked_sub(HEADER_LEN as u64).ok_or(ReadError::NotASnapshot)?;
    from.rewind()?;
    let mut header = [0; HEADER_LEN];
    from.read_exact(&mut header)?;
    let (checksummed, stored_checksum) = header.split_at(HEADER_LEN - CHECKSUM_LEN);
    let (magic, mut numbers) = checksummed.split_at(MAGIC.len());
    if magic != MAGIC {
        return Err(ReadError::NotASnapshot);
    }
    let format = take_u32(&mut numbers);
    if format > FORMAT_VERSION {
        // The number itself is damaged if the checksum is that of this release's format.
        let mut body = ChecksumWriter::new(io::sink());
        io::copy(from, &mut body)?;
        let own = [magic, &FORMAT_VERSION.to_be_bytes()[..], numbers].concat();
        if checksum(&own, &body.hasher).to_be_bytes() == stored_checksum {
            return Err(ReadError::ChecksumMismatch);
        }
        return Err(ReadError::UnsupportedFormat(format));
    }
    let expected = u64::from(take_u32(&mut numbers)) << 32 | u64::from(take_u32(&mut numbers));
    if expected != found {
        return Err(ReadError::LengthMismatch { expected, found });
    }
    let mut body = ChecksumWriter::new(io::sink());
    io::copy(from, &mut body)?;
    if checksum(checksummed, &body.hasher).to_be_bytes() != stored_checksum {
        return Err(ReadError::ChecksumMismatch);
    }
    from.seek(SeekFrom::Start(HEADER_LEN as u64))?;
    let meta_length = take_u32(&mut numbers);
    let mut meta = Vec::new();
    if from.by_ref().take(meta_length.into()).read_to_end(&mut meta)? != meta_length as usize {
        return Err(ReadError::NotASnapshot);
    }
    let mut meta = stored::decode::<StoredMeta>(&meta)?;
    let history = meta.history.take();
    let meta = SnapshotMeta::try_from(meta)?;
    let configured_at = *meta.last_membership.log_id();
    let history = Arc::new(history.unwrap_or_else(|| History::unknown(configured_at)));
    let store = Arc::new(Store::read_snapshot_from(from)?);
    Ok(StoreVersion { store, applied: meta.last_log_id, membership: meta.last_membership, history })
}

/// Verifies and decodes a snapshot file, and returns its store and Raft term. Returns `None` for a
/// file of another format.
///
/// # Errors
/// Fails if the file is unreadable, damaged or from a newer release.
pub fn read_snapshot_file(mut file: &File) -> io::Result<Option<(Arc<Store>, u64)>> {
    match parse(&mut file) {
        Ok(it) => Ok(Some((it.store, it.applied.map_or(0, |id| id.leader_id.term)))),
        Err(ReadError::NotASnapshot) => Ok(None),
        Err(error) => Err(io::Error::other(error.to_string())),
    }
}

/// Consumes a big-endian `u32` from a header whose length has already been checked.
fn take_u32(numbers: &mut &[u8]) -> u32 {
    let Some((number, rest)) = numbers.split_first_chunk() else { return 0 };
    *numbers = rest;
    u32::from_be_bytes(*number)
}

/// A writer that tracks the length and checksum of its output.
struct ChecksumWriter<W> {
    inner: W,
    hasher: Hasher,
    length: u64,
}

impl<W> ChecksumWriter<W> {
    fn new(inner: W) -> Self {
        Self { inner, hasher: Hasher::new(), length: 0 }
    }
}

impl<W: Write> Write for ChecksumWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.inner.write(bytes)?;
        self.hasher.update(bytes.get(..written).unwrap_or_default());
        self.length += written as u64;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}

/// Checks the checksum of the file that is written to it, without decoding the file.
#[derive(Default)]
pub(crate) struct Verifier {
    header: Vec<u8>,
    body: Hasher,
}

impl Verifier {
    pub(crate) fn finish(&self) -> io::Result<()> {
        match self.header.split_at_checked(HEADER_LEN - CHECKSUM_LEN) {
            Some((fields, stored)) if checksum(fields, &self.body).to_be_bytes() == stored => {
                Ok(())
            }
            _ => Err(io::Error::other("it is corrupt (checksum mismatch)")),
        }
    }
}

impl Write for Verifier {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let (header, body) = bytes.split_at(bytes.len().min(HEADER_LEN - self.header.len()));
        self.header.extend_from_slice(header);
        self.body.update(body);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A file that is synced incrementally, so that the log's next sync does not wait for the whole
/// snapshot.
struct IncrementalSyncFile {
    file: File,
    /// Number of bytes since the last sync.
    unsynced: usize,
}

impl Write for IncrementalSyncFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.file.write(bytes)?;
        self.unsynced += written;
        if self.unsynced >= SYNC_INTERVAL_BYTES {
            self.file.sync_data()?;
            self.unsynced = 0;
        }
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

impl Seek for IncrementalSyncFile {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.file.seek(to)
    }
}
