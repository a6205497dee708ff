//! A segment: one append-only log file. It holds consecutive entries and starts with a copy of all
//! metadata, so older segments can be deleted.
//!
//! The log is truncated by starting a new segment at a lower index, which supersedes the
//! overlapping entries of older segments.

use std::{collections::BTreeMap, io, ops::Range, sync::Arc};

use super::{
    MetadataKey,
    folder::RandomAccessFile,
    frame::{self, FrameReader, Item, u32_at, u64_at},
};

const MAGIC: [u8; 8] = *b"PCNSLOG\n";
/// Format version. Incremented when older releases cannot read the file.
const FORMAT_VERSION: u32 = 1;
/// Header size in bytes: magic, format version, checksum and four `u64` fields.
const HEADER_LEN: usize = 48;

/// Minimum distance between seek points, in bytes.
const SEEK_POINT_INTERVAL: u64 = 64 << 10;

/// Amount of file space that is preallocated at a time, in bytes. Preallocation speeds up syncs,
/// because a sync is slower when the file length changes. The value is small because crash recovery
/// scans the unused space.
const PREALLOCATION_BYTES: u64 = 64 << 10;

/// Initial size of a frame's buffer, in bytes. A batch of small commands fits.
const FRAME_CAPACITY: usize = 8 << 10;

/// The log's metadata records.
pub(super) type MetadataRecords = BTreeMap<MetadataKey, Arc<[u8]>>;

/// The offset and the number of a frame.
pub(super) type FramePosition = (u64, u64);

/// An open, indexed segment.
#[derive(Clone, Debug)]
pub(super) struct Segment {
    pub(super) file: Arc<dyn RandomAccessFile>,
    /// Sequence number, consecutive across segments.
    pub(super) number: u64,
    salt: u64,
    /// Index range of this segment's entries, excluding entries that a later segment has
    /// superseded.
    pub(super) entries: Range<u64>,
    /// Offset of the end of the last frame.
    pub(super) end: u64,
    pub(super) next_frame: u64,
    pub(super) last_frame: FramePosition,
    /// End offset of the preallocated space.
    allocated: u64,
    /// Sparse index of `(entry index, offset, frame number)`.
    seek_points: Vec<(u64, u64, u64)>,
}

/// Failure to read a file as a segment.
#[derive(Debug)]
pub(super) enum SegmentError {
    /// The magic number does not match.
    BadMagic,
    /// The format version is newer than this release supports.
    UnsupportedFormat(u32),
    /// The header, or a frame other than the last one, is corrupt.
    Corrupt,
    /// The active segment has intact frames up to `offset` and after it, but none there.
    Gap {
        offset: u64,
        /// Index of the first entry that cannot be read.
        next_index: u64,
    },
    Io(io::Error),
}

/// Computes a checksum that differs in each format, so that it tells a damaged format number from
/// that of another release.
fn header_checksum(fields: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new_with_initial(FORMAT_VERSION - 1);
    hasher.update(fields);
    hasher.finalize()
}

impl From<io::Error> for SegmentError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

impl Segment {
    /// Writes the header and the metadata to an empty file.
    pub(super) fn create(
        file: Arc<dyn RandomAccessFile>,
        (number, salt): (u64, u64),
        (first, first_frame): (u64, u64),
        rows: &MetadataRecords,
    ) -> io::Result<Self> {
        let mut bytes = header([number, salt, first, first_frame]);
        frame::write(
            &mut bytes,
            salt,
            first_frame,
            rows.iter().map(|(row, data)| Item::Metadata(*row, data)),
        )?;
        file.write(0, &bytes)?;
        file.sync()?;
        Ok(Self {
            file,
            number,
            salt,
            entries: first..first,
            end: bytes.len() as u64,
            next_frame: first_frame + 1,
            last_frame: (HEADER_LEN as u64, first_frame),
            allocated: 0,
            seek_points: vec![(first, HEADER_LEN as u64, first_frame)],
        })
    }

    /// Reads a segment and collects its metadata records in `rows`. If `until` is given, all frames
    /// with a lower number must be intact. Otherwise the last frame may be incomplete.
    pub(super) fn read(
        file: Arc<dyn RandomAccessFile>,
        until: Option<u64>,
        rows: &mut MetadataRecords,
    ) -> Result<Self, SegmentError> {
        let length = file.len()?;
        let mut header = [0; HEADER_LEN];
        let available = (length as usize).min(HEADER_LEN);
        file.read(0, &mut header[..available])?;
        if header[..8] != MAGIC {
            return Err(SegmentError::BadMagic);
        }
        let format = u32_at(&header, 8).unwrap_or_default();
        if available < HEADER_LEN || u32_at(&header, 12) != Some(header_checksum(&header[16..])) {
            return Err(if format > FORMAT_VERSION {
                SegmentError::UnsupportedFormat(format)
            } else {
                SegmentError::Corrupt
            });
        }
        if format != FORMAT_VERSION {
            tracing::warn!(
                format,
                "ignoring a damaged format number in the Raft log; check the disk"
            );
        }
        let [number, salt, first, first_frame] =
            [16, 24, 32, 40].map(|offset| u64_at(&header, offset).unwrap_or_default());
        let mut segment = Self {
            file: file.clone(),
            number,
            salt,
            entries: first..first,
            end: HEADER_LEN as u64,
            next_frame: first_frame,
            last_frame: (HEADER_LEN as u64, first_frame),
            allocated: 0,
            seek_points: Vec::new(),
        };
        let mut frames = FrameReader::new(&*file, salt, (segment.end, first_frame), length);
        while until.is_none_or(|until| frames.number < until) {
            let Some(items) = frames.next()? else { break };
            let mut count = 0;
            for item in items {
                match item {
                    Item::Entry(_) => count += 1,
                    Item::Metadata(row, data) => drop(rows.insert(row, data.into())),
                }
            }
            segment.record_append(count, (frames.offset, frames.number));
        }
        // The first frame is synced before the file is renamed, so it must exist.
        let is_truncated = segment.next_frame == first_frame
            || until.is_some_and(|until| segment.next_frame != until);
        if is_truncated {
            return Err(SegmentError::Corrupt);
        }
        if until.is_none() && frames.has_later_frame()? {
            return Err(SegmentError::Gap { offset: segment.end, next_index: segment.entries.end });
        }
        Ok(segment)
    }

    /// Checks the header and every frame. Frames that are appended meanwhile are not read.
    pub(super) fn verify(&self) -> io::Result<()> {
        self.file.drop_clean_pages();
        self.verify_header()?;
        let start = (HEADER_LEN as u64, self.first_frame().unwrap_or_default());
        let mut frames = FrameReader::new(&*self.file, self.salt, start, self.end);
        while frames.number < self.next_frame {
            if frames.next()?.is_none() {
                return Err(io::Error::other(format!("it is corrupt at offset {}", frames.offset)));
            }
        }
        Ok(())
    }

    /// Checks the header, the length, and that the last frame and an `earlier` one begin where they
    /// were written.
    pub(super) fn probe(&self, earlier: Option<FramePosition>) -> io::Result<()> {
        self.verify_header()?;
        for (offset, number) in earlier.into_iter().chain([self.last_frame]) {
            if frame::number_at(&*self.file, offset)? != number {
                return Err(io::ErrorKind::InvalidData.into());
            }
        }
        self.file.read(self.end - 1, &mut [0])
    }

    fn verify_header(&self) -> io::Result<()> {
        let first_frame = self.first_frame().unwrap_or_default();
        let mut stored = [0; HEADER_LEN];
        self.file.read(0, &mut stored)?;
        if stored[..] != header([self.number, self.salt, self.entries.start, first_frame]) {
            return Err(io::Error::other("its header is corrupt"));
        }
        Ok(())
    }

    /// Continues in a copy of the file that ends with the last frame.
    pub(super) fn replace_file(&mut self, copy: Arc<dyn RandomAccessFile>) {
        self.file = copy;
        self.allocated = 0;
    }

    /// Returns the number of the first frame.
    pub(super) fn first_frame(&self) -> Option<u64> {
        self.seek_points.first().map(|(.., frame)| *frame)
    }

    /// Encodes the next frame.
    pub(super) fn encode_frame<'a>(
        &self,
        items: impl IntoIterator<Item = Item<'a>>,
    ) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::with_capacity(FRAME_CAPACITY);
        frame::write(&mut bytes, self.salt, self.next_frame, items)?;
        Ok(bytes)
    }

    /// Writes a frame after the last one, and syncs it.
    pub(super) fn write(&mut self, frame: &[u8]) -> io::Result<()> {
        let length = frame.len() as u64;
        // Preallocate only for small frames. A large frame would use up the preallocated space
        // immediately.
        if self.end + length > self.allocated && length < PREALLOCATION_BYTES / 8 {
            self.allocated = self.end + PREALLOCATION_BYTES;
            self.file.preallocate(self.end..self.allocated);
        }
        self.file.write(self.end, frame)?;
        self.file.sync()
    }

    /// Releases unused preallocated space. Errors are ignored, because leftover zeros are never
    /// mistaken for a frame.
    pub(super) fn trim(&self) {
        if self.allocated > self.end {
            let _ = self.file.set_len(self.end);
        }
    }

    /// Records an appended frame with `entries` entries that ends at offset `end`.
    pub(super) fn record_append(&mut self, entries: u64, (end, next_frame): (u64, u64)) {
        if self
            .seek_points
            .last()
            .is_none_or(|(_, offset, _)| self.end - offset >= SEEK_POINT_INTERVAL)
        {
            self.seek_points.push((self.entries.end, self.end, self.next_frame));
        }
        self.entries.end += entries;
        self.last_frame = (self.end, self.next_frame);
        (self.end, self.next_frame) = (end, next_frame);
    }

    /// Calls `each` with the index and bytes of every entry at or after `start`, until it returns
    /// `false`.
    pub(super) fn visit(
        &self,
        start: u64,
        mut each: impl FnMut(u64, &[u8]) -> io::Result<bool>,
    ) -> io::Result<bool> {
        let start = start.max(self.entries.start);
        let after = self.seek_points.partition_point(|(index, ..)| *index <= start);
        let Some(&(mut index, offset, number)) = self.seek_points.get(after.saturating_sub(1))
        else {
            return Ok(true);
        };
        let mut frames = FrameReader::new(&*self.file, self.salt, (offset, number), self.end);
        while index < self.entries.end {
            let damaged = || {
                io::Error::new(
                    io::ErrorKind::InvalidData,
                    format!("log entry {index} cannot be read"),
                )
            };
            for item in frames.next()?.ok_or_else(damaged)? {
                let Item::Entry(bytes) = item else { continue };
                if index >= start && index < self.entries.end && !each(index, bytes)? {
                    return Ok(false);
                }
                index += 1;
            }
        }
        Ok(true)
    }
}

/// Encodes the segment's number, its salt, its first index and its first frame number.
fn header(fields: [u64; 4]) -> Vec<u8> {
    let fields = fields.map(u64::to_le_bytes);
    let checksum = header_checksum(fields.as_flattened());
    [&MAGIC[..], &FORMAT_VERSION.to_le_bytes(), &checksum.to_le_bytes(), fields.as_flattened()]
        .concat()
}
