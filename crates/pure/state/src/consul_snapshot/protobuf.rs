//! Minimal protobuf decoder for Consul's peering records. Fields are accessed by number.

use wire_format::protobuf::Field;

use super::InvalidEncoding;

/// A decoded message: its varint and length-delimited fields, in wire order.
#[derive(Clone, Debug, Default)]
pub struct Message<'b> {
    numbers: Vec<(u64, u64)>,
    bytes: Vec<(u64, &'b [u8])>,
}

impl<'b> Message<'b> {
    pub fn read(mut from: &'b [u8]) -> Result<Self, InvalidEncoding> {
        let mut message = Self::default();
        while !from.is_empty() {
            match Field::read(&mut from).map_err(|_| InvalidEncoding)? {
                (field, Field::Varint(number)) => message.numbers.push((field.into(), number)),
                (field, Field::Bytes(bytes)) => message.bytes.push((field.into(), bytes)),
                (_, Field::Fixed) => {}
            }
        }
        Ok(message)
    }

    /// Returns a varint field, or 0 if absent.
    pub fn number(&self, field: u64) -> u64 {
        self.numbers.iter().rfind(|(number, _)| *number == field).map_or(0, |(_, value)| *value)
    }

    /// Returns a string field, or `""` if absent.
    pub fn text(&self, field: u64) -> &'b str {
        self.texts(field).last().unwrap_or_default()
    }

    pub fn texts(&self, field: u64) -> impl Iterator<Item = &'b str> {
        self.field_values(field).map(|bytes| std::str::from_utf8(bytes).unwrap_or_default())
    }

    /// Returns a nested message, or an empty one if absent.
    pub fn message(&self, field: u64) -> Result<Self, InvalidEncoding> {
        self.field_values(field).last().map_or_else(|| Ok(Self::default()), Self::read)
    }

    /// Returns the entries of a `map<string, string>` field.
    pub fn string_map<T: FromIterator<(model::Str, model::Str)>>(
        &self,
        field: u64,
    ) -> Result<T, InvalidEncoding> {
        let pair = |bytes| Self::read(bytes).map(|pair| (pair.text(1).into(), pair.text(2).into()));
        self.field_values(field).map(pair).collect()
    }

    /// Returns `true` if the length-delimited field is present.
    pub fn has_field(&self, field: u64) -> bool {
        self.field_values(field).next().is_some()
    }

    pub fn field_values(&self, field: u64) -> impl Iterator<Item = &'b [u8]> {
        self.bytes.iter().filter(move |(number, _)| *number == field).map(|(_, bytes)| *bytes)
    }
}
