//! Serializes the store as msgpack with field names, with each table as a list of rows in key
//! order. Rows are streamed, so writing a snapshot needs little memory beyond the store itself.

mod rows;

use std::io::{self, Read, Seek, SeekFrom, Write};

use imbl::OrdMap;
use rmp_serde::decode::Error as DecodeError;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::{
    FORMAT, Key, Store, TableId,
    feed_history::Histories,
    key_map::KeyMap,
    msgpack,
    reply_cache::CachedReply,
    service_copies,
    table::{Row, Table},
    tables::tables,
};

/// The reason why a snapshot cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotError {
    /// The data is corrupt or not a snapshot.
    #[error("snapshot cannot be read: {0}")]
    Damaged(String),
    /// The snapshot was written by a newer release.
    #[error(
        "snapshot uses format {found}, but this release supports up to {FORMAT}; run the newer release"
    )]
    Newer {
        /// Format version found in the snapshot.
        found: u16,
    },
}

/// The serialized form of a table. It shares the table's maps instead of copying them.
#[derive(Serialize, Deserialize)]
#[serde(bound(serialize = "V: Serialize", deserialize = "V: DeserializeOwned"))]
struct TableSnapshot<V> {
    #[serde(serialize_with = "rows::write", deserialize_with = "rows::read")]
    rows: KeyMap<Row<V>>,
    #[serde(
        rename = "graves",
        serialize_with = "rows::write_tombstones",
        deserialize_with = "rows::read_tombstones"
    )]
    tombstones: OrdMap<Key, u64>,
    floor: u64,
}

impl<V> From<&Table<V>> for TableSnapshot<V> {
    fn from(table: &Table<V>) -> Self {
        let rows = table.rows.clone();
        let tombstones = table.tombstones.clone();
        Self { rows, tombstones, floor: table.floor }
    }
}

type TableEncoder<'a> = dyn Fn(&mut dyn Write) -> io::Result<()> + 'a;

macro_rules! document {
    ($($(#[$key:meta])* $table:ident: $id:ident of $row:ty,)*) => {
        /// The serialized form of a [`Store`]. Missing fields take their default values, so that
        /// snapshots from earlier releases can be read.
        #[derive(Serialize, Deserialize)]
        #[serde(default)]
        struct Document {
            format: u16,
            index: u64,
            base: u64,
            shift: u64,
            now: u64,
            $($table: TableSnapshot<$row>,)*
            apply_version: u32,
            #[serde(rename = "remembered")]
            reply_cache: Vec<CachedReply>,
            #[serde(skip_serializing_if = "Option::is_none")]
            evicted_reply: Option<u64>,
        }

        /// Calls `visit` with each table's name and a function that encodes the table.
        pub(crate) fn each_table_encoder(
            store: &Store,
            visit: &mut dyn FnMut(&str, &TableEncoder<'_>) -> io::Result<()>,
        ) -> io::Result<()> {
            let store = &service_copies::omit(store);
            $(
                let table = TableSnapshot::from(&store.$table);
                visit(stringify!($table), &|to| msgpack::write_to(to, &table))?;
            )*
            Ok(())
        }

        impl Document {
            fn of(store: &Store) -> Self {
                let store = &service_copies::omit(store);
                Self {
                    format: FORMAT,
                    index: store.index,
                    base: store.base,
                    shift: store.shift,
                    now: store.now,
                    $($table: (&store.$table).into(),)*
                    apply_version: store.apply_version,
                    reply_cache: store.replies.iter().cloned().collect(),
                    evicted_reply: Some(store.replies.evicted_index).filter(|index| *index > 0),
                }
            }

            fn into_store(self) -> Store {
                let mut store = Store {
                    index: self.index,
                    base: self.base,
                    shift: self.shift,
                    now: self.now,
                    $($table: {
                        let TableSnapshot { rows, tombstones, floor } = self.$table;
                        Table::from_parts(TableId::$id, rows, tombstones, floor)
                    },)*
                    apply_version: self.apply_version,
                    replies: self.reply_cache.into_iter().collect(),
                    config_index: Default::default(),
                    import_usage: Default::default(),
                    local_counts: Default::default(),
                    host_keys: Default::default(),
                    feed: Histories::starting_at(self.index),
                };
                store.replies.evicted_index = self.evicted_reply.unwrap_or_default();
                service_copies::restore(&mut store);
                crate::backfill::fill_derived_indexes(&mut store);
                store
            }
        }
    };
}

tables!(document);

impl Document {
    /// Decodes a snapshot. This function is neither generic nor inlined, because it compiles to
    /// megabytes of code that would otherwise be duplicated in each calling crate.
    #[inline(never)]
    fn read(reader: &mut dyn Read) -> Result<Self, DecodeError> {
        msgpack::read_from(reader)
    }
}

impl Default for Document {
    fn default() -> Self {
        Self::of(&Store::default())
    }
}

impl Store {
    /// Writes a snapshot. Equal stores produce equal bytes.
    ///
    /// # Errors
    /// Returns the writer's errors.
    pub fn write_snapshot_to(&self, writer: &mut dyn Write) -> io::Result<()> {
        msgpack::write_to(writer, &Document::of(self))
    }

    /// Serializes the store into a buffer.
    pub fn write_snapshot(&self) -> Result<Vec<u8>, SnapshotError> {
        let mut bytes = Vec::new();
        let written = self.write_snapshot_to(&mut bytes);
        written.map(|()| bytes).map_err(|error| SnapshotError::Damaged(error.to_string()))
    }

    /// Reads a snapshot written by this or an earlier release. The input must have no trailing
    /// data.
    pub fn read_snapshot_from(reader: &mut (impl Read + Seek)) -> Result<Self, SnapshotError> {
        #[derive(Deserialize)]
        struct Version {
            format: u16,
        }
        let damaged = |error: &dyn std::fmt::Display| SnapshotError::Damaged(error.to_string());
        let start = reader.stream_position().map_err(|error| damaged(&error))?;
        let decoded = Document::read(reader);
        let format = match &decoded {
            Ok(document) => document.format,
            Err(_) => {
                // Decoding may have failed only because a newer release wrote the snapshot.
                reader.seek(SeekFrom::Start(start)).map_err(|error| damaged(&error))?;
                msgpack::read_from::<Version>(reader).map_or(0, |version| version.format)
            }
        };
        if format > FORMAT {
            return Err(SnapshotError::Newer { found: format });
        }
        decoded.map(Document::into_store).map_err(|error| damaged(&msgpack::describe_error(&error)))
    }

    /// Like [`Self::read_snapshot_from`], for a byte slice.
    pub fn read_snapshot(bytes: &[u8]) -> Result<Self, SnapshotError> {
        Self::read_snapshot_from(&mut io::Cursor::new(bytes))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn reports_newer_format_even_if_undecodable() {
        let newer = SnapshotError::Newer { found: FORMAT + 1 };
        let readable = BTreeMap::from([("format", FORMAT + 1), ("index", 7)]);
        let changed = BTreeMap::from([("format", FORMAT + 1), ("nodes", 7)]);
        for document in [readable, changed] {
            let bytes = rmp_serde::to_vec_named(&document).unwrap();
            assert_eq!(Store::read_snapshot(&bytes).unwrap_err(), newer);
        }
    }

    #[test]
    fn propagates_write_errors() {
        let mut full: &mut [u8] = &mut [0; 20];
        let error = Store::default().write_snapshot_to(&mut full).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::WriteZero);
    }
}
