//! Splits a msgpack stream into its values without decoding them, so that the rows of an archive
//! can be handled one at a time.

use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};

use rmp::Marker;
use wire_format::msgpack::{Header, Source};

/// Maximum size of one row of an archive, in bytes: twice the largest KV value.
pub(crate) const MAX_ROW_BYTES: u64 = 64 << 20;

/// Reader for a stream of msgpack values. Reading a value that exceeds a size or item limit fails
/// with [`ErrorKind::FileTooLarge`].
pub(crate) struct ValueReader<'r>(BufReader<Box<dyn Read + 'r>>);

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
        match Header::read(&mut Tee { from: self, to: &mut io::sink(), size: &mut 0 })? {
            Header::Map(count) => Ok(count.into()),
            _ => Err(ErrorKind::InvalidData.into()),
        }
    }

    /// Enters an array and returns its number of items.
    pub(crate) fn enter_array(&mut self) -> io::Result<u64> {
        match Header::read(&mut Tee { from: self, to: &mut io::sink(), size: &mut 0 })? {
            Header::Array(count) => Ok(count.into()),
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
            let mut tee = Tee { from: self, to, size: &mut size };
            let (mut rest, nested) = match Header::read(&mut tee)?.contents() {
                Ok(contents) => contents,
                // An extension value has one additional byte that holds its type.
                Err(marker) => (u64::from(tee.extension_length(marker)?) + 1, 0),
            };
            done += 1;
            items = items.saturating_add(nested);
            size = size.saturating_add(rest);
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
}

/// A source that copies the bytes of a header, and adds their number to `size`.
struct Tee<'a, 'r> {
    from: &'a mut ValueReader<'r>,
    to: &'a mut dyn Write,
    size: &'a mut u64,
}

impl Tee<'_, '_> {
    fn extension_length(&mut self, marker: Marker) -> io::Result<u32> {
        Ok(match marker {
            Marker::Reserved => return Err(ErrorKind::InvalidData.into()),
            Marker::Ext8 => u8::from_be_bytes(self.take_array()?).into(),
            Marker::Ext16 => u16::from_be_bytes(self.take_array()?).into(),
            Marker::Ext32 => u32::from_be_bytes(self.take_array()?),
            fixed => 1 << (fixed.to_u8() - Marker::FixExt1.to_u8()),
        })
    }
}

impl Source for Tee<'_, '_> {
    type Error = io::Error;

    #[inline]
    fn take_array<const N: usize>(&mut self) -> io::Result<[u8; N]> {
        let mut bytes = [0; N];
        self.from.0.read_exact(&mut bytes)?;
        *self.size += N as u64;
        self.to.write_all(&bytes).map(|()| bytes)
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
