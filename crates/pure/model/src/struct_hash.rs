//! Reimplements the hash that Consul computes over its API structs, because clients compare these
//! hashes. Field names and values are hashed with FNV-1. The results are combined with XOR, so the
//! order of fields and map entries does not matter.

use serde_json::{Map, Value};

/// Incremental hasher for the fields of a struct.
pub(crate) struct StructHash {
    /// Hash of the fields so far.
    pub(crate) hash: u64,
}

impl StructHash {
    /// Starts the hash of the Go struct type `name`. The name is empty for an anonymous struct.
    pub(crate) fn named(name: &str) -> Self {
        Self { hash: hash_str(name) }
    }

    pub(crate) fn field(mut self, name: &str, value: u64) -> Self {
        self.hash ^= hash_ordered_pair(hash_str(name), value);
        self
    }
}

pub(crate) fn hash_str(value: &str) -> u64 {
    fnv(value.as_bytes())
}

pub(crate) fn hash_i64(value: i64) -> u64 {
    fnv(&value.to_le_bytes())
}

/// Returns the hash of a Go nil value, which equals the hash of the integer zero.
pub(crate) fn hash_nil() -> u64 {
    hash_i64(0)
}

pub(crate) fn hash_bool(value: bool) -> u64 {
    fnv(&[u8::from(value)])
}

pub(crate) fn hash_list(items: impl IntoIterator<Item = u64>) -> u64 {
    items.into_iter().fold(0, hash_ordered_pair)
}

pub(crate) fn hash_map<'a>(entries: impl IntoIterator<Item = (&'a str, u64)>) -> u64 {
    entries.into_iter().fold(0, |hash, (key, value)| hash ^ hash_ordered_pair(hash_str(key), value))
}

pub(crate) fn hash_object(object: &Map<String, Value>) -> u64 {
    hash_map(object.iter().map(|(key, value)| (key.as_str(), hash_json(value))))
}

fn hash_json(value: &Value) -> u64 {
    match value {
        Value::Null => hash_nil(),
        Value::Bool(value) => hash_bool(*value),
        // Go decodes every JSON number as a float.
        Value::Number(value) => fnv(&value.as_f64().unwrap_or_default().to_le_bytes()),
        Value::String(value) => hash_str(value),
        Value::Array(items) => hash_list(items.iter().map(hash_json)),
        Value::Object(value) => hash_object(value),
    }
}

fn hash_ordered_pair(first: u64, second: u64) -> u64 {
    let mut bytes = [0; 16];
    bytes[..8].copy_from_slice(&first.to_le_bytes());
    bytes[8..].copy_from_slice(&second.to_le_bytes());
    fnv(&bytes)
}

/// Computes the 64-bit FNV-1 hash (not FNV-1a) of `bytes`.
fn fnv(bytes: &[u8]) -> u64 {
    const FNV_OFFSET_BASIS: u64 = 0xcbf2_9ce4_8422_2325;
    const FNV_PRIME: u64 = 0x0000_0100_0000_01b3;
    bytes
        .iter()
        .fold(FNV_OFFSET_BASIS, |hash, byte| hash.wrapping_mul(FNV_PRIME) ^ u64::from(*byte))
}
