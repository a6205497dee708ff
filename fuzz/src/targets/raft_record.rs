//! Fuzzes the decoding of Raft log records and snapshot files (`raft`).

use raft::records;

use crate::law;

/// Tokens that the mutator may insert.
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

/// Offset of the checksum in a snapshot file, in bytes.
const SUMMED: usize = 24;
const CHECKSUM: usize = 4;

/// Checks that decoded records round-trip. A snapshot file is also tried with its length and
/// checksum fixed up, since mutations would not get past them.
///
/// # Panics
/// Panics if an invariant is violated.
pub fn run(data: &[u8]) {
    let readers = [records::entry, records::vote, records::snapshot_meta, records::snapshot];
    readers.iter().for_each(|read| judge(*read, data));
    if let Some(file) = put_right(data) {
        judge(records::snapshot, &file);
    }
}

fn judge(read: fn(&[u8]) -> Result<Vec<u8>, String>, data: &[u8]) {
    match read(data) {
        Ok(written) => {
            assert_eq!(read(&written).as_ref(), Ok(&written), "a re-encoded record must round-trip")
        }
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
