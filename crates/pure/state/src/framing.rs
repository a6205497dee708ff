//! Splits a msgpack stream into its values without decoding them, so that the rows of an archive
//! can be handled one at a time.

use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};

/// Maximum size of one row of an archive, in bytes: twice the largest KV value.
pub(crate) const MAX_ROW_BYTES: u64 = 64 << 20;

/// Reader for a stream of msgpack values. Reading a value that exceeds a size or item limit fails
/// with [`ErrorKind::FileTooLarge`].
pub(crate) struct ValueReader<'r>(BufReader<Box<dyn Read + 'r>>);

/// Payload that follows a value's header.
enum Content {
    Bytes(u64),
    Items(u64),
    Pairs(u64),
}

impl<'r> ValueReader<'r> {
    pub(crate) fn new(from: Box<dyn Read + 'r>) -> Self {
        Self(BufReader::with_capacity(64 << 10, from))
    }

    /// Reads the next byte, or returns `None` at the end of the stream.
    pub(crate) fn read_byte(&mut self) -> io::Result<Option<u8>> {
        let byte = self.0.fill_buf()?.first().copied();
        self.0.consume(usize::from(byte.is_some()));
        Ok(byte)
    }

    /// Enters a map and returns its number of pairs.
    pub(crate) fn enter_map(&mut self) -> io::Result<u64> {
        match self.copy_header(&mut io::sink())?.0 {
            Content::Pairs(count) => Ok(count),
            _ => Err(ErrorKind::InvalidData.into()),
        }
    }

    /// Enters an array and returns its number of items.
    pub(crate) fn enter_array(&mut self) -> io::Result<u64> {
        match self.copy_header(&mut io::sink())?.0 {
            Content::Items(count) => Ok(count),
            _ => Err(ErrorKind::InvalidData.into()),
        }
    }

    /// Appends the encoding of the next value to `to`. The value may consist of at most `max_items`
    /// values, including nested ones.
    pub(crate) fn copy(&mut self, to: &mut Vec<u8>, max_items: u64) -> io::Result<()> {
        self.transfer(to, MAX_ROW_BYTES, max_items)
    }

    /// Skips the next value, whatever its size.
    pub(crate) fn skip(&mut self) -> io::Result<()> {
        self.transfer(&mut io::sink(), u64::MAX, u64::MAX)
    }

    /// Copies the next value to `to` within the given limits. It iterates rather than recursing, so
    /// deep nesting cannot overflow the stack.
    fn transfer(&mut self, to: &mut dyn Write, max_bytes: u64, max_items: u64) -> io::Result<()> {
        let mut done = 0_u64;
        let mut items = 1_u64;
        let mut size = 0_u64;
        while done < items {
            let (content, header_size) = self.copy_header(to)?;
            let (mut rest, nested) = match content {
                Content::Bytes(length) => (length, 0),
                Content::Items(count) => (0, count),
                Content::Pairs(count) => (0, 2 * count),
            };
            done += 1;
            items = items.saturating_add(nested);
            size = size.saturating_add(header_size + rest);
            if size > max_bytes || items > max_items {
                return Err(ErrorKind::FileTooLarge.into());
            }
            while rest > 0 {
                let buffered = self.0.fill_buf()?;
                let length = buffered.len().min(usize::try_from(rest).unwrap_or(usize::MAX));
                if length == 0 {
                    return Err(ErrorKind::UnexpectedEof.into());
                }
                to.write_all(&buffered[..length])?;
                self.0.consume(length);
                rest -= length as u64;
            }
        }
        Ok(())
    }

    /// Copies the header of the next value. Also returns the header's size in bytes.
    fn copy_header(&mut self, to: &mut dyn Write) -> io::Result<(Content, u64)> {
        let marker = self.read_byte()?.ok_or(ErrorKind::UnexpectedEof)?;
        let width: usize = match marker {
            0xc4 | 0xc7 | 0xd9 => 1,
            0xc5 | 0xc8 | 0xda | 0xdc | 0xde => 2,
            0xc6 | 0xc9 | 0xdb | 0xdd | 0xdf => 4,
            _ => 0,
        };
        let mut header = [marker, 0, 0, 0, 0];
        self.0.read_exact(&mut header[1..=width])?;
        to.write_all(&header[..=width])?;
        let length = header[1..=width].iter().fold(0, |all, byte| all << 8 | u64::from(*byte));
        let content = match marker {
            0x00..=0x7f | 0xc0 | 0xc2 | 0xc3 | 0xe0..=0xff => Content::Bytes(0),
            0x80..=0x8f => Content::Pairs(u64::from(marker & 15)),
            0x90..=0x9f => Content::Items(u64::from(marker & 15)),
            0xa0..=0xbf => Content::Bytes(u64::from(marker & 31)),
            0xc1 => return Err(ErrorKind::InvalidData.into()),
            0xc4..=0xc6 | 0xd9..=0xdb => Content::Bytes(length),
            // An extension value has one additional byte that holds its type.
            0xc7..=0xc9 => Content::Bytes(length + 1),
            0xd4..=0xd8 => Content::Bytes((1 << (marker - 0xd4)) + 1),
            0xca => Content::Bytes(4),
            0xcb => Content::Bytes(8),
            0xcc..=0xd3 => Content::Bytes(1 << (marker & 3)),
            0xdc | 0xdd => Content::Items(length),
            0xde | 0xdf => Content::Pairs(length),
        };
        Ok((content, 1 + width as u64))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use rmpv::Value;

    use super::*;

    fn copy_first_value(bytes: &[u8], max_items: u64) -> Result<Vec<u8>, ErrorKind> {
        let mut copied = Vec::new();
        let result = ValueReader::new(Box::new(bytes)).copy(&mut copied, max_items);
        result.map(|()| copied).map_err(|error| error.kind())
    }

    fn value() -> impl Strategy<Value = Value> {
        let bytes = || prop::collection::vec(any::<u8>(), 0..300);
        let leaf = prop_oneof![
            Just(Value::Nil),
            (any::<i64>(), 0..64).prop_map(|(number, shift)| Value::from(number >> shift)),
            any::<f32>().prop_map(Value::from),
            any::<f64>().prop_map(Value::from),
            "[a-z]{0,40}".prop_map(Value::from),
            bytes().prop_map(Value::Binary),
            (0..20_usize).prop_map(|length| Value::Ext(1, vec![7; length])),
        ];
        leaf.prop_recursive(3, 40, 18, |inner| {
            prop_oneof![
                prop::collection::vec(inner.clone(), 0..18).prop_map(Value::Array),
                prop::collection::vec((inner.clone(), inner), 0..18).prop_map(Value::Map),
            ]
        })
    }

    #[test]
    fn a_value_above_a_limit_is_rejected_by_its_header() {
        assert_eq!(copy_first_value(b"\xc6\x04\0\0\0", 9), Err(ErrorKind::FileTooLarge));
        assert_eq!(copy_first_value(b"\x93\x01\x02\x03", 3), Err(ErrorKind::FileTooLarge));
        assert_eq!(copy_first_value(b"\x93\x01\x02\x03", 4).unwrap().len(), 4);
    }

    proptest! {
        #[test]
        fn exactly_one_value_is_copied(value in value()) {
            let mut encoded = Vec::new();
            rmpv::encode::write_value(&mut encoded, &value).unwrap();
            let followed = [&encoded[..], b"\x01"].concat();
            let truncated = copy_first_value(&encoded[..encoded.len() - 1], u64::MAX);
            prop_assert_eq!(truncated, Err(ErrorKind::UnexpectedEof));
            prop_assert_eq!(copy_first_value(&followed, u64::MAX), Ok(encoded));
        }

        #[test]
        fn any_bytes_give_a_prefix_or_an_error(bytes in prop::collection::vec(any::<u8>(), 0..99)) {
            if let Ok(copied) = copy_first_value(&bytes, u64::MAX) {
                prop_assert!(bytes.starts_with(&copied));
            }
        }
    }
}
