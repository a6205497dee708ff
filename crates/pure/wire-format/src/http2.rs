//! The frame boundaries of an HTTP/2 connection (RFC 9113, section 4.1). h2 validates the frames.

use std::ops::Range;

pub const HEADER_BYTES: usize = 9;
/// The bytes with which a client starts. They are scanned as one frame of an unassigned type.
pub const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// The part of a frame that is in one buffer.
#[derive(Debug)]
pub struct FramePart {
    pub kind: u8,
    pub flags: u8,
    /// Length of the whole payload, in bytes.
    pub length: usize,
    /// Position of the payload in the buffer. Only that of a first part can be empty.
    pub payload: Range<usize>,
    /// `true` if the header ends in this buffer.
    pub is_first: bool,
    pub is_last: bool,
}

/// A position in one direction of a connection, whose bytes may be split anywhere.
#[derive(Clone, Copy, Debug, Default)]
pub struct FrameScanner {
    header: [u8; HEADER_BYTES],
    /// Number of bytes of an incomplete header.
    filled: usize,
    /// Number of bytes of the current payload that have yet to arrive.
    remaining: usize,
}

impl FrameScanner {
    #[inline]
    pub const fn is_between_frames(&self) -> bool {
        self.filled == 0 && self.remaining == 0
    }

    /// Returns the start of the header inside which the last buffer ended, if it did.
    #[inline]
    pub fn partial_header(&self) -> &[u8] {
        &self.header[..self.filled]
    }

    /// Advances `offset` past the next part. Returns `None` once all of `buffer` has been scanned.
    #[inline]
    pub fn next(&mut self, buffer: &[u8], offset: &mut usize) -> Option<FramePart> {
        let rest = buffer.get(*offset..).filter(|rest| !rest.is_empty())?;
        let is_first = self.remaining == 0;
        if is_first {
            let count = rest.len().min(HEADER_BYTES - self.filled);
            self.header[self.filled..][..count].copy_from_slice(&rest[..count]);
            self.filled += count;
            *offset += count;
            if self.filled < HEADER_BYTES {
                return None;
            }
            self.filled = 0;
        }
        let [high, middle, low, kind, flags, ..] = self.header;
        let length = u32::from_be_bytes([0, high, middle, low]) as usize;
        let length = PREFACE.strip_prefix(&self.header).map_or(length, <[u8]>::len);
        let end = *offset + if is_first { length } else { self.remaining };
        let payload = *offset..end.min(buffer.len());
        *offset = payload.end;
        self.remaining = end - payload.end;
        Some(FramePart { kind, flags, length, payload, is_first, is_last: self.remaining == 0 })
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    /// Returns the type, flags and payload of each complete frame, and the scanner at the end.
    fn scan(bytes: &[u8], size: usize) -> (Vec<(u8, u8, Vec<u8>)>, FrameScanner) {
        let mut scanner = FrameScanner::default();
        let mut frames = Vec::new();
        let mut payload: Option<Vec<u8>> = None;
        for buffer in bytes.chunks(size).flat_map(|it| [it, &[]]) {
            let mut offset = 0;
            while let Some(part) = scanner.next(buffer, &mut offset) {
                assert_eq!(part.is_first, payload.is_none());
                assert!(part.is_first || !part.payload.is_empty());
                payload.get_or_insert_default().extend_from_slice(&buffer[part.payload]);
                if let Some(payload) = payload.take_if(|_| part.is_last) {
                    assert_eq!(payload.len(), part.length);
                    frames.push((part.kind, part.flags, payload));
                }
            }
            assert_eq!(offset, buffer.len());
        }
        (frames, scanner)
    }

    #[test]
    fn skips_the_preface_and_reads_all_bytes_of_a_length() {
        let payload = vec![7; 0x01_02_03];
        let bytes = [PREFACE, &[1, 2, 3, 0, 1, 0, 0, 0, 1], &payload].concat();
        for size in [1, 10, bytes.len()] {
            assert!(scan(&bytes, size).0[1..] == [(0, 1, payload.clone())], "{size}");
        }
    }

    proptest! {
        #[test]
        fn finds_every_frame_however_the_bytes_are_split(
            frames in vec((any::<u8>(), any::<u8>(), vec(any::<u8>(), 0..20)), 0..9),
            partial in vec(any::<u8>(), 0..HEADER_BYTES),
            size in 1..60_usize,
        ) {
            let mut bytes = Vec::new();
            for (kind, flags, payload) in &frames {
                bytes.extend([0, 0, payload.len() as u8, *kind, *flags, 0, 0, 0, 1]);
                bytes.extend(payload);
            }
            bytes.extend(&partial);
            let (found, scanner) = scan(&bytes, size);
            prop_assert_eq!(found, frames);
            prop_assert_eq!(scanner.is_between_frames(), partial.is_empty());
            prop_assert_eq!(scanner.partial_header(), partial);
        }
    }
}
