//! Tracks TLS record framing, to distinguish EOF at a record boundary from truncation.

/// Length of a record's header, in bytes: type, version, and the length of the payload.
const HEADER_LEN: u8 = 5;

/// Tracks the current position within a stream of TLS records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct RecordTracker {
    /// Number of bytes of the current record header that have been seen so far.
    header_bytes_seen: u8,
    /// The last two header bytes seen. Once the header is complete, they hold the payload length.
    length: u16,
    /// Remaining bytes of the current payload.
    payload_remaining: usize,
}

impl RecordTracker {
    /// Advances the position past `bytes`, the next chunk of the stream.
    pub(crate) fn advance(&mut self, mut bytes: &[u8]) {
        loop {
            let skipped = self.payload_remaining.min(bytes.len());
            self.payload_remaining -= skipped;
            let Some([byte, rest @ ..]) = bytes.get(skipped..) else { return };
            bytes = rest;
            self.length = (self.length << 8) | u16::from(*byte);
            self.header_bytes_seen += 1;
            if self.header_bytes_seen == HEADER_LEN {
                *self = Self { payload_remaining: self.length.into(), ..Self::default() };
            }
        }
    }

    pub(crate) const fn is_at_boundary(&self) -> bool {
        self.header_bytes_seen == 0 && self.payload_remaining == 0
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    proptest! {
        #[test]
        fn finds_boundaries_for_any_chunking(
            lengths in vec(0..700_u16, 0..6),
            chunk_size in 1..900_usize,
        ) {
            let mut bytes = Vec::new();
            let mut boundaries = vec![0];
            for length in lengths {
                bytes.extend([23, 3, 3].into_iter().chain(length.to_be_bytes()));
                bytes.resize(bytes.len() + usize::from(length), 0xff);
                boundaries.push(bytes.len());
            }
            let mut records = RecordTracker::default();
            let mut seen = 0;
            for chunk in bytes.chunks(chunk_size) {
                records.advance(chunk);
                seen += chunk.len();
                prop_assert_eq!(records.is_at_boundary(), boundaries.contains(&seen));
            }
        }

        #[test]
        fn position_is_independent_of_chunking(bytes in vec(any::<u8>(), 0..64)) {
            let mut whole = RecordTracker::default();
            let mut single = RecordTracker::default();
            whole.advance(&bytes);
            bytes.chunks(1).for_each(|byte| single.advance(byte));
            prop_assert_eq!(whole, single);
        }
    }
}
