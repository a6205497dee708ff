//! Byte streams that can be read more than once, so that an archive is never held in memory.

use std::io::{self, Read, Seek, SeekFrom};

/// The bytes of an archive, or of one of its members. They are read in several passes.
pub trait ArchiveSource {
    /// Returns a reader positioned at the first byte. The caller stops using any reader returned
    /// earlier.
    ///
    /// # Errors
    /// Returns the errors of the underlying storage.
    fn open(&self) -> io::Result<Box<dyn Read + '_>>;
}

impl ArchiveSource for Vec<u8> {
    fn open(&self) -> io::Result<Box<dyn Read + '_>> {
        Ok(Box::new(self.as_slice()))
    }
}

/// A reader that can seek only to its start, by opening its source again.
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
