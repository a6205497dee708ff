//! Follows the framing of TLS records, to tell an end between two records from one inside a record.

/// Length of a record's header, in bytes: type, version, and the length of the payload.
const HEADER: u8 = 5;

/// The position in a stream of TLS records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Records {
    /// Bytes of the current header that were seen.
    header: u8,
    /// The last two of them.
    length: u16,
    /// Bytes of the current payload that are still to come.
    payload: usize,
}

impl Records {
    /// Advances past these bytes.
    pub(crate) fn advance(&mut self, mut bytes: &[u8]) {
        loop {
            let skipped = self.payload.min(bytes.len());
            self.payload -= skipped;
            let Some([byte, rest @ ..]) = bytes.get(skipped..) else { return };
            bytes = rest;
            self.length = (self.length << 8) | u16::from(*byte);
            self.header += 1;
            if self.header == HEADER {
                *self = Self { payload: self.length.into(), ..Self::default() };
            }
        }
    }

    pub(crate) const fn is_at_boundary(&self) -> bool {
        self.header == 0 && self.payload == 0
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    proptest! {
        #[test]
        fn boundaries_are_found_however_the_bytes_arrive(
            lengths in vec(0..700_u16, 0..6),
            piece in 1..900_usize,
        ) {
            let (mut bytes, mut boundaries) = (Vec::new(), vec![0]);
            for length in lengths {
                bytes.extend([23, 3, 3].into_iter().chain(length.to_be_bytes()));
                bytes.resize(bytes.len() + usize::from(length), 0xff);
                boundaries.push(bytes.len());
            }
            let (mut records, mut seen) = (Records::default(), 0);
            for chunk in bytes.chunks(piece) {
                records.advance(chunk);
                seen += chunk.len();
                prop_assert_eq!(records.is_at_boundary(), boundaries.contains(&seen));
            }
        }

        #[test]
        fn any_bytes_give_the_same_position_whole_or_one_by_one(bytes in vec(any::<u8>(), 0..64)) {
            let (mut whole, mut single) = (Records::default(), Records::default());
            whole.advance(&bytes);
            bytes.chunks(1).for_each(|byte| single.advance(byte));
            prop_assert_eq!(whole, single);
        }
    }
}
