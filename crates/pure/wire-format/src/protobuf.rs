//! The fields of an encoded protobuf message.

/// A field is truncated, or has an invalid number or a deprecated or unknown wire type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Malformed;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Field<'a> {
    Varint(u64),
    /// A number of 32 or 64 bits.
    Fixed,
    /// Bytes, a string, a message or packed numbers.
    Bytes(&'a [u8]),
}

impl<'a> Field<'a> {
    /// Removes the first field from `message`, and returns it with its number.
    #[inline(always)]
    pub fn read(message: &mut &'a [u8]) -> Result<(u32, Self), Malformed> {
        let key: u32 = varint(message)?;
        let field = match key & 7 {
            _ if key >> 3 == 0 => None,
            0 => Some(Self::Varint(varint(message)?)),
            1 => message.split_off(..8).map(|_| Self::Fixed),
            2 => {
                let length: usize = varint(message)?;
                message.split_off(..length).map(Self::Bytes)
            }
            5 => message.split_off(..4).map(|_| Self::Fixed),
            _ => None,
        };
        Ok((key >> 3, field.ok_or(Malformed)?))
    }
}

/// Reads a varint, in fewer instructions than prost does.
#[inline(always)]
fn varint<T: TryFrom<u64>>(from: &mut &[u8]) -> Result<T, Malformed> {
    let mut byte = *from.split_off_first().ok_or(Malformed)?;
    let mut value = u64::from(byte & 0x7f);
    let mut shift = 0;
    while byte >= 0x80 {
        shift += 7;
        // Only one bit of the tenth byte fits in a `u64`.
        byte = *from.split_off_first().filter(|it| shift < 63 || **it < 2).ok_or(Malformed)?;
        value |= u64::from(byte & 0x7f) << shift;
    }
    value.try_into().map_err(|_| Malformed)
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};
    use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};

    use super::*;

    /// Returns the first field's number, the field, and the rest of the message.
    fn read_with_prost(mut rest: &[u8]) -> Option<(u32, Field<'_>, &[u8])> {
        let (number, wire_type) = decode_key(&mut rest).ok()?;
        let mut content = rest;
        skip_field(wire_type, number, &mut rest, DecodeContext::default()).ok()?;
        let first = decode_varint(&mut content);
        let field = match wire_type {
            WireType::Varint => Field::Varint(first.unwrap()),
            WireType::ThirtyTwoBit | WireType::SixtyFourBit => Field::Fixed,
            WireType::LengthDelimited => Field::Bytes(&content[..first.unwrap() as usize]),
            WireType::StartGroup | WireType::EndGroup => return None,
        };
        Some((number, field, rest))
    }

    proptest! {
        #[test]
        fn agrees_with_prost_except_for_groups(
            continued in vec(0x80..=0xff_u8, 0..11),
            tail in vec(prop_oneof![0..4_u8, any::<u8>()], 0..12),
        ) {
            for first in 0..=u8::MAX {
                let bytes = [&[first][..], &continued, &tail].concat();
                let mut rest = &bytes[..];
                let read = Field::read(&mut rest).map(|(number, field)| (number, field, rest));
                prop_assert_eq!(read.ok(), read_with_prost(&bytes));
            }
        }
    }
}
