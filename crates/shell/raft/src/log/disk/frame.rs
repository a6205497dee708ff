//! Frames: the numbered, checksummed record that one commit appends to a segment. A frame is valid
//! in full or not at all.
//!
//! ```text
//! frame   checksum u32 │ body length u32 │ number u64 │ body
//! body    items: kind u8 │ length u32 │ bytes
//! ```

use std::io;

use super::{MetadataKey, folder::RandomAccessFile};

/// Size of the frame header, in bytes.
const HEADER_LEN: usize = 16;

/// Minimum read size, in bytes.
const READ_BLOCK_BYTES: u64 = 256 << 10;

/// A record within a frame's body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Item<'a> {
    /// An encoded log entry, which directly follows the previous one.
    Entry(&'a [u8]),
    /// A metadata record, replacing any earlier one with the same key.
    Metadata(MetadataKey, &'a [u8]),
}

const ENTRY_KIND: u8 = 0;
const METADATA_KINDS: [(u8, MetadataKey); 5] = [
    (1, MetadataKey::ServerId),
    (2, MetadataKey::Vote),
    (3, MetadataKey::Committed),
    (4, MetadataKey::Purged),
    (5, MetadataKey::ClusterId),
];

/// Appends a frame to `bytes`. The checksum includes the segment's random `salt`. Clients cannot
/// know the salt, so they cannot craft entry data that looks like a valid frame.
pub(super) fn write<'a>(
    bytes: &mut Vec<u8>,
    salt: u64,
    number: u64,
    items: impl IntoIterator<Item = Item<'a>>,
) -> io::Result<()> {
    let start = bytes.len();
    bytes.extend_from_slice(&[0; HEADER_LEN]);
    for item in items {
        let (kind, data) = match item {
            Item::Entry(data) => (ENTRY_KIND, data),
            Item::Metadata(row, data) => (
                METADATA_KINDS
                    .iter()
                    .find(|(_, key)| *key == row)
                    .map_or(ENTRY_KIND, |(kind, _)| *kind),
                data,
            ),
        };
        bytes.push(kind);
        bytes.extend_from_slice(&length_as_u32(data.len())?.to_le_bytes());
        bytes.extend_from_slice(data);
    }
    let body = length_as_u32(bytes.len() - start - HEADER_LEN)?;
    bytes[start + 4..start + 8].copy_from_slice(&body.to_le_bytes());
    bytes[start + 8..start + HEADER_LEN].copy_from_slice(&number.to_le_bytes());
    let checksum = checksum(salt, &bytes[start + 4..]);
    bytes[start..start + 4].copy_from_slice(&checksum.to_le_bytes());
    Ok(())
}

fn length_as_u32(bytes: usize) -> io::Result<u32> {
    u32::try_from(bytes).map_err(|_| io::ErrorKind::FileTooLarge.into())
}

fn checksum(salt: u64, bytes: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&salt.to_le_bytes());
    hasher.update(bytes);
    hasher.finalize()
}

/// Returns the number of the frame at `offset`, without verifying the frame.
pub(super) fn number_at(file: &dyn RandomAccessFile, offset: u64) -> io::Result<u64> {
    let mut header = [0; HEADER_LEN];
    file.read(offset, &mut header)?;
    Ok(u64_at(&header, 8).unwrap_or_default())
}

/// Sequential reader for the frames of a segment.
#[derive(Debug)]
pub(super) struct FrameReader<'f> {
    file: &'f dyn RandomAccessFile,
    salt: u64,
    /// Offset of the next frame.
    pub(super) offset: u64,
    pub(super) number: u64,
    /// Offset at which reading stops.
    end: u64,
    block: Vec<u8>,
    block_offset: u64,
}

impl<'f> FrameReader<'f> {
    pub(super) const fn new(
        file: &'f dyn RandomAccessFile,
        salt: u64,
        (offset, number): (u64, u64),
        end: u64,
    ) -> Self {
        Self { file, salt, offset, number, end, block: Vec::new(), block_offset: 0 }
    }

    /// Returns the next frame's items, or `None` if no valid frame with the expected number
    /// follows.
    pub(super) fn next(&mut self) -> io::Result<Option<Items<'_>>> {
        let offset = self.offset;
        let number = self.number;
        let Some(len) = self.valid_frame_len(offset, |found| found == number)? else {
            return Ok(None);
        };
        self.offset = offset + len;
        self.number += 1;
        let body = self.read_at(offset, len)?.unwrap_or_default();
        Ok(Some(Items(&body[HEADER_LEN..])))
    }

    /// Returns `true` if a valid frame with a higher number exists later in the file. That
    /// indicates corruption rather than a torn write: each frame is synced before the next is
    /// written, so the missing frame was once durable.
    pub(super) fn has_later_frame(&mut self) -> io::Result<bool> {
        let number = self.number;
        let end = self.end;
        if self.is_remainder_zeroed()? {
            return Ok(false);
        }
        for offset in self.offset + 1..end.saturating_sub(HEADER_LEN as u64 - 1) {
            // Skip implausible frame numbers: a segment cannot hold more frames than it has bytes.
            let later = |found: u64| found > number && found - number < end;
            if self.valid_frame_len(offset, later)?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns `true` if the rest of the file is unused preallocated space.
    fn is_remainder_zeroed(&mut self) -> io::Result<bool> {
        let left = self.end.saturating_sub(self.offset);
        if left > READ_BLOCK_BYTES {
            return Ok(false);
        }
        Ok(self.read_at(self.offset, left)?.is_some_and(|rest| rest == vec![0; rest.len()]))
    }

    /// Returns the length of the frame at `offset`, if the frame is valid and its number satisfies
    /// `expected`.
    fn valid_frame_len(
        &mut self,
        offset: u64,
        expected: impl Fn(u64) -> bool,
    ) -> io::Result<Option<u64>> {
        let salt = self.salt;
        let Some(head) = self.read_at(offset, HEADER_LEN as u64)? else { return Ok(None) };
        let (Some(body), Some(number)) = (u32_at(head, 4), u64_at(head, 8)) else {
            return Ok(None);
        };
        if !expected(number) {
            return Ok(None);
        }
        let frame_len = HEADER_LEN as u64 + u64::from(body);
        let frame = self.read_at(offset, frame_len)?;
        let is_valid =
            frame.is_some_and(|frame| u32_at(frame, 0) == Some(checksum(salt, &frame[4..])));
        Ok(is_valid.then_some(frame_len))
    }

    /// Reads `len` bytes at `offset`, or returns `None` if the range is out of bounds.
    fn read_at(&mut self, offset: u64, len: u64) -> io::Result<Option<&[u8]>> {
        if offset.checked_add(len).is_none_or(|end| end > self.end) {
            return Ok(None);
        }
        let block_end = self.block_offset + self.block.len() as u64;
        if offset < self.block_offset || offset + len > block_end {
            let size = len.max(READ_BLOCK_BYTES).min(self.end - offset);
            self.block.resize(usize::try_from(size).map_err(|_| io::ErrorKind::OutOfMemory)?, 0);
            self.block_offset = offset;
            if let Err(error) = self.file.read(offset, &mut self.block) {
                self.block.clear();
                return Err(error);
            }
        }
        let start = (offset - self.block_offset) as usize;
        Ok(self.block.get(start..start + len as usize))
    }
}

/// Iterator over the items of a frame.
#[derive(Clone, Debug)]
pub(super) struct Items<'a>(&'a [u8]);

impl<'a> Iterator for Items<'a> {
    type Item = Item<'a>;

    fn next(&mut self) -> Option<Item<'a>> {
        let kind = *self.0.first()?;
        let len = u32_at(self.0, 1)? as usize;
        let data = self.0.get(5..)?.get(..len)?;
        self.0 = &self.0[5 + len..];
        if kind == ENTRY_KIND {
            return Some(Item::Entry(data));
        }
        let (_, row) = METADATA_KINDS.iter().find(|(candidate, _)| *candidate == kind)?;
        Some(Item::Metadata(*row, data))
    }
}

pub(super) fn u32_at(bytes: &[u8], offset: usize) -> Option<u32> {
    bytes.get(offset..offset + 4)?.try_into().ok().map(u32::from_le_bytes)
}

pub(super) fn u64_at(bytes: &[u8], offset: usize) -> Option<u64> {
    bytes.get(offset..offset + 8)?.try_into().ok().map(u64::from_le_bytes)
}
