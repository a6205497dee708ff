//! Standalone decoders of log records and snapshot files, for fuzz targets and tools. Each function
//! decodes and re-encodes its input; bytes written by this release round-trip unchanged. Errors are
//! the operator-facing messages without the file name.

use std::io;

use crate::{
    snapshot_file,
    stored::{self, RecordDecodeError, StoredMeta, StoredVote},
    types::{SnapshotMeta, Vote},
};

fn error_message(error: impl std::fmt::Display) -> String {
    error.to_string()
}

/// Round-trips a log entry.
pub fn round_trip_entry(bytes: &[u8]) -> Result<Vec<u8>, String> {
    stored::decode_entry(bytes).map(|decoded| stored::encode_entry(&decoded)).map_err(error_message)
}

/// Round-trips a vote record.
pub fn round_trip_vote(bytes: &[u8]) -> Result<Vec<u8>, String> {
    let stored: StoredVote = stored::decode(bytes).map_err(error_message)?;
    Ok(stored::encode(&StoredVote::from(&Vote::from(stored))))
}

/// Round-trips a snapshot's Raft metadata.
pub fn round_trip_snapshot_meta(bytes: &[u8]) -> Result<Vec<u8>, String> {
    let decode = |bytes| -> Result<SnapshotMeta, RecordDecodeError> {
        stored::decode::<StoredMeta>(bytes)?.try_into()
    };
    decode(bytes).map(|meta| stored::encode(&StoredMeta::from(&meta))).map_err(error_message)
}

/// Round-trips a complete snapshot file.
pub fn round_trip_snapshot(bytes: &[u8]) -> Result<Vec<u8>, String> {
    let version = snapshot_file::parse(&mut io::Cursor::new(bytes)).map_err(error_message)?;
    snapshot_file::to_bytes(&version).map_err(error_message)
}
