//! Serialization and content hashing of config entries. In JSON, the hash precedes the Raft
//! indexes.
//!
//! The derived serde code for all kinds is large. Encoding and decoding therefore pass through an
//! intermediate value, so that the code is compiled once, in this crate, instead of for each format
//! in each dependent crate. In the log and between agents, the kinds that can list thousands of
//! services bypass the intermediate value, to avoid copying them.

use std::fmt;

use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{MapAccess, Visitor, value::MapAccessDeserializer},
    ser::Error,
};
use serde_json::{Value, value};

use super::{ConfigEntry, EntryKind, ExportedServices, ServiceIntentions};
use crate::buffered::Buffered;

const INDEX_FIELDS: [&str; 2] = ["CreateIndex", "ModifyIndex"];

impl ConfigEntry {
    /// Hashes everything except the indexes and the server-written `Status`, using 64-bit FNV-1a
    /// over compact JSON with sorted keys. The values differ from Consul's.
    pub fn content_hash(&self) -> u64 {
        self.to_json_value().map_or(0, |fields| hash_content(&fields))
    }

    #[inline(never)]
    fn to_json_value(&self) -> serde_json::Result<Value> {
        Self::serialize(self, value::Serializer)
    }

    #[inline(never)]
    fn from_buffered(value: Buffered<'_>) -> serde_json::Result<Self> {
        Self::deserialize(value)
    }
}

/// A borrowed entry of a kind that is encoded without an intermediate value. Its encoding is the
/// same as that of [`ConfigEntry`].
#[derive(Serialize)]
#[serde(tag = "Kind", rename_all = "kebab-case")]
enum LargeEntry<'e> {
    ServiceIntentions(&'e ServiceIntentions),
    ExportedServices(&'e ExportedServices),
}

/// Includes `Hash` in human-readable formats, but not in the Raft log or snapshots.
impl Serialize for ConfigEntry {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            let mut entry = self.to_json_value().map_err(S::Error::custom)?;
            insert_hash(&mut entry);
            return entry.serialize(serializer);
        }
        let large = match self {
            Self::ServiceIntentions(entry) => LargeEntry::ServiceIntentions(entry),
            Self::ExportedServices(entry) => LargeEntry::ExportedServices(entry),
            _ => return self.to_json_value().map_err(S::Error::custom)?.serialize(serializer),
        };
        large.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for ConfigEntry {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if !deserializer.is_human_readable() {
            return deserializer.deserialize_any(BinaryVisitor);
        }
        Self::from_buffered(Buffered::deserialize(deserializer)?).map_err(serde::de::Error::custom)
    }
}

/// Decodes a binary config entry. `service-intentions` and `exported-services`, which can be large,
/// skip the intermediate value if `Kind` is the first key, as every release writes it.
struct BinaryVisitor;

impl<'de> Visitor<'de> for BinaryVisitor {
    type Value = ConfigEntry;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a config entry")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut access: A) -> Result<ConfigEntry, A::Error> {
        let mut fields: Vec<(Buffered<'de>, Buffered<'de>)> = Vec::new();
        while let Some(field) = access.next_entry()? {
            fields.push(field);
            let [(key, value)] = &fields[..] else { continue };
            let (Some("Kind"), Some(kind)) = (key.as_str(), value.as_str()) else { continue };
            if kind == ServiceIntentions::KIND {
                let rest = MapAccessDeserializer::new(access);
                return Deserialize::deserialize(rest).map(ConfigEntry::ServiceIntentions);
            }
            if kind == ExportedServices::KIND {
                let rest = MapAccessDeserializer::new(access);
                return Deserialize::deserialize(rest).map(ConfigEntry::ExportedServices);
            }
        }
        ConfigEntry::from_buffered(Buffered::Map(fields)).map_err(serde::de::Error::custom)
    }
}

fn insert_hash(entry: &mut Value) {
    let hash = hash_content(entry);
    if let Some(fields) = entry.as_object_mut() {
        let indexes = INDEX_FIELDS.map(|name| (name, fields.shift_remove(name)));
        fields.insert("Hash".to_owned(), hash.into());
        let present = indexes.into_iter().filter_map(|(name, index)| Some((name, index?)));
        fields.extend(present.map(|(name, index)| (name.to_owned(), index)));
    }
}

fn hash_content(entry: &Value) -> u64 {
    const FNV_OFFSET_BASIS: u64 = 0xcbf2_9ce4_8422_2325;
    const FNV_PRIME: u64 = 0x0000_0100_0000_01b3;
    let mut content = entry.clone();
    if let Some(fields) = content.as_object_mut() {
        let server_written = INDEX_FIELDS.iter().chain(&["Status"]);
        server_written.for_each(|name| drop(fields.shift_remove(*name)));
    }
    content.sort_all_objects();
    let fold = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(FNV_PRIME);
    content.to_string().bytes().fold(FNV_OFFSET_BASIS, fold)
}
