//! Msgpack tokenizer. It is not generic, so it is compiled only once.

use std::borrow::Cow;
use std::io::{self, Read};

use rmp::Marker;
use rmp_serde::decode::Error;
use wire_format::msgpack::{Header, Source};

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
        Ok(match Header::read(self)? {
            Header::Nil => Token::Nil,
            Header::Bool(flag) => Token::Bool(flag),
            Header::Unsigned(number) => Token::Unsigned(number),
            Header::Signed(number) => Token::Signed(number),
            Header::F32(number) => Token::F32(number),
            Header::F64(number) => Token::F64(number),
            Header::Str(length) => Token::Str(str::from_utf8(self.take(length as usize)?)?),
            Header::Bytes(length) => Token::Bytes(self.take(length as usize)?),
            Header::Array(length) => Token::Array(length),
            Header::Map(length) => Token::Map(length),
            // Reject msgpack extension types, because no Proconsul release writes them.
            Header::Other(marker) => return Err(Error::TypeMismatch(marker)),
        })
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

impl Source for Tokens<'_> {
    type Error = Error;

    fn take_array<const N: usize>(&mut self) -> Result<[u8; N], Error> {
        self.take(N)?.try_into().map_err(|_| truncated_error())
    }
}

fn truncated_error() -> Error {
    Error::InvalidDataRead(io::ErrorKind::UnexpectedEof.into())
}
