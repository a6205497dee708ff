//! What an archive makes here, or why it makes nothing; and how that travels through the log.

use std::io::{self, Read};

use flate2::{Compression, read::GzDecoder, write::GzEncoder};

use crate::{ArchiveSource, SnapshotError, Store, framing::MAX_ROW_BYTES, source::Rewindable};

/// What an archive makes here.
#[derive(Clone, Debug)]
pub struct Restored {
    /// All that it holds.
    pub store: Store,
    /// What there is to say about it, a line each: above all, what was left out.
    pub remarks: Vec<String>,
}

/// Why a file is no archive that can be used. No text repeats what is in it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ArchiveError {
    /// Something else.
    #[error("this is no snapshot archive: {0}")]
    Foreign(String),
    /// It ends too early.
    #[error("the archive is truncated: copy or save it again")]
    Truncated,
    /// Its bytes are not those that were written.
    #[error("the archive is damaged: {0}; copy or save it again")]
    Damaged(String),
    /// Its rows have more than this many bytes.
    #[error(
        "the archive holds more than {0} bytes of data, the maximum for a restore: delete data in its cluster and save it again"
    )]
    TooLarge(u64),
    /// One of its rows exceeds the limits.
    #[error(
        "a row of the archive has more than {MAX_ROW_BYTES} bytes or too many fields: delete it in its cluster and save the archive again"
    )]
    RowTooLarge,
    /// The operating system could not read the file.
    #[error("the archive cannot be read: {0}")]
    Io(String),
    /// Written by another program.
    #[error("the archive has format {0}, which this release cannot read")]
    Version(u64),
    /// Written by a newer release.
    #[error("the archive is of a newer release: restore it there")]
    Newer,
}

impl ArchiveError {
    pub(crate) fn broken(error: &io::Error) -> Self {
        match error.kind() {
            _ if error.raw_os_error().is_some() => Self::Io(error.to_string()),
            io::ErrorKind::UnexpectedEof => Self::Truncated,
            _ => Self::Damaged("it cannot be unpacked".into()),
        }
    }

    /// For an error while a verified `state.bin` is split into rows.
    pub(crate) fn of_rows(error: &io::Error) -> Self {
        match error.kind() {
            _ if error.raw_os_error().is_some() => Self::Io(error.to_string()),
            io::ErrorKind::FileTooLarge => Self::RowTooLarge,
            _ => Self::bad_rows(),
        }
    }

    pub(crate) fn bad_rows() -> Self {
        Self::Damaged("its rows cannot be read".into())
    }

    pub(crate) fn unreadable(error: SnapshotError) -> Self {
        match error {
            SnapshotError::Damaged(why) => Self::Damaged(why),
            SnapshotError::Newer { .. } => Self::Newer,
        }
    }
}

/// A version as it travels through the log to all servers.
///
/// # Errors
/// Only when a noun refuses to be serialised, which none of ours does.
pub fn pack_for_log(store: &Store) -> io::Result<Vec<u8>> {
    let mut to = GzEncoder::new(Vec::new(), Compression::fast());
    store.write_snapshot_to(&mut to)?;
    to.finish()
}

/// What [`pack_for_log`] packed, from consecutive parts. They are neither joined nor unpacked in
/// memory.
pub(crate) fn unpack_from_log(parts: &[&[u8]]) -> Result<Store, ArchiveError> {
    read_store(&LogParts { current: &[], rest: parts })
}

/// Decodes a snapshot of ours, row by row.
pub(crate) fn read_store(state: &dyn ArchiveSource) -> Result<Store, ArchiveError> {
    let broken = |error: io::Error| ArchiveError::broken(&error);
    let mut reader = Rewindable::open(state).map_err(broken)?;
    let store = Store::read_snapshot_from(&mut reader);
    // Reaches gzip's checksum, and tells a failing source from rows that cannot be decoded.
    io::copy(&mut reader, &mut io::sink()).map_err(broken)?;
    store.map_err(ArchiveError::unreadable)
}

/// Reads as the concatenation of the parts, and opens as what that unpacks to.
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
