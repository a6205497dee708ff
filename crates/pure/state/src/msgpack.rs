//! Encodes and decodes msgpack with named fields. The decoder tolerates corrupt input.
//!
//! All store types share one reader type and one writer type. Each additional reader or writer type
//! would be monomorphized for every store type, increasing code size and compile time.

mod decoder;
mod tokens;

use std::io::{self, Read, Write};

use model::free_form::{self, Unstorable};
use rmp_serde::{decode::Error, encode::Error as EncodeError};
use serde::{Serialize, de::DeserializeOwned};

use decoder::Decoder;
use tokens::{Token, Tokens};

/// Size of the write buffer for streams, in bytes.
const WRITE_BUFFER_BYTES: usize = 256 << 10;

/// Decodes a value from a byte slice.
///
/// # Errors
/// Fails if the bytes are malformed or nested too deeply. Report it with [`describe_error`].
pub fn read<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Error> {
    T::deserialize(&mut Decoder::new(Tokens::from_bytes(bytes)))
}

/// Decodes a value from a stream. Reads are buffered, so bytes after the value may be consumed.
pub(crate) fn read_from<T: DeserializeOwned>(from: &mut dyn Read) -> Result<T, Error> {
    T::deserialize(&mut Decoder::new(Tokens::from_stream(from)))
}

/// Appends `value` to `buffer`.
///
/// # Errors
/// Fails if the value's `Serialize` implementation fails.
pub fn write<T: Serialize>(buffer: Vec<u8>, value: &T) -> Result<Vec<u8>, EncodeError> {
    let mut sink = Sink { buffer, stream: None };
    rmp_serde::encode::write_named(&mut sink, value).map(|()| sink.buffer)
}

/// Writes `value` to a stream in blocks, and flushes it.
pub(crate) fn write_to<T: Serialize>(to: &mut dyn Write, value: &T) -> io::Result<()> {
    let mut sink = Sink { buffer: Vec::with_capacity(WRITE_BUFFER_BYTES), stream: Some(to) };
    rmp_serde::encode::write_named(&mut sink, value).map_err(|error| match error {
        EncodeError::InvalidValueWrite(error) => error.into(),
        other => io::Error::other(other),
    })?;
    sink.flush()
}

/// Returns the first violation of the [`free_form`] limits in an encoded value.
pub(crate) fn find_unstorable(bytes: &[u8]) -> Result<Option<Unstorable>, Error> {
    scan(&mut Tokens::from_bytes(bytes), free_form::MAX_DEPTH, false)
}

fn scan(tokens: &mut Tokens<'_>, levels: usize, is_key: bool) -> Result<Option<Unstorable>, Error> {
    let (items, is_map) = match tokens.next()? {
        Token::Str(free_form::RESERVED_KEY) if is_key => return Ok(Some(Unstorable::ReservedKey)),
        Token::Array(_) | Token::Map(_) if levels == 0 => return Ok(Some(Unstorable::TooDeep)),
        Token::Array(length) => (u64::from(length), false),
        Token::Map(length) => (2 * u64::from(length), true),
        _ => return Ok(None),
    };
    for item in 0..items {
        if let Some(problem) = scan(tokens, levels - 1, is_map && item & 1 == 0)? {
            return Ok(Some(problem));
        }
    }
    Ok(None)
}

/// Write buffer. If `stream` is set, the buffer is drained into it when full; otherwise the buffer
/// grows.
struct Sink<'a> {
    buffer: Vec<u8>,
    stream: Option<&'a mut dyn Write>,
}

// Not inlined, to limit code size: these are called for every field of every type.
impl Sink<'_> {
    #[inline(never)]
    fn push(&mut self, byte: u8) -> io::Result<()> {
        if self.buffer.len() == self.buffer.capacity() {
            return self.append_when_full(&[byte]);
        }
        self.buffer.push(byte);
        Ok(())
    }

    #[inline(never)]
    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        if bytes.len() > self.buffer.capacity() - self.buffer.len() {
            return self.append_when_full(bytes);
        }
        self.buffer.extend_from_slice(bytes);
        Ok(())
    }

    #[cold]
    #[inline(never)]
    fn append_when_full(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.drain()?;
        self.buffer.extend_from_slice(bytes);
        Ok(())
    }

    fn drain(&mut self) -> io::Result<()> {
        if let Some(stream) = &mut self.stream {
            stream.write_all(&self.buffer)?;
            self.buffer.clear();
        }
        Ok(())
    }
}

impl Write for Sink<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_all(bytes).map(|()| bytes.len())
    }

    #[inline]
    fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        // Every value starts with a one-byte marker, which needs no call to `memcpy`.
        match *bytes {
            [byte] => self.push(byte),
            _ => self.append(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        self.drain()?;
        self.stream.as_mut().map_or(Ok(()), Write::flush)
    }
}

/// Describes a decoding error without quoting the input, which may hold secrets.
pub fn describe_error(error: &Error) -> String {
    match error {
        // Pass through only "missing field" messages. Other messages may quote input values, which
        // may be secrets.
        Error::Syntax(text) | Error::Uncategorized(text) => {
            if text.starts_with("missing field") {
                text.clone()
            } else {
                "a field has an invalid value".to_owned()
            }
        }
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;
    use serde::{Deserialize, de::IgnoredAny};
    use serde_bytes::ByteBuf;

    use super::{decoder::MAX_DEPTH, *};

    #[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
    enum Shape {
        Unit,
        Newtype(Option<Box<Self>>),
        Tuple(i64, u64, f32, f64),
        Struct { text: String, bytes: ByteBuf, flag: bool, unit: () },
        List(Vec<Self>),
        Map(BTreeMap<String, Self>),
    }

    fn shapes() -> impl Strategy<Value = Shape> {
        // The integers are shifted so that every encoded width occurs.
        let numbers = (any::<i64>(), any::<u64>(), 0..64_u32, -1e9..1e9_f32, -1e9..1e9_f64);
        let fields = (".{0,300}", prop::collection::vec(any::<u8>(), 0..300), any::<bool>());
        let leaves = prop_oneof![
            Just(Shape::Unit),
            numbers.prop_map(|(a, b, by, c, d)| Shape::Tuple(a >> by, b >> by, c, d)),
            fields.prop_map(|(text, bytes, flag)| {
                Shape::Struct { text, bytes: bytes.into(), flag, unit: () }
            }),
        ];
        leaves.prop_recursive(3, 40, 20, |inner| {
            prop_oneof![
                prop::option::of(inner.clone().prop_map(Box::new)).prop_map(Shape::Newtype),
                prop::collection::vec(inner.clone(), 0..20).prop_map(Shape::List),
                prop::collection::btree_map(".{0,3}", inner, 0..20).prop_map(Shape::Map),
            ]
        })
    }

    proptest! {
        #[test]
        fn round_trips_and_rejects_truncated_input(
            shape in shapes(),
            cut: prop::sample::Index,
        ) {
            let bytes = rmp_serde::to_vec_named(&shape).unwrap();
            prop_assert_eq!(&write(Vec::new(), &shape).unwrap(), &bytes);
            prop_assert_eq!(&read::<Shape>(&bytes).unwrap(), &shape);
            prop_assert_eq!(&read_from::<Shape>(&mut &bytes[..]).unwrap(), &shape);
            let mut prefix = &bytes[..cut.index(bytes.len())];
            prop_assert!(read::<Shape>(prefix).is_err());
            prop_assert!(read_from::<Shape>(&mut prefix).is_err());
        }

        #[test]
        fn corrupt_input_never_decodes_differently_from_rmp_serde(
            shape in shapes(),
            at: prop::sample::Index,
            byte: u8,
        ) {
            let mut bytes = rmp_serde::to_vec_named(&shape).unwrap();
            *at.get_mut(&mut bytes) = byte;
            if let Ok(decoded) = read::<Shape>(&bytes) {
                // Compare as text, because NaN does not equal itself.
                let reference = rmp_serde::from_slice::<Shape>(&bytes).unwrap();
                prop_assert_eq!(format!("{decoded:?}"), format!("{reference:?}"));
            }
        }
    }

    #[test]
    fn values_and_containers_larger_than_a_block_pass_through_a_stream() {
        let large = |length| Shape::Struct {
            text: "é".repeat(length),
            bytes: vec![7; length].into(),
            flag: true,
            unit: (),
        };
        let keys = (0..70_000).map(|key| (key.to_string(), Shape::Unit)).collect();
        let many = Shape::List(vec![Shape::Unit; 70_000]);
        let shape =
            Shape::List(vec![large(1000), large(3 * WRITE_BUFFER_BYTES), many, Shape::Map(keys)]);
        let mut bytes = Vec::new();
        write_to(&mut bytes, &shape).unwrap();
        assert!(bytes == rmp_serde::to_vec_named(&shape).unwrap());
        assert!(read_from::<Shape>(&mut &bytes[..]).unwrap() == shape);
    }

    #[test]
    fn rejects_excessive_nesting() {
        let nested = |levels| [vec![0x91; levels], vec![0xc0]].concat();
        assert!(read::<IgnoredAny>(&nested(MAX_DEPTH - 10)).is_ok());
        assert!(read::<IgnoredAny>(&nested(MAX_DEPTH + 10)).is_err());
        assert!(read::<IgnoredAny>(&nested(100_000)).is_err());
    }

    #[test]
    fn error_reason_omits_values() {
        #[derive(Debug, Deserialize)]
        enum Kind {
            Known,
        }
        #[derive(Debug, Deserialize)]
        #[allow(dead_code, reason = "only read")]
        struct Row {
            kind: Kind,
        }
        let reason_for = |bytes: &[u8]| describe_error(&read::<Row>(bytes).unwrap_err());
        assert!(matches!(read(b"\x81\xa4kind\xa5Known"), Ok(Row { kind: Kind::Known })));
        assert_eq!(reason_for(b"\x81\xa4kind\xa7hunter2"), "a field has an invalid value");
        assert_eq!(reason_for(b"\x80"), "missing field `kind`");
    }
}
