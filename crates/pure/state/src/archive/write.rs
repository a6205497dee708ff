//! Writes a point-in-time copy of the store as an archive, row by row.

use std::io::{self, Write};

use flate2::{Compression, write::GzEncoder};

use super::{
    ArchiveMeta, CONSUL_VERSION, META_FILE, NATIVE_VERSION, STATE_FILE, SUMS_FILE,
    checksum::Checksum, tar,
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
        // Leave out the reply cache and the staged parts of restores and imports, because they
        // describe this cluster's own requests.
        store.replies = Default::default();
        store.restores = Table::new(TableId::Restores);
        store.staged_imports = Table::new(TableId::StagedImports);
        // A purge could not reach the copies in archives, and no restore uses them.
        store.config_history = Table::new(TableId::ConfigHistory);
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
        write_members(to, &self.meta, &self.state_checksum, &|to| self.store.write_snapshot_to(to))
    }
}

/// Packs a `state.bin` in Consul's format, taken at Raft index `index`, as an archive.
pub fn write_consul_archive(
    id: String,
    index: u64,
    state: &[u8],
    to: &mut dyn Write,
) -> io::Result<()> {
    let meta =
        ArchiveMeta { version: CONSUL_VERSION, id, index, term: 1, size: state.len() as u64 };
    write_members(to, &meta, &Checksum::of(state).into_hex(), &|to| to.write_all(state))
}

fn write_members(
    to: &mut dyn Write,
    meta: &ArchiveMeta,
    state_checksum: &str,
    write_state: &dyn Fn(&mut dyn Write) -> io::Result<()>,
) -> io::Result<()> {
    let mut meta_json = serde_json::to_vec(meta)?;
    meta_json.push(b'\n');
    let meta_checksum = Checksum::of(&meta_json).into_hex();
    let sums = format!("{meta_checksum}  {META_FILE}\n{state_checksum}  {STATE_FILE}\n");
    let mut to = GzEncoder::new(to, Compression::default());
    tar::write(&mut to, META_FILE, &meta_json)?;
    tar::begin_member(&mut to, STATE_FILE, meta.size)?;
    write_state(&mut to)?;
    tar::end_member(&mut to, meta.size)?;
    tar::write(&mut to, SUMS_FILE, sums.as_bytes())?;
    tar::finish(&mut to)?;
    to.finish()?.flush()
}

impl std::fmt::Debug for PreparedArchive {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PreparedArchive").field("meta", &self.meta).finish_non_exhaustive()
    }
}
