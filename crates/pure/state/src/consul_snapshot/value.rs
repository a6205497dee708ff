//! Decoder for the msgpack that Consul writes. Strings, bytes and times share one wire type, and
//! structs are maps of all their fields.

use std::{collections::BTreeMap, time::Duration};

use model::{
    Str,
    free_form::{RESERVED_KEY, Unstorable},
};
use serde_json::{Map, Number, json};
use wire_format::msgpack::Header;

/// The input is not valid msgpack or protobuf.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InvalidEncoding;

/// Maximum number of msgpack values in one record. Each takes about 50 bytes when it is decoded.
pub(super) const MAX_RECORD_ITEMS: u64 = 2 << 20;
/// Maximum nesting depth. Consul's values nest about 20 levels deep.
const MAX_DEPTH: usize = 64;
/// Seconds from Go's epoch (year 1) to the Unix epoch.
pub const GO_EPOCH_OFFSET_SECS: i64 = 62_135_596_800;

/// Record fields that hold binary data instead of text.
const BINARY_FIELDS: [&[u8]; 3] = [b"Hash", b"IP", b"Value"];

/// A msgpack value. Strings and bytes borrow from the archive.
#[derive(Clone, Debug, PartialEq)]
pub enum Value<'b> {
    Nil,
    Bool(bool),
    Number(i128),
    Float(f64),
    Bytes(&'b [u8]),
    List(Vec<Self>),
    /// Map entries. A key that is not a string is decoded as empty; such keys occur only in a
    /// config entry kind that is not imported.
    Map(Vec<(&'b [u8], Self)>),
}

impl<'b> Value<'b> {
    /// Decodes one value from the front of `input` and advances it.
    pub fn read(input: &mut &'b [u8]) -> Result<Self, InvalidEncoding> {
        Self::read_bounded(input, MAX_RECORD_ITEMS as usize)
    }

    /// Like [`Self::read`], but fails if lists and maps hold more than `max_items` in total.
    pub fn read_bounded(
        input: &mut &'b [u8],
        mut max_items: usize,
    ) -> Result<Self, InvalidEncoding> {
        Self::read_nested(input, MAX_DEPTH, &mut max_items)
    }

    /// Decodes a value that this program has encoded, without limits.
    pub fn read_trusted(input: &mut &'b [u8]) -> Result<Self, InvalidEncoding> {
        let mut budget = usize::MAX;
        Self::read_nested(input, usize::MAX, &mut budget)
    }

    /// Decodes a value of at most `depth` levels, and subtracts its items from `budget`.
    fn read_nested(
        input: &mut &'b [u8],
        depth: usize,
        budget: &mut usize,
    ) -> Result<Self, InvalidEncoding> {
        if depth == 0 {
            return Err(InvalidEncoding);
        }
        Ok(match Header::read(input).map_err(|_| InvalidEncoding)? {
            Header::Nil => Self::Nil,
            Header::Bool(flag) => Self::Bool(flag),
            Header::Unsigned(number) => Self::Number(number.into()),
            Header::Signed(number) => Self::Number(number.into()),
            Header::F32(number) => Self::Float(number.into()),
            Header::F64(number) => Self::Float(number),
            Header::Str(length) | Header::Bytes(length) => {
                Self::Bytes(input.split_off(..length as usize).ok_or(InvalidEncoding)?)
            }
            Header::Array(length) => Self::read_list(input, length as usize, depth, budget)?,
            Header::Map(length) => Self::read_map(input, length as usize, depth, budget)?,
            Header::Other(_) => return Err(InvalidEncoding),
        })
    }

    fn read_list(
        input: &mut &'b [u8],
        length: usize,
        depth: usize,
        budget: &mut usize,
    ) -> Result<Self, InvalidEncoding> {
        // Each item takes at least one byte, so a forged length cannot force a large allocation.
        let mut items = Vec::with_capacity(length.min(input.len()).min(1_024));
        *budget = budget.checked_sub(length).ok_or(InvalidEncoding)?;
        for _ in 0..length {
            items.push(Self::read_nested(input, depth - 1, budget)?);
        }
        Ok(Self::List(items))
    }

    fn read_map(
        input: &mut &'b [u8],
        length: usize,
        depth: usize,
        budget: &mut usize,
    ) -> Result<Self, InvalidEncoding> {
        let mut items = Vec::with_capacity(length.min(input.len()).min(1_024));
        *budget = budget.checked_sub(length).ok_or(InvalidEncoding)?;
        for _ in 0..length {
            let key = match Self::read_nested(input, depth - 1, budget)? {
                Self::Bytes(key) => key,
                _ => &[],
            };
            items.push((key, Self::read_nested(input, depth - 1, budget)?));
        }
        Ok(Self::Map(items))
    }

    /// Returns the named field of a struct.
    pub fn get(&self, name: &str) -> Option<&Self> {
        let Self::Map(fields) = self else { return None };
        fields.iter().find(|(key, _)| *key == name.as_bytes()).map(|(_, value)| value)
    }

    /// Returns the value as a non-negative integer.
    pub fn number(&self) -> Option<u64> {
        match self {
            Self::Number(number) => (*number).try_into().ok(),
            _ => None,
        }
    }

    pub const fn bytes(&self) -> Option<&'b [u8]> {
        match self {
            Self::Bytes(bytes) => Some(bytes),
            _ => None,
        }
    }

    /// Returns a string field, or `""` if it is missing.
    pub fn text(&self, name: &str) -> &'b str {
        let bytes = self.get(name).and_then(Self::bytes).unwrap_or_default();
        std::str::from_utf8(bytes).unwrap_or_default()
    }

    /// Returns the named field of a struct, or `Nil` if it is missing.
    pub fn field(&self, name: &str) -> &Self {
        static NIL: Value<'static> = Value::Nil;
        self.get(name).unwrap_or(&NIL)
    }

    pub const fn is_nil(&self) -> bool {
        matches!(self, Self::Nil)
    }

    /// Returns the items of a list. Other values have none.
    pub fn items(&self) -> &[Self] {
        if let Self::List(items) = self { items } else { &[] }
    }

    /// Returns a boolean field, or `false` if it is missing.
    pub fn flag(&self, name: &str) -> bool {
        matches!(self.field(name), Self::Bool(true))
    }

    /// Returns an integer field, or 0 if it is missing or negative.
    pub fn unsigned(&self, name: &str) -> u64 {
        self.field(name).number().unwrap_or_default()
    }

    /// Returns a duration field, or zero if it is missing or negative.
    pub fn duration(&self, name: &str) -> Duration {
        Duration::from_nanos(self.unsigned(name))
    }

    /// Returns a field that is a list of strings. Invalid UTF-8 becomes U+FFFD.
    pub fn strings(&self, name: &str) -> Vec<Str> {
        self.field(name).items().iter().map(Self::lossy_text).collect()
    }

    /// Returns a field that maps strings to strings. Invalid UTF-8 becomes U+FFFD.
    pub fn string_map(&self, name: &str) -> BTreeMap<Str, Str> {
        let Self::Map(entries) = self.field(name) else { return BTreeMap::new() };
        entries
            .iter()
            .map(|(key, value)| (String::from_utf8_lossy(key).into(), value.lossy_text()))
            .collect()
    }

    fn lossy_text(&self) -> Str {
        String::from_utf8_lossy(self.bytes().unwrap_or_default()).into()
    }

    /// Fails if a map, at any depth, has the [`RESERVED_KEY`].
    pub fn check_keys(&self) -> Result<(), Unstorable> {
        match self {
            Self::List(items) => items.iter().try_for_each(Self::check_keys),
            Self::Map(fields) => fields.iter().try_for_each(|(key, value)| {
                if *key == RESERVED_KEY.as_bytes() {
                    Err(Unstorable::ReservedKey)
                } else {
                    value.check_keys()
                }
            }),
            _ => Ok(()),
        }
    }

    /// Returns the name of a text field, at any depth, that is not valid UTF-8.
    pub fn field_with_invalid_text(&self) -> Option<&'b [u8]> {
        let Self::Map(fields) = self else { return None };
        let mut texts = fields.iter().filter(|(name, _)| !BINARY_FIELDS.contains(name));
        texts.find_map(|(name, value)| value.find_invalid_text(name))
    }

    fn find_invalid_text(&self, field: &'b [u8]) -> Option<&'b [u8]> {
        match self {
            Self::List(items) => items.iter().find_map(|item| item.find_invalid_text(field)),
            Self::Map(fields) => {
                fields.iter().find_map(|(name, value)| match std::str::from_utf8(name) {
                    Ok(_) => value.find_invalid_text(name),
                    Err(_) => Some(field),
                })
            }
            other => other.is_binary().then_some(field),
        }
    }

    /// Returns `true` for bytes that are neither UTF-8 nor a time.
    fn is_binary(&self) -> bool {
        let is_binary =
            |bytes| parse_go_time(bytes).is_none() && std::str::from_utf8(bytes).is_err();
        self.bytes().is_some_and(is_binary)
    }

    /// Converts to the JSON of Consul's API: times become strings, and invalid UTF-8 in text
    /// becomes U+FFFD. Nil fields and binary data are omitted.
    pub fn json(&self) -> Option<serde_json::Value> {
        if self.is_binary() { None } else { self.convert_to_json(false) }
    }

    /// Recursively converts the value to JSON. `null` is preserved only inside free-form settings
    /// (`is_free_form`).
    fn convert_to_json(&self, is_free_form: bool) -> Option<serde_json::Value> {
        Some(match self {
            Self::Nil if is_free_form => serde_json::Value::Null,
            Self::Nil => return None,
            Self::Bool(flag) => json!(flag),
            Self::Number(number) => match u64::try_from(*number) {
                Ok(number) => json!(number),
                Err(_) => json!(i64::try_from(*number).ok()?),
            },
            // Consul stores every number that it parsed from JSON as a float. Convert whole numbers
            // back to integers.
            Self::Float(float) if float.fract() == 0.0 && float.abs() < 1e15 => {
                json!(*float as i64)
            }
            Self::Float(float) => Number::from_f64(*float)?.into(),
            Self::Bytes(bytes) => match parse_go_time(bytes) {
                Some(timestamp) => json!(timestamp?),
                None => json!(String::from_utf8_lossy(bytes)),
            },
            Self::List(items) => {
                items.iter().filter_map(|item| item.convert_to_json(is_free_form)).collect()
            }
            Self::Map(fields) => {
                let field = |(key, value): &(&[u8], Self)| {
                    if BINARY_FIELDS.contains(key) && value.is_binary() {
                        return None;
                    }
                    let is_free_form = is_free_form
                        || matches!(*key, b"Config" | b"Arguments") && *value != Self::Nil;
                    Some((
                        String::from_utf8_lossy(key).into_owned(),
                        value.convert_to_json(is_free_form)?,
                    ))
                };
                fields.iter().filter_map(field).collect::<Map<_, _>>().into()
            }
        })
    }
}

/// Parses a time in Go's binary encoding. Returns `None` if the bytes are not a time, and
/// `Some(None)` for the zero time, which means "never".
fn parse_go_time(bytes: &[u8]) -> Option<Option<model::Timestamp>> {
    // Version 2 of Go's time encoding has one extra byte, which holds the seconds of the time zone
    // offset.
    if !matches!((bytes, bytes.len()), ([1, 0, ..], 15) | ([2, 0, ..], 16)) {
        return None;
    }
    let seconds = i64::from_be_bytes(bytes[1..9].try_into().ok()?);
    let nanos = i32::from_be_bytes(bytes[9..13].try_into().ok()?);
    let unix_seconds = seconds.checked_sub(GO_EPOCH_OFFSET_SECS).filter(|_| seconds != 0);
    Some(unix_seconds.and_then(|unix_seconds| {
        unix_seconds.checked_mul(1_000_000_000)?.checked_add(nanos.into()).map(model::Timestamp)
    }))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    fn read(mut bytes: &[u8]) -> Option<serde_json::Value> {
        let value = Value::read(&mut bytes).unwrap();
        assert_eq!(bytes, b"");
        value.json()
    }

    #[test]
    fn converts_numbers_strings_and_times_to_api_json() {
        assert_eq!(read(b"\x82\xa1a\xcd\x01\x00\xa1b\xc0"), Some(json!({"a": 256})));
        assert_eq!(
            read(b"\x93\xff\xd1\xff\x00\xcb\x40\xa0\0\0\0\0\0\0"),
            Some(json!([-1, -256, 2_048]))
        );
        assert_eq!(read(b"\xda\x00\x02hi"), Some(json!("hi")));
        assert_eq!(read(b"\xa2\xff\xfe"), None, "binary data is omitted");
        let encoded_time = b"\xaf\x01\0\0\0\x0e\x77\x91\xf7\x01\0\0\0\0\xff\xff";
        assert_eq!(read(encoded_time), Some(json!("1970-01-01T00:00:01Z")));
        let encoded_time = b"\xb0\x02\0\0\0\x0e\x77\x91\xf7\x01\0\0\0\0\0\x01\x1e";
        assert_eq!(read(encoded_time), Some(json!("1970-01-01T00:00:01Z")));
        assert_eq!(read(b"\xaf\x01\0\0\0\0\0\0\0\0\0\0\0\0\xff\xff"), None, "never");
    }

    #[test]
    fn item_limit_counts_nested_values() {
        let nested = b"\x92\x92\x01\x02\x81\xa1a\x03";
        assert!(Value::read_bounded(&mut &nested[..], 5).is_ok());
        assert_eq!(Value::read_bounded(&mut &nested[..], 4), Err(InvalidEncoding));
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_do_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..99)) {
            if let Ok(value) = Value::read(&mut &bytes[..]) {
                value.json();
            }
        }
    }
}
