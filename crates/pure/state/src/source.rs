//! Reopenable byte streams, which allow several passes over an archive without holding it in
//! memory.

use std::io::{self, Read, Seek, SeekFrom};

/// A reopenable source of the bytes of an archive or archive member, for reading in multiple
/// passes.
pub trait ArchiveSource {
    /// Returns a reader positioned at the first byte. The caller must stop using any reader
    /// returned earlier.
    ///
    /// # Errors
    ///
    /// Returns any error from the underlying storage.
    fn open(&self) -> io::Result<Box<dyn Read + '_>>;
}

impl ArchiveSource for Vec<u8> {
    fn open(&self) -> io::Result<Box<dyn Read + '_>> {
        Ok(Box::new(self.as_slice()))
    }
}

/// A reader that supports seeking only to the start, which it implements by reopening its source.
pub(crate) struct Rewindable<'s> {
    source: &'s dyn ArchiveSource,
    reader: Box<dyn Read + 's>,
    position: u64,
}

impl<'s> Rewindable<'s> {
    pub(crate) fn open(source: &'s dyn ArchiveSource) -> io::Result<Self> {
        Ok(Self { source, reader: source.open()?, position: 0 })
    }
}

impl Read for Rewindable<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.reader.read(buffer)?;
        self.position += length as u64;
        Ok(length)
    }
}

impl Seek for Rewindable<'_> {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        match to {
            SeekFrom::Current(0) => {}
            SeekFrom::Start(0) => *self = Self::open(self.source)?,
            _ => return Err(io::ErrorKind::Unsupported.into()),
        }
        Ok(self.position)
    }
}
