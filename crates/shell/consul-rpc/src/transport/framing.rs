//! Finds the end of a request. Consul sends msgpack values without a length.

use std::io;

use rpc::MAX_REQUEST_BYTES;
use wire_format::msgpack::Header;

use crate::dispatch::MAX_REQUEST_ITEMS;

/// Estimated memory of one decoded value, in bytes.
const ITEM_BYTES: usize = 64;

/// A scan that resumes where it stopped, so that slow input costs no more time than fast input.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Scanner {
    /// Offset of the next marker. It may be beyond the input so far.
    offset: usize,
    scanned: usize,
    /// Number of values that were announced so far, at any depth.
    announced: usize,
}

impl Scanner {
    pub(crate) const fn new(values: usize) -> Self {
        Self { offset: 0, scanned: 0, announced: values }
    }

    /// Estimates the memory of the request once it is decoded.
    pub(super) const fn decoded_bytes(&self) -> usize {
        self.offset + self.announced * ITEM_BYTES
    }

    /// Returns the length that the values are known to have at least.
    pub(super) const fn min_length(&self) -> usize {
        self.offset
    }

    /// Drops the input that has been scanned. The next scan continues with the rest.
    pub(super) fn discard(&mut self, input: &mut Vec<u8>) {
        let count = self.offset.min(input.len());
        input.drain(..count);
        self.offset -= count;
    }

    /// Returns the length of the values once `input` holds them all. Each call's input must start
    /// with that of the previous call.
    pub(crate) fn scan(&mut self, input: &[u8]) -> io::Result<Option<usize>> {
        while self.scanned < self.announced {
            let Some(mut rest) = input.get(self.offset..) else { return Ok(None) };
            let Ok(header) = Header::read(&mut rest) else { return Ok(None) };
            let Ok((bytes, values)) = header.contents() else {
                return Err(io::Error::other("the request is not Consul's msgpack"));
            };
            self.scanned += 1;
            self.announced = self.announced.saturating_add(values.try_into().unwrap_or(usize::MAX));
            self.offset = (input.len() - rest.len()).saturating_add(bytes as usize);
            if self.offset > MAX_REQUEST_BYTES || self.announced > MAX_REQUEST_ITEMS {
                return Err(io::Error::other(format!(
                    "the request exceeds {MAX_REQUEST_BYTES} bytes or {MAX_REQUEST_ITEMS} values"
                )));
            }
        }
        Ok((self.offset <= input.len()).then_some(self.offset))
    }
}

#[cfg(test)]
mod tests {
    use consul_format::Value;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn agrees_with_the_decoder_on_every_prefix(
            input in prop::collection::vec(prop_oneof![0..3_u8, 0x80..0xe0_u8], 0..48),
        ) {
            let mut scanner = Scanner::new(1);
            let mut steps = (0..=input.len()).map(|end| scanner.scan(&input[..end]));
            let scanned = steps.find_map(Result::transpose).and_then(Result::ok);
            let mut rest = &input[..];
            let decoded = Value::read(&mut rest).ok().map(|_| input.len() - rest.len());
            prop_assert_eq!(scanned, decoded);
        }
    }

    #[test]
    fn finds_the_end_of_a_request_whose_bytes_are_discarded() {
        let request = [&[0x92, 0xc5, 0x10, 0][..], &[7; 0x1000], &[0xa1, b'x']].concat();
        let mut scanner = Scanner::new(1);
        let mut input = Vec::new();
        let mut ends = Vec::new();
        for chunk in request.chunks(3) {
            scanner.discard(&mut input);
            input.extend_from_slice(chunk);
            assert!(input.len() < 6);
            ends.push(scanner.scan(&input).unwrap() == Some(input.len()));
        }
        assert_eq!(ends.iter().position(|is_end| *is_end), Some(ends.len() - 1));
    }

    #[test]
    fn rejects_oversized_requests_before_they_arrive() {
        for marker in [0xdb, 0xdd, 0xdf] {
            assert!(Scanner::new(1).scan(&[marker, 0x7f, 0, 0, 0]).is_err());
        }
    }
}
