//! Rows of the log and files of snapshots (`raft`).

use raft::records;

use crate::law;

/// Words that the parser knows.
pub const DICTIONARY: &[&str] = &[
    "\x01",
    "id",
    "term",
    "index",
    "payload",
    "Blank",
    "Command",
    "Servers",
    "voters",
    "servers",
    "server",
    "granted",
    "last",
    "servers_since",
    "PCNSNAP\n",
];

/// The layout of a snapshot's file: how many bytes are before the checksum, and how many it has.
const SUMMED: usize = 24;
const CHECKSUM: usize = 4;

/// What is read is written, and those bytes are read and written as they are. A snapshot's file is
/// tried a second time with its length and its checksum put right, since no damage gets past them.
///
/// # Panics
/// When a law is broken.
pub fn run(data: &[u8]) {
    let readers = [records::entry, records::vote, records::snapshot_meta, records::snapshot];
    readers.iter().for_each(|read| judge(*read, data));
    if let Some(file) = put_right(data) {
        judge(records::snapshot, &file);
    }
}

fn judge(read: fn(&[u8]) -> Result<Vec<u8>, String>, data: &[u8]) {
    match read(data) {
        Ok(written) => assert_eq!(read(&written).as_ref(), Ok(&written), "what we write we read"),
        Err(error) => law::one_line(&error, data),
    }
}

fn put_right(data: &[u8]) -> Option<Vec<u8>> {
    let mut file = data.to_vec();
    let length = u64::try_from(data.len().checked_sub(SUMMED + CHECKSUM)?).ok()?;
    file.get_mut(12..20)?.copy_from_slice(&length.to_be_bytes());
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(file.get(..SUMMED)?);
    hasher.update(file.get(SUMMED + CHECKSUM..)?);
    file.get_mut(SUMMED..SUMMED + CHECKSUM)?.copy_from_slice(&hasher.finalize().to_be_bytes());
    Some(file)
}
