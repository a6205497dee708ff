//! Result and error types for reading a snapshot archive, and the encoding of a restored store in
//! the Raft log.

use std::io::{self, Read};

use flate2::{Compression, read::GzDecoder, write::GzEncoder};

use crate::{ArchiveSource, SnapshotError, Store, framing::MAX_ROW_BYTES, source::Rewindable};

/// The contents of a snapshot archive.
#[derive(Clone, Debug)]
pub struct Restored {
    pub store: Store,
    /// One-line notes for the operator, mainly about data that was skipped.
    pub warnings: Vec<String>,
    /// Those of the warnings that report data that is missing or unusable in the store.
    pub losses: Vec<String>,
    /// `true` if the archive has a CA that the store lacks, so that the cluster creates a new one.
    pub replaces_ca: bool,
}

/// The reason why an archive cannot be restored. Messages never quote its contents.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ArchiveError {
    /// The file is not a snapshot archive.
    #[error("not a snapshot archive: {0}")]
    NotAnArchive(String),
    #[error("the archive is truncated: copy or save it again")]
    Truncated,
    /// The archive is corrupt.
    #[error("the archive is damaged: {0}; copy or save it again")]
    Damaged(String),
    /// A record cannot be restored, and skipping it could grant access.
    #[error("{0}; change it in the source cluster and save a new snapshot")]
    Unconvertible(String),
    /// The archive's data exceeds the size limit for a restore. Holds the limit, in bytes.
    #[error(
        "the archive contains more than {0} bytes of data, the maximum for a restore: delete data in the source cluster and save a new snapshot"
    )]
    TooLarge(u64),
    /// A single row exceeds the size or field limit.
    #[error(
        "a row of the archive exceeds {MAX_ROW_BYTES} bytes or has too many fields: delete it in the source cluster and save a new snapshot"
    )]
    RowTooLarge,
    /// The operating system could not read the file.
    #[error("the archive cannot be read: {0}")]
    Io(String),
    /// The archive has an unsupported format version.
    #[error("the archive has format {0}, which this release cannot read")]
    UnsupportedVersion(u64),
    /// The archive was written by a newer release.
    #[error("the archive was written by a newer release: restore it with that release")]
    NewerRelease,
}

impl ArchiveError {
    pub(crate) fn from_io(error: &io::Error) -> Self {
        match error.kind() {
            _ if error.raw_os_error().is_some() => Self::Io(error.to_string()),
            io::ErrorKind::UnexpectedEof => Self::Truncated,
            _ => Self::Damaged("it cannot be unpacked".into()),
        }
    }

    /// Converts an error from splitting a verified `state.bin` into rows.
    pub(crate) fn from_row_error(error: &io::Error) -> Self {
        match error.kind() {
            _ if error.raw_os_error().is_some() => Self::Io(error.to_string()),
            io::ErrorKind::FileTooLarge => Self::RowTooLarge,
            _ => Self::unreadable_rows(),
        }
    }

    pub(crate) fn unreadable_rows() -> Self {
        Self::Damaged("its rows cannot be read".into())
    }

    pub(crate) fn from_snapshot_error(error: SnapshotError) -> Self {
        match error {
            SnapshotError::Damaged(reason) => Self::Damaged(reason),
            SnapshotError::Newer { .. } => Self::NewerRelease,
        }
    }
}

/// Serializes and compresses a store for replication through the Raft log.
///
/// # Errors
/// Fails only if a row cannot be serialized. No current row type can fail to serialize.
pub fn pack_for_log(store: &Store) -> io::Result<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    store.write_snapshot_to(&mut encoder)?;
    encoder.finish()
}

/// Decodes the output of [`pack_for_log`] from consecutive parts, without joining or decompressing
/// them in memory.
pub(crate) fn unpack_from_log(parts: &[&[u8]]) -> Result<Store, ArchiveError> {
    read_store(&LogParts { current: &[], rest: parts })
}

/// Decodes a store from the `state.bin` of a Proconsul archive, row by row.
pub(crate) fn read_store(state: &dyn ArchiveSource) -> Result<Store, ArchiveError> {
    let from_io = |error: io::Error| ArchiveError::from_io(&error);
    let mut reader = Rewindable::open(state).map_err(from_io)?;
    let store = Store::read_snapshot_from(&mut reader);
    // Read to the end to verify the gzip checksum, and to distinguish I/O errors from decoding
    // errors.
    io::copy(&mut reader, &mut io::sink()).map_err(from_io)?;
    store.map_err(ArchiveError::from_snapshot_error)
}

/// The compressed parts of an archive, as staged in the log. The `Read` impl yields the
/// concatenated parts, and the [`ArchiveSource`] impl yields their decompressed content.
#[derive(Clone, Copy)]
struct LogParts<'p> {
    current: &'p [u8],
    rest: &'p [&'p [u8]],
}

impl Read for LogParts<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.current.is_empty()
            && let Some((next, rest)) = self.rest.split_first()
        {
            (self.current, self.rest) = (*next, rest);
        }
        self.current.read(buffer)
    }
}

impl ArchiveSource for LogParts<'_> {
    fn open(&self) -> io::Result<Box<dyn Read + '_>> {
        Ok(Box::new(GzDecoder::new(*self)))
    }
}
