//! Standalone decoders of log records and snapshot files, for fuzz targets and tools. Each function
//! decodes and re-encodes its input; bytes written by this release round-trip unchanged. Errors are
//! the operator-facing messages without the file name.

use std::io;

use crate::{
    snapshot_file,
    stored::{self, StoredError, StoredMeta, StoredVote},
    types::{SnapshotMeta, Vote},
};

fn text(error: impl std::fmt::Display) -> String {
    error.to_string()
}

/// Round-trips a log entry.
pub fn entry(bytes: &[u8]) -> Result<Vec<u8>, String> {
    stored::decode_entry(bytes).map(|entry| stored::encode_entry(&entry)).map_err(text)
}

/// Round-trips a vote record.
pub fn vote(bytes: &[u8]) -> Result<Vec<u8>, String> {
    let stored: StoredVote = stored::decode(bytes).map_err(text)?;
    Ok(stored::encode(&StoredVote::from(&Vote::from(stored))))
}

/// Round-trips a snapshot's Raft metadata.
pub fn snapshot_meta(bytes: &[u8]) -> Result<Vec<u8>, String> {
    let read = |bytes| -> Result<SnapshotMeta, StoredError> {
        stored::decode::<StoredMeta>(bytes)?.try_into()
    };
    read(bytes).map(|meta| stored::encode(&StoredMeta::from(&meta))).map_err(text)
}

/// Round-trips a complete snapshot file.
pub fn snapshot(bytes: &[u8]) -> Result<Vec<u8>, String> {
    let version = snapshot_file::parse(&mut io::Cursor::new(bytes)).map_err(text)?;
    snapshot_file::to_bytes(&version).map_err(text)
}
