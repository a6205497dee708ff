//! Entries of the KV store.

use base64::{Engine, engine::general_purpose::STANDARD};
use serde::{Deserialize, Serialize};

use crate::{Str, Tenancy, shape};

/// A KV entry. `Value` is base64 in JSON (`null` when empty) and raw bytes in the Raft log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct KvEntry {
    /// Number of times the key has been acquired by a session.
    #[serde(default)]
    pub lock_index: u64,
    /// The key, which can be any non-empty UTF-8 string.
    pub key: Str,
    /// Opaque value for the client's use.
    #[serde(default)]
    pub flags: u64,
    /// The value, at most `limits.kv_max_value_size` bytes.
    #[serde(default, with = "shape::base64_bytes")]
    pub value: Vec<u8>,
    /// ID of the session holding the lock. Empty if unlocked.
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub session: Str,
    /// Partition of the entry. Omitted from JSON if it is `default`.
    #[serde(default = "shape::default_name", skip_serializing_if = "shape_is_default")]
    pub partition: Str,
    /// Namespace of the entry. Omitted from JSON if it is `default`.
    #[serde(default = "shape::default_name", skip_serializing_if = "shape_is_default")]
    pub namespace: Str,
    /// Raft index at creation.
    #[serde(default)]
    pub create_index: u64,
    /// Raft index of the last modification.
    #[serde(default)]
    pub modify_index: u64,
}

impl KvEntry {
    pub fn tenancy(&self) -> Tenancy {
        Tenancy { partition: self.partition.clone(), namespace: self.namespace.clone() }
    }

    /// Decodes a value from its base64 JSON form.
    pub fn decode_value(text: &str) -> Result<Vec<u8>, base64::DecodeError> {
        STANDARD.decode(text)
    }
}

fn shape_is_default(name: &Str) -> bool {
    shape::is_default_name(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(value: &[u8]) -> KvEntry {
        KvEntry {
            lock_index: 0,
            key: "a/b".into(),
            flags: 7,
            value: value.to_vec(),
            session: "".into(),
            partition: "default".into(),
            namespace: "default".into(),
            create_index: 3,
            modify_index: 4,
        }
    }

    #[test]
    fn json_matches_consul() {
        let json = serde_json::to_string(&entry(b"hi")).unwrap();
        assert_eq!(
            json,
            r#"{"LockIndex":0,"Key":"a/b","Flags":7,"Value":"aGk=","CreateIndex":3,"ModifyIndex":4}"#
        );
        assert!(serde_json::to_string(&entry(b"")).unwrap().contains(r#""Value":null"#));
        assert_eq!(serde_json::from_str::<KvEntry>(&json).unwrap(), entry(b"hi"));
        let locked = KvEntry { session: "s".into(), ..entry(b"hi") };
        let locked = serde_json::to_string(&locked).unwrap();
        assert!(locked.contains(r#""Value":"aGk=","Session":"s","CreateIndex""#), "{locked}");
    }
}
