//! Reading the log's rows and the snapshots' files without a server, for fuzz targets and other
//! tools. Each function reads bytes and writes what it understood: bytes that this release wrote
//! come back as they are. Errors are the texts that an operator would get, without the file's name.

use std::io;

use crate::{
    snapshot_file,
    stored::{self, StoredError, StoredMeta, StoredVote},
    types::{SnapshotMeta, Vote},
};

fn text(error: impl std::fmt::Display) -> String {
    error.to_string()
}

/// Reads a log entry.
///
/// # Errors
/// When the bytes are damaged, foreign, or written by a newer release.
pub fn entry(bytes: &[u8]) -> Result<Vec<u8>, String> {
    stored::decode_entry(bytes).map(|entry| stored::encode_entry(&entry)).map_err(text)
}

/// Reads a vote of this server.
///
/// # Errors
/// As [`entry`].
pub fn vote(bytes: &[u8]) -> Result<Vec<u8>, String> {
    let stored: StoredVote = stored::decode(bytes).map_err(text)?;
    Ok(stored::encode(&StoredVote::from(&Vote::from(stored))))
}

/// Reads the part of a snapshot that is about the log.
///
/// # Errors
/// As [`entry`].
pub fn snapshot_meta(bytes: &[u8]) -> Result<Vec<u8>, String> {
    let read = |bytes| -> Result<SnapshotMeta, StoredError> {
        stored::decode::<StoredMeta>(bytes)?.try_into()
    };
    read(bytes).map(|meta| stored::encode(&StoredMeta::from(&meta))).map_err(text)
}

/// Reads a whole snapshot file.
///
/// # Errors
/// When the bytes are damaged, foreign, or written by a newer release.
pub fn snapshot(bytes: &[u8]) -> Result<Vec<u8>, String> {
    let version = snapshot_file::parse(&mut io::Cursor::new(bytes)).map_err(text)?;
    snapshot_file::to_bytes(&version).map_err(text)
}
