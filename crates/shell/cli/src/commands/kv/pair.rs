//! The API representation of a KV entry.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;

use crate::client::{Client, ClientError};
use crate::output::columns;

/// One entry of `GET /v1/kv/…`.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
#[derive(Default)]
pub(super) struct KvPair {
    pub(super) key: String,
    pub(super) flags: u64,
    /// Base64-encoded value; `None` if empty.
    value: Option<String>,
    lock_index: u64,
    session: Option<String>,
    pub(super) namespace: Option<String>,
    pub(super) partition: Option<String>,
    create_index: u64,
    modify_index: u64,
}

impl KvPair {
    /// Returns the base64-encoded value.
    pub(super) fn base64(&self) -> &str {
        self.value.as_deref().unwrap_or_default()
    }

    /// Returns the value, base64-encoded if `base64` is set.
    pub(super) fn value(&self, base64: bool) -> Result<Vec<u8>, ClientError> {
        if base64 {
            return Ok(self.base64().as_bytes().to_vec());
        }
        STANDARD.decode(self.base64()).map_err(|error| {
            ClientError::Decode(format!("invalid value for key {:?}: {error}", self.key))
        })
    }

    /// Formats the entry for `-detailed`, one field per line. The `Value` line is omitted if
    /// `value` is `None`.
    pub(super) fn format_details(&self, value: Option<Vec<u8>>) -> Vec<u8> {
        let session = self.session.as_deref().filter(|id| !id.is_empty()).unwrap_or("-");
        let mut rows = vec![
            ("CreateIndex", self.create_index.to_string()),
            ("Flags", self.flags.to_string()),
            ("Key", self.key.clone()),
            ("LockIndex", self.lock_index.to_string()),
            ("ModifyIndex", self.modify_index.to_string()),
            ("Session", session.to_owned()),
        ];
        for (name, text) in [("Partition", &self.partition), ("Namespace", &self.namespace)] {
            rows.extend(text.as_ref().filter(|text| !text.is_empty()).map(|t| (name, t.clone())));
        }
        let has_value = value.is_some();
        if has_value {
            rows.push(("Value", String::new()));
        }
        let mut bytes = columns::name_value_table(rows).into_bytes();
        if !has_value {
            bytes.push(b'\n');
        }
        bytes.extend(value.unwrap_or_default());
        bytes
    }
}

/// Fetches all entries under `prefix`; the result may be empty.
pub(super) async fn list(client: &Client, prefix: &str) -> Result<Vec<KvPair>, ClientError> {
    let response = client
        .get(&super::api_path(prefix))
        .query("recurse", "")
        .send()
        .await?
        .ok_or_not_found()?;
    response.map_or_else(|| Ok(Vec::new()), |response| response.json())
}
