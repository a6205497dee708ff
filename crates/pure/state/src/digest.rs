//! Hashes the store table by table, so that servers can compare their state.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    io::{self, Write},
};

use model::{Str, comparison::StateDigest, release::Build};
use serde::Serialize;
use sha2::{Digest, Sha256};

use crate::{Store, msgpack, snapshot::each_table_encoder, table::Table};

/// Name under which the store's index, clock and apply version are compared.
const METADATA: &str = "metadata";

struct HashWriter(Sha256);

impl Write for HashWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn hash(write: &dyn Fn(&mut dyn Write) -> io::Result<()>) -> io::Result<[u8; 16]> {
    let mut writer = HashWriter(Sha256::new());
    write(&mut writer)?;
    Ok(writer.0.finalize().first_chunk().copied().unwrap_or_default())
}

/// Hashes the keys and values of a secondary index that the `backfill` module may have built. Its
/// Raft indexes and tombstones then depend on the snapshot that the server happened to load.
fn hash_rows<V: Serialize>(table: &Table<V>) -> io::Result<[u8; 16]> {
    hash(&|to| {
        let mut buffer = Vec::new();
        for (key, row) in &table.rows {
            buffer.clear();
            buffer = msgpack::write(buffer, &(key, &row.value)).map_err(io::Error::other)?;
            to.write_all(&buffer)?;
        }
        Ok(())
    })
}

/// Hashes what a snapshot stores, except the cached replies: their error messages vary between
/// releases, and they expire within minutes. Takes about as long as encoding a snapshot.
///
/// # Errors
/// Fails if a row cannot be encoded.
pub fn compute(store: &Store) -> io::Result<StateDigest> {
    let numbers = [store.index, store.base, store.shift, store.now, store.apply_version.into()];
    let metadata = hash(&|to| to.write_all(numbers.map(u64::to_be_bytes).as_flattened()))?;
    let mut tables: BTreeMap<Str, [u8; 16]> = BTreeMap::from([
        (METADATA.into(), metadata),
        ("checks_by_status".into(), hash_rows(&store.checks_by_status)?),
        ("nodes_by_id".into(), hash_rows(&store.nodes_by_id)?),
        ("service_names".into(), hash_rows(&store.service_names)?),
    ]);
    each_table_encoder(store, &mut |name, write| {
        if let Entry::Vacant(entry) = tables.entry(name.into()) {
            entry.insert(hash(write)?);
        }
        Ok(())
    })?;
    // The commit counts too, because the builds between two releases share a version.
    let release = match Build::current().revision {
        "" => env!("CARGO_PKG_VERSION").into(),
        revision => format!("{}+{revision}", env!("CARGO_PKG_VERSION")).into(),
    };
    Ok(StateDigest { release, tables })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Key;

    #[test]
    fn names_the_table_whose_row_index_or_tombstone_differs() {
        let key = || Key::of(&["a"]);
        let mut store = Store::default();
        store.import_bytes.put(1, key(), 7);
        let differing = |change: &dyn Fn(&mut Store)| {
            let mut changed = Store::read_snapshot(&store.write_snapshot().unwrap()).unwrap();
            change(&mut changed);
            let tables = compute(&changed).unwrap().differing_tables(&compute(&store).unwrap());
            tables.unwrap().join(" ")
        };
        assert_eq!(differing(&|_| {}), "");
        assert_eq!(differing(&|it| it.import_bytes.put(1, key(), 8)), "import_bytes");
        assert_eq!(differing(&|it| it.import_bytes.put(2, key(), 7)), "import_bytes");
        let add_tombstone = |store: &mut Store| {
            store.locks.put(2, key(), ());
            store.locks.remove(3, &key());
        };
        assert_eq!(differing(&add_tombstone), "locks");
        assert_eq!(differing(&|it| it.now = 1), METADATA);
    }

    #[test]
    fn backfilled_index_is_compared_only_by_its_rows() {
        let digest = |key: &str, index: u64| {
            let mut store = Store::default();
            store.checks_by_status.floor = index;
            store.checks_by_status.put(index, Key::of(&[key]), ());
            compute(&store).unwrap()
        };
        let differing = |other: StateDigest| other.differing_tables(&digest("a", 1)).unwrap();
        assert_eq!(differing(digest("a", 2)).join(" "), "");
        assert_eq!(differing(digest("b", 1)).join(" "), "checks_by_status");
    }
}
