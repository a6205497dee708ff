//! The headers of MessagePack values.

use rmp::Marker;

/// A scalar, or the type and length with which any other value starts.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Header {
    Nil,
    Bool(bool),
    Unsigned(u64),
    /// An integer in a signed encoding. It need not be negative.
    Signed(i64),
    F32(f32),
    F64(f64),
    Str(u32),
    Bytes(u32),
    Array(u32),
    /// A map, with its number of pairs.
    Map(u32),
    /// An extension or the reserved marker. Nothing after the marker has been read.
    Other(Marker),
}

/// A slice or a stream, from which headers are read.
pub trait Source {
    type Error;

    fn take_array<const N: usize>(&mut self) -> Result<[u8; N], Self::Error>;
}

/// The slice ends inside a header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Truncated;

impl Source for &[u8] {
    type Error = Truncated;

    #[inline]
    fn take_array<const N: usize>(&mut self) -> Result<[u8; N], Truncated> {
        let (taken, rest) = self.split_first_chunk().ok_or(Truncated)?;
        *self = rest;
        Ok(*taken)
    }
}

impl Header {
    // Inlining merges this `match` with the caller's.
    #[inline(always)]
    pub fn read<S: Source>(from: &mut S) -> Result<Self, S::Error> {
        let [byte] = from.take_array()?;
        Ok(match Marker::from_u8(byte) {
            Marker::Null => Self::Nil,
            Marker::True => Self::Bool(true),
            Marker::False => Self::Bool(false),
            Marker::FixPos(number) => Self::Unsigned(number.into()),
            Marker::FixNeg(number) => Self::Signed(number.into()),
            Marker::U8 => Self::Unsigned(u8::from_be_bytes(from.take_array()?).into()),
            Marker::U16 => Self::Unsigned(u16::from_be_bytes(from.take_array()?).into()),
            Marker::U32 => Self::Unsigned(u32::from_be_bytes(from.take_array()?).into()),
            Marker::U64 => Self::Unsigned(u64::from_be_bytes(from.take_array()?)),
            Marker::I8 => Self::Signed(i8::from_be_bytes(from.take_array()?).into()),
            Marker::I16 => Self::Signed(i16::from_be_bytes(from.take_array()?).into()),
            Marker::I32 => Self::Signed(i32::from_be_bytes(from.take_array()?).into()),
            Marker::I64 => Self::Signed(i64::from_be_bytes(from.take_array()?)),
            Marker::F32 => Self::F32(f32::from_be_bytes(from.take_array()?)),
            Marker::F64 => Self::F64(f64::from_be_bytes(from.take_array()?)),
            Marker::FixStr(length) => Self::Str(length.into()),
            Marker::Str8 => Self::Str(u8::from_be_bytes(from.take_array()?).into()),
            Marker::Str16 => Self::Str(u16::from_be_bytes(from.take_array()?).into()),
            Marker::Str32 => Self::Str(u32::from_be_bytes(from.take_array()?)),
            Marker::Bin8 => Self::Bytes(u8::from_be_bytes(from.take_array()?).into()),
            Marker::Bin16 => Self::Bytes(u16::from_be_bytes(from.take_array()?).into()),
            Marker::Bin32 => Self::Bytes(u32::from_be_bytes(from.take_array()?)),
            Marker::FixArray(length) => Self::Array(length.into()),
            Marker::Array16 => Self::Array(u16::from_be_bytes(from.take_array()?).into()),
            Marker::Array32 => Self::Array(u32::from_be_bytes(from.take_array()?)),
            Marker::FixMap(length) => Self::Map(length.into()),
            Marker::Map16 => Self::Map(u16::from_be_bytes(from.take_array()?).into()),
            Marker::Map32 => Self::Map(u32::from_be_bytes(from.take_array()?)),
            other => Self::Other(other),
        })
    }

    /// Returns the numbers of bytes and of values that follow, or the marker of [`Self::Other`].
    #[inline]
    pub fn contents(self) -> Result<(u64, u64), Marker> {
        match self {
            Self::Str(length) | Self::Bytes(length) => Ok((length.into(), 0)),
            Self::Array(length) => Ok((0, length.into())),
            Self::Map(length) => Ok((0, 2 * u64::from(length))),
            Self::Other(marker) => Err(marker),
            _ => Ok((0, 0)),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use rmp::decode;
    use rmpv::Value;

    use super::*;

    /// Checks the header at the start of `bytes`, and returns its size.
    fn compare_with_rmp(bytes: &[u8]) -> usize {
        let mut rest = bytes;
        let header = Header::read(&mut rest).unwrap();
        let from = &mut &*bytes;
        let mut scalar = |value: Value| {
            // Compare the texts, because NaN differs from itself.
            let expected = rmpv::decode::read_value(from).unwrap();
            assert_eq!(format!("{value:?}"), format!("{expected:?}"));
            Ok((0, 0))
        };
        let contents = match header {
            Header::Nil => scalar(Value::Nil),
            Header::Bool(flag) => scalar(flag.into()),
            Header::Unsigned(number) => scalar(number.into()),
            Header::Signed(number) => scalar(number.into()),
            Header::F32(number) => scalar(number.into()),
            Header::F64(number) => scalar(number.into()),
            Header::Str(_) => Ok((decode::read_str_len(from).unwrap().into(), 0)),
            Header::Bytes(_) => Ok((decode::read_bin_len(from).unwrap().into(), 0)),
            Header::Array(_) => Ok((0, decode::read_array_len(from).unwrap().into())),
            Header::Map(_) => Ok((0, 2 * u64::from(decode::read_map_len(from).unwrap()))),
            Header::Other(marker) => {
                assert!(marker == Marker::Reserved || decode::read_ext_meta(&mut &*bytes).is_ok());
                Err(decode::read_marker(from).unwrap())
            }
        };
        assert_eq!((header.contents(), rest), (contents, *from));
        bytes.len() - rest.len()
    }

    proptest! {
        #[test]
        fn every_header_agrees_with_rmp_and_needs_all_its_bytes(mut bytes in any::<[u8; 10]>()) {
            for marker in 0..=u8::MAX {
                bytes[0] = marker;
                let size = compare_with_rmp(&bytes);
                for end in 0..bytes.len() {
                    prop_assert_eq!(Header::read(&mut &bytes[..end]).is_ok(), end >= size);
                }
            }
        }
    }
}
