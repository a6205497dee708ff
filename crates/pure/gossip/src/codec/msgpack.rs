//! The MessagePack dialect of memberlist and Serf.
//!
//! Structures are maps keyed by Go field names. Text and bytes share the old "raw" type, nil and
//! missing fields stand for zero values, and streams have no length prefix, so a reader must tell
//! truncated input from malformed input. Serde's MessagePack format offers none of the three.

use std::net::{IpAddr, SocketAddr};

use wire_format::msgpack::Header;

use super::error::DecodeError::{self, Malformed, TooLarge, Truncated};

const NIL: u8 = 0xc0;
/// Maximum number of fields in a structure.
const MAX_FIELDS: u32 = 32;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    pub(crate) const fn new(bytes: &'a [u8]) -> Self {
        Self(bytes)
    }

    pub(crate) const fn rest(self) -> &'a [u8] {
        self.0
    }

    pub(crate) fn take(&mut self, len: usize) -> Result<&'a [u8], DecodeError> {
        let (taken, rest) = self.0.split_at_checked(len).ok_or(Truncated)?;
        self.0 = rest;
        Ok(taken)
    }

    /// Reads a big-endian integer of `width` bytes.
    pub(crate) fn big_endian(&mut self, width: usize) -> Result<u64, DecodeError> {
        Ok(self.take(width)?.iter().fold(0, |value, byte| value << 8 | u64::from(*byte)))
    }

    /// Reads a header, and the content of a raw value. Only negative integers are signed.
    fn token(&mut self) -> Result<(Header, &'a [u8]), DecodeError> {
        Ok(match Header::read(&mut self.0).map_err(|_| Truncated)? {
            Header::Str(len) | Header::Bytes(len) => (Header::Bytes(len), self.take(len as usize)?),
            Header::Signed(value @ 0..) => (Header::Unsigned(value as u64), &[]),
            header => (header, &[]),
        })
    }

    /// Skips one token, and returns the number of values that it contains.
    pub(crate) fn skip_token(&mut self) -> Result<u64, DecodeError> {
        let header = Header::read(&mut self.0).map_err(|_| Truncated)?;
        let (len, values) = header.contents().map_err(|_| Malformed)?;
        self.take(len as usize).map(|_| values)
    }

    /// Skips one value, and returns a reader for it.
    pub(crate) fn value(&mut self) -> Result<Self, DecodeError> {
        let mut start = *self;
        let mut pending = 1_u64;
        while pending > 0 {
            pending = (pending - 1).saturating_add(self.skip_token()?);
        }
        start.take(start.0.len() - self.0.len()).map(Self)
    }

    pub(crate) fn bytes(&mut self) -> Result<&'a [u8], DecodeError> {
        match self.token()? {
            (Header::Nil | Header::Bytes(_), bytes) => Ok(bytes),
            _ => Err(Malformed),
        }
    }

    pub(crate) fn text(&mut self) -> Result<&'a str, DecodeError> {
        str::from_utf8(self.bytes()?).map_err(|_| Malformed)
    }

    pub(crate) fn number<T: TryFrom<u64>>(&mut self) -> Result<T, DecodeError> {
        let value = match self.token()?.0 {
            Header::Nil => 0,
            Header::Bool(value) => value.into(),
            Header::Unsigned(value) => value,
            _ => return Err(Malformed),
        };
        T::try_from(value).map_err(|_| Malformed)
    }

    pub(crate) fn float(&mut self) -> Result<f64, DecodeError> {
        match self.token()?.0 {
            Header::Nil => Ok(0.0),
            Header::F32(value) => Ok(value.into()),
            Header::F64(value) => Ok(value),
            Header::Unsigned(value) => Ok(value as f64),
            _ => Err(Malformed),
        }
    }

    /// Reads an array of at most `max` items.
    pub(crate) fn list<T>(
        &mut self,
        max: usize,
        mut item: impl FnMut(&mut Self) -> Result<T, DecodeError>,
    ) -> Result<Vec<T>, DecodeError> {
        match self.token()?.0 {
            Header::Nil => Ok(Vec::new()),
            Header::Array(len) if len as usize > max => Err(TooLarge),
            Header::Array(len) => (0..len).map(|_| item(self)).collect(),
            _ => Err(Malformed),
        }
    }

    /// Reads a map of at most `max` entries, whose keys are text.
    pub(crate) fn entries<T>(
        &mut self,
        max: usize,
        mut value: impl FnMut(&mut Self) -> Result<T, DecodeError>,
    ) -> Result<Vec<(&'a str, T)>, DecodeError> {
        match self.token()?.0 {
            Header::Nil => Ok(Vec::new()),
            Header::Map(len) if len as usize > max => Err(TooLarge),
            Header::Map(len) => (0..len).map(|_| Ok((self.text()?, value(self)?))).collect(),
            _ => Err(Malformed),
        }
    }

    pub(crate) fn fields(&mut self) -> Result<Fields<'a>, DecodeError> {
        self.entries(MAX_FIELDS as usize, Self::value).map(Fields)
    }
}

/// The fields of a structure. A missing field reads as nil.
#[derive(Debug)]
pub(crate) struct Fields<'a>(Vec<(&'a str, Reader<'a>)>);

impl<'a> Fields<'a> {
    pub(crate) fn get(&self, name: &str) -> Reader<'a> {
        self.0.iter().find(|(key, _)| *key == name).map_or(Reader(&[NIL]), |(_, value)| *value)
    }

    pub(crate) fn bytes(&self, name: &str) -> Result<&'a [u8], DecodeError> {
        self.get(name).bytes()
    }

    pub(crate) fn text(&self, name: &str) -> Result<&'a str, DecodeError> {
        self.get(name).text()
    }

    pub(crate) fn number<T: TryFrom<u64>>(&self, name: &str) -> Result<T, DecodeError> {
        self.get(name).number()
    }

    pub(crate) fn flag(&self, name: &str) -> Result<bool, DecodeError> {
        Ok(self.number::<u64>(name)? != 0)
    }

    /// Reads an address from two fields. Returns `None` if either is zero or missing.
    pub(crate) fn address(&self, ip: &str, port: &str) -> Result<Option<SocketAddr>, DecodeError> {
        let bytes = self.bytes(ip)?;
        let port = self.number(port)?;
        if bytes.is_empty() || port == 0 {
            return Ok(None);
        }
        let ip = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
        let ip = ip.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from));
        Ok(Some(SocketAddr::new(ip.map_err(|_| Malformed)?.to_canonical(), port)))
    }
}

/// A builder that writes the same bytes as Consul, given the fields in alphabetical order.
#[derive(Debug)]
#[must_use]
pub(crate) struct Writer(Vec<u8>);

impl Writer {
    /// Starts a message with its type byte.
    pub(crate) fn message(kind: u8) -> Self {
        Self(Vec::with_capacity(96)).append(&[kind])
    }

    pub(crate) fn finish(self) -> Vec<u8> {
        self.0
    }

    pub(crate) fn append(mut self, bytes: &[u8]) -> Self {
        self.0.extend_from_slice(bytes);
        self
    }

    /// Writes the length `len`. If it is below `limit`, it is encoded in the marker `short`.
    /// Otherwise it follows the marker `long` in 16 bits, or `long + 1` in 32 bits.
    fn length(self, len: usize, limit: usize, short: u8, long: u8) -> Self {
        match u16::try_from(len) {
            Ok(_) if len < limit => self.append(&[short | len as u8]),
            Ok(len) => self.append(&[long]).append(&len.to_be_bytes()),
            Err(_) => self.append(&[long + 1]).append(&(len as u32).to_be_bytes()),
        }
    }

    pub(crate) fn map(self, len: usize) -> Self {
        self.length(len, 16, 0x80, 0xde)
    }

    pub(crate) fn array(self, len: usize) -> Self {
        self.length(len, 16, 0x90, 0xdc)
    }

    pub(crate) fn raw(self, bytes: impl AsRef<[u8]>) -> Self {
        let bytes = bytes.as_ref();
        self.length(bytes.len(), 32, 0xa0, 0xda).append(bytes)
    }

    pub(crate) fn nil(self) -> Self {
        self.append(&[NIL])
    }

    pub(crate) fn float(self, value: f64) -> Self {
        self.append(&[0xcb]).append(&value.to_be_bytes())
    }

    pub(crate) fn bytes(self, name: &str, value: impl AsRef<[u8]>) -> Self {
        self.raw(name).raw(value)
    }

    pub(crate) fn text(self, name: &str, value: &str) -> Self {
        self.bytes(name, value)
    }

    pub(crate) fn flag(self, name: &str, value: bool) -> Self {
        self.raw(name).append(&[0xc2 + u8::from(value)])
    }

    pub(crate) fn number(self, name: &str, value: impl Into<u64>) -> Self {
        let writer = self.raw(name);
        let value = value.into();
        match value {
            0..0x80 => writer.append(&[value as u8]),
            0x80..0x100 => writer.append(&[0xcc, value as u8]),
            0x100..0x1_0000 => writer.append(&[0xcd]).append(&(value as u16).to_be_bytes()),
            0x1_0000..0x1_0000_0000 => writer.append(&[0xce]).append(&(value as u32).to_be_bytes()),
            _ => writer.append(&[0xcf]).append(&value.to_be_bytes()),
        }
    }

    pub(crate) fn ip(self, name: &str, address: impl Into<Option<SocketAddr>>) -> Self {
        match address.into() {
            Some(SocketAddr::V4(address)) => self.bytes(name, address.ip().octets()),
            Some(SocketAddr::V6(address)) => self.bytes(name, address.ip().octets()),
            None => self.raw(name).nil(),
        }
    }

    pub(crate) fn port(self, name: &str, address: impl Into<Option<SocketAddr>>) -> Self {
        self.number(name, address.into().map_or(0, |address| address.port()))
    }
}
