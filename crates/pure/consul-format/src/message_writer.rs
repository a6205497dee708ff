//! Encodes a protobuf message by field number.

use std::{collections::BTreeMap, fmt};

use model::{Str, Timestamp};
use prost::encoding::{WireType, encode_key, encode_varint};

/// A protobuf message under construction. Zero scalars are omitted, as in proto3.
#[derive(Default)]
#[must_use]
pub struct MessageWriter(Vec<u8>);

impl MessageWriter {
    pub fn number(mut self, field: u32, number: u64) -> Self {
        if number != 0 {
            encode_key(field, WireType::Varint, &mut self.0);
            encode_varint(number, &mut self.0);
        }
        self
    }

    pub fn text(self, field: u32, text: &str) -> Self {
        if text.is_empty() { self } else { self.message(field, text.as_bytes()) }
    }

    pub fn texts(self, field: u32, texts: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        texts.into_iter().fold(self, |writer, text| writer.message(field, text.as_ref().as_bytes()))
    }

    /// Appends an encoded message, even if it is empty.
    pub fn message(mut self, field: u32, encoded: &[u8]) -> Self {
        encode_key(field, WireType::LengthDelimited, &mut self.0);
        encode_varint(encoded.len() as u64, &mut self.0);
        self.0.extend_from_slice(encoded);
        self
    }

    pub fn string_map(self, field: u32, map: &BTreeMap<Str, Str>) -> Self {
        map.iter().fold(self, |writer, (key, value)| {
            writer.message(field, &Self::default().text(1, key).text(2, value).0)
        })
    }

    /// Appends a `google.protobuf.Timestamp`.
    pub fn time(self, field: u32, time: Option<Timestamp>) -> Self {
        let Some(Timestamp(nanos)) = time else { return self };
        let time = Self::default()
            .number(1, nanos.div_euclid(1_000_000_000) as u64)
            .number(2, nanos.rem_euclid(1_000_000_000) as u64);
        self.message(field, &time.0)
    }

    pub fn finish(self) -> Vec<u8> {
        self.0
    }
}

impl fmt::Debug for MessageWriter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MessageWriter").finish_non_exhaustive()
    }
}
