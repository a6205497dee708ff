//! A segment: one file of the log, which is only appended to. It holds entries without a gap, and
//! begins with all rows about the log, so that earlier segments can go.
//!
//! Entries are taken back by beginning a segment at an earlier index: what earlier segments hold
//! from there on does not count any more.

use std::{collections::BTreeMap, io, ops::Range, sync::Arc};

use super::{
    About,
    folder::Bytes,
    frame::{self, Frames, Item, u32_at, u64_at},
};

const MAGIC: [u8; 8] = *b"PCNSLOG\n";
/// Version of the format. It rises when older releases could not read the file.
const FORMAT: u32 = 1;
/// Size of what is before the frames, in bytes: magic, format, its checksum, and four numbers.
const HEADER: usize = 48;

/// Number of bytes between two places of which the index is remembered.
const STRIDE: u64 = 64 << 10;

/// Number of bytes by which a file is lengthened ahead of its frames. A sync takes longer when it
/// has to record a new length too. A start after a crash reads through these bytes.
const PREALLOCATED: u64 = 64 << 10;

/// The rows about the log.
pub(super) type Rows = BTreeMap<About, Arc<[u8]>>;

/// A segment whose frames are known.
#[derive(Clone, Debug)]
pub(super) struct Segment {
    pub(super) file: Arc<dyn Bytes>,
    /// Segments have consecutive numbers.
    pub(super) number: u64,
    salt: u64,
    /// The indexes of the entries that count.
    pub(super) entries: Range<u64>,
    /// Where the last frame ends, and the number that the next one gets.
    pub(super) end: u64,
    pub(super) next_frame: u64,
    /// Up to where the file was lengthened by zeros.
    allocated: u64,
    /// Where to begin reading: the index of the next entry, the offset and the frame's number.
    places: Vec<(u64, u64, u64)>,
}

/// Why a file is no segment that can be used.
#[derive(Debug)]
pub(super) enum Unusable {
    /// It does not begin like a segment.
    Foreign,
    /// It has this later format.
    Newer(u32),
    /// Its beginning, or something before its end, is damaged.
    Damaged,
    Io(io::Error),
}

impl From<io::Error> for Unusable {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

impl Segment {
    /// Writes the beginning of a segment into an empty file, and the rows about the log.
    pub(super) fn begin(
        file: Arc<dyn Bytes>,
        (number, salt): (u64, u64),
        (first, first_frame): (u64, u64),
        rows: &Rows,
    ) -> io::Result<Self> {
        let mut bytes = Vec::with_capacity(512);
        bytes.extend_from_slice(&MAGIC);
        bytes.extend_from_slice(&FORMAT.to_le_bytes());
        bytes.extend_from_slice(&[0; 4]);
        for value in [number, salt, first, first_frame] {
            bytes.extend_from_slice(&value.to_le_bytes());
        }
        let checksum = crc32fast::hash(&bytes[16..]);
        bytes[12..16].copy_from_slice(&checksum.to_le_bytes());
        frame::write(
            &mut bytes,
            salt,
            first_frame,
            rows.iter().map(|(row, data)| Item::About(*row, data)),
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
            allocated: 0,
            places: vec![(first, HEADER as u64, first_frame)],
        })
    }

    /// Reads a segment, and the rows that it says of the log into `rows`. Whole frames before
    /// `until` must be there, if it is given; otherwise the last one may be incomplete.
    pub(super) fn read(
        file: Arc<dyn Bytes>,
        until: Option<u64>,
        rows: &mut Rows,
    ) -> Result<Self, Unusable> {
        let length = file.len()?;
        let mut header = [0; HEADER];
        let there = (length as usize).min(HEADER);
        file.read(0, &mut header[..there])?;
        if header[..8] != MAGIC {
            return Err(Unusable::Foreign);
        }
        match u32_at(&header, 8) {
            Some(FORMAT) => {}
            Some(newer) if newer > FORMAT => return Err(Unusable::Newer(newer)),
            _ => return Err(Unusable::Damaged),
        }
        if there < HEADER || u32_at(&header, 12) != Some(crc32fast::hash(&header[16..])) {
            return Err(Unusable::Damaged);
        }
        let [number, salt, first, first_frame] =
            [16, 24, 32, 40].map(|at| u64_at(&header, at).unwrap_or_default());
        let mut segment = Self {
            file: file.clone(),
            number,
            salt,
            entries: first..first,
            end: HEADER as u64,
            next_frame: first_frame,
            allocated: 0,
            places: Vec::new(),
        };
        let mut frames = Frames::new(&*file, salt, (segment.end, first_frame), length);
        while until.is_none_or(|until| frames.number < until) {
            let Some(items) = frames.next()? else { break };
            let mut count = 0;
            for item in items {
                match item {
                    Item::Entry(_) => count += 1,
                    Item::About(row, data) => drop(rows.insert(row, data.into())),
                }
            }
            segment.appended(count, (frames.at, frames.number));
        }
        // The first frame is synced before the file gets its name.
        let is_cut = segment.next_frame == first_frame
            || until.is_some_and(|until| segment.next_frame != until);
        if is_cut || (until.is_none() && frames.is_followed()?) {
            return Err(Unusable::Damaged);
        }
        Ok(segment)
    }

    /// The number of the first frame.
    pub(super) fn first_frame(&self) -> Option<u64> {
        self.places.first().map(|(.., frame)| *frame)
    }

    /// Makes a frame that follows the last one.
    pub(super) fn frame<'a>(
        &self,
        items: impl IntoIterator<Item = Item<'a>>,
    ) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        frame::write(&mut bytes, self.salt, self.next_frame, items)?;
        Ok(bytes)
    }

    /// Writes a frame after the last one, and syncs it.
    pub(super) fn write(&mut self, frame: &[u8]) -> io::Result<()> {
        let length = frame.len() as u64;
        // Long frames would use the room up at once.
        if self.end + length > self.allocated && length < PREALLOCATED / 8 {
            self.allocated = self.end + PREALLOCATED;
            self.file.preallocate(self.end..self.allocated);
        }
        self.file.write(self.end, frame)?;
        self.file.sync()
    }

    /// Gives back the room that was not used. Nothing depends on it: zeros are no frame.
    pub(super) fn trim(&self) {
        if self.allocated > self.end {
            let _ = self.file.set_len(self.end);
        }
    }

    /// Remembers a frame with so many entries, which ends at `end`, and the number after it.
    pub(super) fn appended(&mut self, entries: u64, (end, next_frame): (u64, u64)) {
        if self.places.last().is_none_or(|(_, at, _)| self.end - at >= STRIDE) {
            self.places.push((self.entries.end, self.end, self.next_frame));
        }
        self.entries.end += entries;
        (self.end, self.next_frame) = (end, next_frame);
    }

    /// The entries from `start` on, in order, until `each` returns false. Its arguments are an
    /// index and the stored bytes.
    pub(super) fn visit(
        &self,
        start: u64,
        mut each: impl FnMut(u64, &[u8]) -> io::Result<bool>,
    ) -> io::Result<bool> {
        let start = start.max(self.entries.start);
        let after = self.places.partition_point(|(index, ..)| *index <= start);
        let Some(&(mut index, at, number)) = self.places.get(after.saturating_sub(1)) else {
            return Ok(true);
        };
        let mut frames = Frames::new(&*self.file, self.salt, (at, number), self.end);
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
