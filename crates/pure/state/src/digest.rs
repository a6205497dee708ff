//! Hashes the store table by table, so that servers can compare their state.

use std::io::{self, Write};

use model::comparison::StateDigest;
use sha2::{Digest, Sha256};

use crate::Store;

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

impl Store {
    /// Hashes what a snapshot stores, except the cached replies: their error messages vary between
    /// releases, and they expire within minutes. Takes about as long as encoding a snapshot.
    ///
    /// # Errors
    /// Fails if a row cannot be encoded.
    pub fn digest(&self) -> io::Result<StateDigest> {
        let numbers = [self.index, self.base, self.shift, self.now, self.apply_version.into()];
        let metadata = hash(&|to| to.write_all(numbers.map(u64::to_be_bytes).as_flattened()))?;
        let mut digest = StateDigest {
            release: env!("CARGO_PKG_VERSION").into(),
            tables: [(METADATA.into(), metadata)].into(),
        };
        self.each_table_encoder(&mut |name, write| {
            digest.tables.insert(name.into(), hash(write)?);
            Ok(())
        })?;
        Ok(digest)
    }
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
            let tables = changed.digest().unwrap().differing_tables(&store.digest().unwrap());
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
}
