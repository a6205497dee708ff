//! Fuzzes the decoding of Raft log records and snapshot files (`raft`).

use raft::records;

use crate::invariant;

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
const CHECKSUM_OFFSET: usize = 24;
const CHECKSUM_LEN: usize = 4;

/// Checks that decoded records round-trip. A snapshot file is also tried with its length and
/// checksum corrected, because mutated input would otherwise fail those checks before reaching the
/// decoder.
///
/// # Panics
/// Panics if an invariant is violated.
pub fn run(data: &[u8]) {
    let readers = [
        records::round_trip_entry,
        records::round_trip_vote,
        records::round_trip_snapshot_meta,
        records::round_trip_snapshot,
    ];
    readers.iter().for_each(|read| check_round_trip(*read, data));
    if let Some(file) = with_valid_checksum(data) {
        check_round_trip(records::round_trip_snapshot, &file);
    }
}

fn check_round_trip(read: fn(&[u8]) -> Result<Vec<u8>, String>, data: &[u8]) {
    match read(data) {
        Ok(encoded) => {
            assert_eq!(read(&encoded).as_ref(), Ok(&encoded), "a re-encoded record must round-trip")
        }
        Err(error) => invariant::assert_one_line(&error, data),
    }
}

fn with_valid_checksum(data: &[u8]) -> Option<Vec<u8>> {
    let mut file = data.to_vec();
    let length = u64::try_from(data.len().checked_sub(CHECKSUM_OFFSET + CHECKSUM_LEN)?).ok()?;
    file.get_mut(12..20)?.copy_from_slice(&length.to_be_bytes());
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(file.get(..CHECKSUM_OFFSET)?);
    hasher.update(file.get(CHECKSUM_OFFSET + CHECKSUM_LEN..)?);
    file.get_mut(CHECKSUM_OFFSET..CHECKSUM_OFFSET + CHECKSUM_LEN)?
        .copy_from_slice(&hasher.finalize().to_be_bytes());
    Some(file)
}
