//! What is in an archive, row by row, for people who look into one.

use serde::Serialize;
use serde_json::{Value, json};

use super::{Archive, ArchiveError, OFFICIAL};
use crate::{
    Key, Store,
    official::{self, OfficialRecord, kinds},
    table::Row,
    tables::tables,
};

/// A row of an archive.
#[derive(Clone, Debug, PartialEq)]
pub struct Record {
    /// The name of its table.
    pub kind: &'static str,
    /// Its size in bytes.
    pub size: u64,
    /// Its name, if it is a key of the key-value store.
    pub key: Option<String>,
    /// The row itself. A row that has a secret is left out.
    pub data: Value,
}

impl Record {
    fn of<V: Serialize>(kind: &'static str, key: &Key, row: &Row<V>) -> Self {
        let stored = crate::msgpack::write(Vec::new(), &(key, row.index, &row.value));
        let parts = key.parts();
        // Secrets refuse to be written for people.
        let shown = serde_json::to_value(&row.value).unwrap_or_else(|_| json!("has a secret"));
        Self {
            kind,
            size: stored.map_or(0, |bytes| bytes.len() as u64),
            key: if kind == "kv" { parts.last().cloned() } else { None },
            data: json!({"Key": parts, "Index": row.index, "Row": shown}),
        }
    }
}

macro_rules! records {
    ($($(#[$key:meta])* $table:ident: $id:ident of $row:ty,)*) => {
        impl Store {
            pub(super) fn each_record(&self, mut see: impl FnMut(Record)) {
                $(for (key, row) in &self.$table.rows {
                    see(Record::of(stringify!($table), key, row));
                })*
            }
        }
    };
}

tables!(records);

/// An official record for people.
fn shown(kind: u8, value: &official::Value<'_>) -> Value {
    let message = || official::Message::read(value.bytes()?).ok();
    match kind {
        kinds::PEERING => message().map(|row| json!({"ID": row.text(1), "Name": row.text(2)})),
        kinds::PEERING_BUNDLE => {
            message().map(|row| json!({"TrustDomain": row.text(1), "PeerName": row.text(2)}))
        }
        kind if kinds::has_secret(kind) => Some(json!("has a secret")),
        _ => value.json(),
    }
    .unwrap_or_default()
}

impl Archive {
    /// Shows each row.
    ///
    /// # Errors
    /// See [`ArchiveError`].
    pub fn each_record(&self, mut see: impl FnMut(Record)) -> Result<(), ArchiveError> {
        if self.meta.version != OFFICIAL {
            self.own_store()?.each_record(see);
            return Ok(());
        }
        let unreadable = |_| ArchiveError::Damaged("its rows cannot be read".into());
        let (_, records) = official::records(&self.state).map_err(unreadable)?;
        // Official builds count the header with the first row.
        let rows: u64 = records.iter().map(|record| record.size).sum();
        let mut header = self.state.len() as u64 - rows;
        for OfficialRecord { kind, size, value } in &records {
            let key = (*kind == kinds::KEY).then(|| value.text("Key").to_owned());
            let size = size + std::mem::take(&mut header);
            see(Record { kind: kinds::name(*kind), size, key, data: shown(*kind, value) });
        }
        Ok(())
    }
}
