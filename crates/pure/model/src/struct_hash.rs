//! Reimplements the hash that Consul computes over its API structs, which clients compare: FNV-1 of
//! names and values, XORed so that field and map order do not matter.

use serde_json::{Map, Value};

/// The running hash of a struct.
pub(crate) struct StructHash {
    /// Hash of the fields so far.
    pub(crate) hash: u64,
}

impl StructHash {
    /// Starts the hash of a struct. `name` is empty for an anonymous one.
    pub(crate) fn named(name: &str) -> Self {
        Self { hash: text(name) }
    }

    pub(crate) fn field(mut self, name: &str, value: u64) -> Self {
        self.hash ^= ordered(text(name), value);
        self
    }
}

pub(crate) fn text(value: &str) -> u64 {
    fnv(value.as_bytes())
}

pub(crate) fn number(value: i64) -> u64 {
    fnv(&value.to_le_bytes())
}

/// An absent value hashes like the number zero.
pub(crate) fn nil() -> u64 {
    number(0)
}

pub(crate) fn flag(value: bool) -> u64 {
    fnv(&[u8::from(value)])
}

pub(crate) fn list(items: impl IntoIterator<Item = u64>) -> u64 {
    items.into_iter().fold(0, ordered)
}

pub(crate) fn map<'a>(entries: impl IntoIterator<Item = (&'a str, u64)>) -> u64 {
    entries.into_iter().fold(0, |hash, (key, value)| hash ^ ordered(text(key), value))
}

pub(crate) fn object(object: &Map<String, Value>) -> u64 {
    map(object.iter().map(|(key, value)| (key.as_str(), json(value))))
}

fn json(value: &Value) -> u64 {
    match value {
        Value::Null => nil(),
        Value::Bool(value) => flag(*value),
        // Go decodes every JSON number as a float.
        Value::Number(value) => fnv(&value.as_f64().unwrap_or_default().to_le_bytes()),
        Value::String(value) => text(value),
        Value::Array(items) => list(items.iter().map(json)),
        Value::Object(value) => object(value),
    }
}

fn ordered(first: u64, second: u64) -> u64 {
    let mut bytes = [0; 16];
    bytes[..8].copy_from_slice(&first.to_le_bytes());
    bytes[8..].copy_from_slice(&second.to_le_bytes());
    fnv(&bytes)
}

/// FNV-1 (multiply, then XOR), 64 bits.
fn fnv(bytes: &[u8]) -> u64 {
    const OFFSET: u64 = 0xcbf2_9ce4_8422_2325;
    const PRIME: u64 = 0x0000_0100_0000_01b3;
    bytes.iter().fold(OFFSET, |hash, byte| hash.wrapping_mul(PRIME) ^ u64::from(*byte))
}
