//! Writes a point-in-time copy of the store as an archive, row by row.

use std::io::{self, Write};

use flate2::{Compression, write::GzEncoder};

use super::{
    ArchiveMeta, META_FILE, NATIVE_VERSION, STATE_FILE, SUMS_FILE, checksum::Checksum, tar,
};
use crate::{Store, TableId, table::Table};

/// A point-in-time copy of the store with its precomputed size and checksum, ready to be written as
/// an archive.
pub struct PreparedArchive {
    store: Store,
    meta: ArchiveMeta,
    state_checksum: String,
}

impl Store {
    /// Computes the size and checksum of an archive taken at time `now` (milliseconds since the
    /// Unix epoch) in Raft term `term`. This requires an extra pass over all rows, because a tar
    /// member's size precedes its content.
    ///
    /// # Errors
    ///
    /// Fails only if a row cannot be serialized.
    pub fn prepare_archive(&self, term: u64, now: u64) -> io::Result<PreparedArchive> {
        let mut store = self.clone();
        // The reply cache and staged parts are specific to this cluster.
        store.replies = Default::default();
        store.restores = Table::new(TableId::Restores);
        store.staged_imports = Table::new(TableId::StagedImports);
        let mut checksum = Checksum::default();
        store.write_snapshot_to(&mut checksum)?;
        let index = self.index();
        let size = checksum.size;
        let meta = ArchiveMeta {
            version: NATIVE_VERSION,
            id: format!("{term}-{index}-{now}"),
            index,
            term,
            size,
        };
        Ok(PreparedArchive { store, meta, state_checksum: checksum.into_hex() })
    }

    /// Prepares an archive and writes it to `to`.
    pub fn write_archive(&self, term: u64, now: u64, mut to: impl Write) -> io::Result<()> {
        self.prepare_archive(term, now)?.write_to(&mut to)
    }
}

impl PreparedArchive {
    pub const fn meta(&self) -> &ArchiveMeta {
        &self.meta
    }

    /// Writes the archive to `to`.
    pub fn write_to(&self, to: &mut dyn Write) -> io::Result<()> {
        let mut meta = serde_json::to_vec(&self.meta)?;
        meta.push(b'\n');
        let meta_checksum = Checksum::of(&meta).into_hex();
        let sums = format!("{meta_checksum}  {META_FILE}\n{}  {STATE_FILE}\n", self.state_checksum);
        let mut to = GzEncoder::new(to, Compression::default());
        tar::write(&mut to, META_FILE, &meta)?;
        tar::begin_member(&mut to, STATE_FILE, self.meta.size)?;
        self.store.write_snapshot_to(&mut to)?;
        tar::end_member(&mut to, self.meta.size)?;
        tar::write(&mut to, SUMS_FILE, sums.as_bytes())?;
        tar::finish(&mut to)?;
        to.finish()?.flush()
    }
}

impl std::fmt::Debug for PreparedArchive {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PreparedArchive").field("meta", &self.meta).finish_non_exhaustive()
    }
}
