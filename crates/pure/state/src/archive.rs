//! Snapshot archives, for backup and restore. An archive is a `.tar.gz` with the same members as
//! Consul's: `meta.json`, `state.bin` and `SHA256SUMS`.

mod checksum;
mod contents;
mod limits;
mod rows;
mod tar;
mod verify;
mod write;

use std::io::{self, Read};

pub use contents::Record;
use flate2::read::GzDecoder;
use limits::Limits;
pub use limits::{MAX_ARCHIVE_BYTES, MAX_STATE_BYTES};
use model::Timestamp;
use serde::{Deserialize, Serialize};
pub use write::{PreparedArchive, write_consul_archive};

use crate::{
    APPLY_VERSION, ArchiveError, ArchiveSource, Restored, apply::import_consul_snapshot,
    restored::read_store,
};

const META_FILE: &str = "meta.json";
const STATE_FILE: &str = "state.bin";
const SUMS_FILE: &str = "SHA256SUMS";

/// Value of `Version` in the `meta.json` of Proconsul archives. Consul writes version 1 and rejects
/// version 2 before restoring anything. Without that rejection, the unreadable `state.bin` would
/// stop Consul's servers permanently.
const NATIVE_VERSION: u64 = 2;
const CONSUL_VERSION: u64 = 1;

/// Contents of `meta.json`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ArchiveMeta {
    /// Version of the format of `state.bin`.
    pub version: u64,
    /// Snapshot ID, in the form `<term>-<index>-<Unix milliseconds>`.
    #[serde(rename = "ID")]
    pub id: String,
    /// Raft index of the last command included in the snapshot.
    pub index: u64,
    /// Raft term in which the snapshot was taken.
    pub term: u64,
    /// Size of `state.bin` in bytes.
    pub size: u64,
}

impl ArchiveMeta {
    /// Returns the Unix time at which the snapshot was taken, if its ID has the usual form.
    pub fn saved_millis(&self) -> Option<u64> {
        self.id.rsplit('-').next()?.parse().ok()
    }

    /// Like [`Self::saved_millis`], in whole seconds for display.
    pub fn saved_at(&self) -> Option<Timestamp> {
        self.saved_millis().map(|millis| Timestamp::from_millis(millis - millis % 1_000))
    }

    /// Parses `meta.json`. Fails if the format version is unsupported, or if the recorded size
    /// differs from `size`, the actual size of `state.bin` in bytes.
    fn read(json: &[u8], size: u64) -> Result<Self, ArchiveError> {
        let meta: Self = serde_json::from_slice(json).map_err(|_| {
            ArchiveError::Damaged(format!("{META_FILE} is not valid archive metadata"))
        })?;
        if meta.size != size {
            let reason = format!("{STATE_FILE} has {size} bytes instead of {}", meta.size);
            return Err(ArchiveError::Damaged(reason));
        }
        match meta.version {
            NATIVE_VERSION | CONSUL_VERSION => Ok(meta),
            other => Err(ArchiveError::UnsupportedVersion(other)),
        }
    }
}

/// An archive with verified checksums. Rows are read lazily from the source.
pub struct Archive {
    meta: ArchiveMeta,
    /// The content of `state.bin`.
    state: Box<dyn ArchiveSource>,
}

impl Archive {
    /// Verifies an archive of any size in one pass, and returns its metadata.
    pub fn verify(packed: &mut dyn Read) -> Result<ArchiveMeta, ArchiveError> {
        verify::verify(packed, Limits::NONE)
    }

    /// Verifies and opens an archive of any size for inspection.
    pub fn open(packed: Box<dyn ArchiveSource>) -> Result<Self, ArchiveError> {
        Self::open_with_limits(Limits::NONE, packed)
    }

    /// Verifies and opens an archive for a restore, enforcing [`MAX_STATE_BYTES`].
    pub fn open_for_restore(packed: Box<dyn ArchiveSource>) -> Result<Self, ArchiveError> {
        Self::open_with_limits(Limits::RESTORE, packed)
    }

    /// Like [`Self::open_for_restore`], for an archive in memory. Copies the bytes.
    pub fn read(packed: &[u8]) -> Result<Self, ArchiveError> {
        Self::open_for_restore(Box::new(packed.to_vec()))
    }

    fn open_with_limits(
        limits: Limits,
        packed: Box<dyn ArchiveSource>,
    ) -> Result<Self, ArchiveError> {
        let mut reader = packed.open().map_err(|error| ArchiveError::from_io(&error))?;
        let meta = verify::verify(&mut reader, limits)?;
        drop(reader);
        Ok(Self { meta, state: Box::new(PackedState(packed)) })
    }

    /// Builds an archive from unpacked members, as found in a server's data directory.
    pub fn from_parts(
        meta: &[u8],
        state: impl ArchiveSource + 'static,
    ) -> Result<Self, ArchiveError> {
        let size = state.open().and_then(|mut reader| io::copy(&mut reader, &mut io::sink()));
        let size = size.map_err(|error| ArchiveError::from_io(&error))?;
        Ok(Self { meta: ArchiveMeta::read(meta, size)?, state: Box::new(state) })
    }

    pub const fn meta(&self) -> &ArchiveMeta {
        &self.meta
    }

    pub const fn is_from_consul(&self) -> bool {
        self.meta.version == CONSUL_VERSION
    }

    /// Loads the archive's rows into a new store. The result includes warnings about skipped,
    /// changed or invalid rows.
    pub fn to_store(&self) -> Result<Restored, ArchiveError> {
        if self.is_from_consul() {
            let mut restored = import_consul_snapshot(self.meta.index, &*self.state)?;
            let routes = crate::chain_warnings::imported_route_warnings(&restored.store);
            restored.warnings.extend(routes);
            return Ok(restored);
        }
        let store = read_store(&*self.state)?;
        // An archive from a newer release may contain rows that this release would drop.
        if store.apply_version() > APPLY_VERSION {
            return Err(ArchiveError::NewerRelease);
        }
        let warnings = crate::acl_warnings(&store);
        Ok(Restored { store, warnings, losses: Vec::new(), replaces_ca: false })
    }
}

impl std::fmt::Debug for Archive {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Archive").field("meta", &self.meta).finish_non_exhaustive()
    }
}

/// The `state.bin` inside a compressed archive.
struct PackedState(Box<dyn ArchiveSource>);

impl ArchiveSource for PackedState {
    fn open(&self) -> io::Result<Box<dyn Read + '_>> {
        let mut plain = GzDecoder::new(self.0.open()?);
        while let Some(header) = tar::read_header(&mut plain)? {
            if header.is_file && header.name == STATE_FILE {
                return Ok(Box::new(plain.take(header.size)));
            }
            tar::skip(&mut plain, header.size)?;
        }
        Err(io::ErrorKind::UnexpectedEof.into())
    }
}

#[cfg(test)]
mod tests;
