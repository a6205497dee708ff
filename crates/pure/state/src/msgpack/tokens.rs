//! Msgpack tokenizer. It is not generic, so it is compiled only once.

use std::borrow::Cow;
use std::io::{self, Read};

use rmp::Marker;
use rmp_serde::decode::Error;

/// Minimum number of bytes that are requested from a stream at a time.
const MIN_READ_BYTES: usize = 256 << 10;

/// A scalar, or the header of a container.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Token<'a> {
    Nil,
    Bool(bool),
    Unsigned(u64),
    Signed(i64),
    F32(f32),
    F64(f64),
    Str(&'a str),
    Bytes(&'a [u8]),
    /// Array header, with the number of elements.
    Array(u32),
    /// Map header, with the number of key-value pairs.
    Map(u32),
}

/// Tokenizer over a byte slice or a buffered stream.
pub(super) struct Tokens<'a> {
    window: Cow<'a, [u8]>,
    position: usize,
    stream: Option<&'a mut dyn Read>,
}

impl<'a> Tokens<'a> {
    pub(super) fn from_bytes(bytes: &'a [u8]) -> Self {
        Self { window: Cow::Borrowed(bytes), position: 0, stream: None }
    }

    pub(super) fn from_stream(stream: &'a mut dyn Read) -> Self {
        Self { window: Cow::Owned(Vec::new()), position: 0, stream: Some(stream) }
    }

    /// Returns the marker of the next token without consuming it.
    pub(super) fn peek(&mut self) -> Result<Marker, Error> {
        let [byte] = self.take_array()?;
        self.position -= 1;
        Ok(Marker::from_u8(byte))
    }

    /// Consumes the next token if it is a short, buffered string that is among `names`, and skips
    /// `names` past it. This is cheaper than validating the string as UTF-8.
    pub(super) fn next_among(
        &mut self,
        names: &mut &'static [&'static str],
    ) -> Option<&'static str> {
        let (marker, rest) = self.window.get(self.position..)?.split_first()?;
        let Marker::FixStr(length) = Marker::from_u8(*marker) else { return None };
        let text = rest.get(..usize::from(length))?;
        let mut remaining = names.iter();
        let name = *remaining.find(|name| name.as_bytes() == text)?;
        *names = remaining.as_slice();
        self.position += 1 + name.len();
        Some(name)
    }

    pub(super) fn next(&mut self) -> Result<Token<'_>, Error> {
        let [byte] = self.take_array()?;
        Ok(match Marker::from_u8(byte) {
            Marker::Null => Token::Nil,
            Marker::True => Token::Bool(true),
            Marker::False => Token::Bool(false),
            Marker::FixPos(number) => Token::Unsigned(number.into()),
            Marker::FixNeg(number) => Token::Signed(number.into()),
            Marker::U8 => Token::Unsigned(self.u8()?.into()),
            Marker::U16 => Token::Unsigned(self.u16()?.into()),
            Marker::U32 => Token::Unsigned(self.u32()?.into()),
            Marker::U64 => Token::Unsigned(u64::from_be_bytes(self.take_array()?)),
            Marker::I8 => Token::Signed(i8::from_be_bytes(self.take_array()?).into()),
            Marker::I16 => Token::Signed(i16::from_be_bytes(self.take_array()?).into()),
            Marker::I32 => Token::Signed(i32::from_be_bytes(self.take_array()?).into()),
            Marker::I64 => Token::Signed(i64::from_be_bytes(self.take_array()?)),
            Marker::F32 => Token::F32(f32::from_be_bytes(self.take_array()?)),
            Marker::F64 => Token::F64(f64::from_be_bytes(self.take_array()?)),
            Marker::FixStr(length) => self.str(|_| Ok(length.into()))?,
            Marker::Str8 => self.str(Self::u8)?,
            Marker::Str16 => self.str(Self::u16)?,
            Marker::Str32 => self.str(Self::u32)?,
            Marker::Bin8 => Token::Bytes(self.payload(Self::u8)?),
            Marker::Bin16 => Token::Bytes(self.payload(Self::u16)?),
            Marker::Bin32 => Token::Bytes(self.payload(Self::u32)?),
            Marker::FixArray(length) => Token::Array(length.into()),
            Marker::Array16 => Token::Array(self.u16()?),
            Marker::Array32 => Token::Array(self.u32()?),
            Marker::FixMap(length) => Token::Map(length.into()),
            Marker::Map16 => Token::Map(self.u16()?),
            Marker::Map32 => Token::Map(self.u32()?),
            // Reject msgpack extension types, because no Proconsul release writes them.
            other => return Err(Error::TypeMismatch(other)),
        })
    }

    fn u8(&mut self) -> Result<u32, Error> {
        Ok(u8::from_be_bytes(self.take_array()?).into())
    }

    fn u16(&mut self) -> Result<u32, Error> {
        Ok(u16::from_be_bytes(self.take_array()?).into())
    }

    fn u32(&mut self) -> Result<u32, Error> {
        Ok(u32::from_be_bytes(self.take_array()?))
    }

    fn str(
        &mut self,
        length: impl FnOnce(&mut Self) -> Result<u32, Error>,
    ) -> Result<Token<'_>, Error> {
        str::from_utf8(self.payload(length)?).map(Token::Str).map_err(Error::Utf8Error)
    }

    fn payload(
        &mut self,
        length: impl FnOnce(&mut Self) -> Result<u32, Error>,
    ) -> Result<&[u8], Error> {
        let length = length(self)?;
        self.take(length as usize)
    }

    fn take_array<const N: usize>(&mut self) -> Result<[u8; N], Error> {
        self.take(N)?.try_into().map_err(|_| truncated_error())
    }

    fn take(&mut self, length: usize) -> Result<&[u8], Error> {
        if self.window.len() - self.position < length {
            self.refill(length)?;
        }
        let start = self.position;
        self.position += length;
        self.window.get(start..self.position).ok_or_else(truncated_error)
    }

    /// Reads from the stream until the buffer holds at least `length` bytes. The buffer grows only
    /// as bytes arrive, so an untrusted length cannot force a large allocation.
    #[cold]
    fn refill(&mut self, length: usize) -> Result<(), Error> {
        let stream = self.stream.as_mut().ok_or_else(truncated_error)?;
        let window = self.window.to_mut();
        window.drain(..std::mem::take(&mut self.position));
        let missing = length.max(MIN_READ_BYTES) - window.len();
        stream.take(missing as u64).read_to_end(window).map_err(Error::InvalidDataRead)?;
        if window.len() < length { Err(truncated_error()) } else { Ok(()) }
    }
}

fn truncated_error() -> Error {
    Error::InvalidDataRead(io::ErrorKind::UnexpectedEof.into())
}
