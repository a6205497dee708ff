//! Lists an archive's rows, for inspection.

use serde::Serialize;
use serde_json::{Value, json};

use super::{Archive, ArchiveError, CONSUL_VERSION, rows};
use crate::{
    Key, Store,
    consul_snapshot::{self, Records, kinds},
    table::Row,
    tables::tables,
};

/// A row of an archive.
#[derive(Clone, Debug, PartialEq)]
pub struct Record {
    /// Table or record type name.
    pub kind: &'static str,
    /// Encoded size, in bytes.
    pub size: u64,
    /// Key name, for KV entries.
    pub key: Option<String>,
    /// Row contents. Rows that hold a secret are redacted.
    pub data: Value,
}

impl Record {
    fn from_row<V: Serialize>(kind: &'static str, key: &Key, row: &Row<V>) -> Self {
        let stored = crate::msgpack::write(Vec::new(), &(key, row.index, &row.value));
        let size = stored.map_or(0, |bytes| bytes.len() as u64);
        Self::from_json(kind, key, row.index, size, serde_json::to_value(&row.value).ok())
    }

    // This function is not generic and not inlined, so that it is compiled once. `from_row` is
    // compiled for every table.
    #[inline(never)]
    fn from_json(kind: &'static str, key: &Key, index: u64, size: u64, row: Option<Value>) -> Self {
        let parts = key.parts();
        // A `Secret` refuses to serialize to a human-readable format such as JSON, so a missing
        // value means that the row holds a secret.
        let row = row.filter(|row| !has_readable_secret(kind, row));
        let redacted = row.unwrap_or_else(|| json!("has a secret"));
        Self {
            kind,
            size,
            key: if kind == "kv" { parts.last().cloned() } else { None },
            data: json!({"Key": parts, "Index": index, "Row": redacted}),
        }
    }
}

/// Returns `true` if a row may have a secret that is not a `Secret`, because the HTTP API returns
/// it to a token with the permission.
fn has_readable_secret(table: &str, row: &Value) -> bool {
    match table {
        "acl_auth_methods" => true,
        // A JWT provider can have a symmetric key, or a URL with a password.
        "config" => matches!(row["Kind"].as_str(), Some("inline-certificate" | "jwt-provider")),
        "checks" => has_credentials(row),
        _ => false,
    }
}

/// Returns `true` if a check's HTTP request may carry credentials.
fn has_credentials(check: &Value) -> bool {
    let request = &check["Definition"];
    request["Header"].as_object().is_some_and(|headers| !headers.is_empty())
        || request["Body"].as_str().is_some_and(|body| !body.is_empty())
        || request["HTTP"].as_str().is_some_and(|url| url.contains('@'))
}

macro_rules! records {
    ($($(#[$key:meta])* $table:ident: $id:ident of $row:ty,)*) => {
        impl Store {
            pub(super) fn each_record(&self, mut see: impl FnMut(Record)) {
                $(for (key, row) in &self.$table.rows {
                    see(Record::from_row(stringify!($table), key, row));
                })*
            }
        }
    };
}

tables!(records);

/// Converts a Consul record to JSON, redacting secrets.
fn to_redacted_json(kind: u8, value: &consul_snapshot::Value<'_>) -> Value {
    let message = || consul_snapshot::Message::read(value.bytes()?).ok();
    match kind {
        kinds::PEERING => message().map(|row| json!({"ID": row.text(1), "Name": row.text(2)})),
        kinds::PEERING_BUNDLE => {
            message().map(|row| json!({"TrustDomain": row.text(1), "PeerName": row.text(2)}))
        }
        kind if kinds::has_secret(kind) => Some(json!("has a secret")),
        kinds::REGISTER => value
            .json()
            .map(|row| if has_credentials(&row["Check"]) { json!("has a secret") } else { row }),
        _ => value.json(),
    }
    .unwrap_or_default()
}

impl Archive {
    /// Calls `visit` for each row, in constant memory.
    pub fn each_record(&self, mut visit: impl FnMut(Record)) -> Result<(), ArchiveError> {
        match self.meta.version {
            CONSUL_VERSION => self.each_consul_record(&mut visit),
            _ => rows::each_record(&*self.state, &mut visit),
        }
    }

    fn each_consul_record(&self, visit: &mut dyn FnMut(Record)) -> Result<(), ArchiveError> {
        let mut records = Records::open(&*self.state)?;
        // As in Consul, the size of the first record includes the file header.
        let mut header = records.header.len() as u64;
        while let Some((kind, encoded)) = records.read_next()? {
            let value = consul_snapshot::decode(encoded)?;
            let key = value.get("Key").and_then(consul_snapshot::Value::bytes);
            let key = key.filter(|_| kind == kinds::KEY);
            let key = key.map(|key| String::from_utf8_lossy(key).into_owned());
            let size = 1 + encoded.len() as u64 + std::mem::take(&mut header);
            visit(Record {
                kind: kinds::name(kind),
                size,
                key,
                data: to_redacted_json(kind, &value),
            });
        }
        Ok(())
    }
}
