//! Streaming size and SHA-256 checksum of an archive member.

use std::io::{self, Write};

use sha2::{Digest, Sha256};

/// A writer that counts and hashes its input.
#[derive(Default)]
pub(super) struct Checksum {
    /// Number of bytes written.
    pub(super) size: u64,
    hash: Sha256,
}

impl Checksum {
    pub(super) fn of(bytes: &[u8]) -> Self {
        Self { size: bytes.len() as u64, hash: Sha256::new_with_prefix(bytes) }
    }

    /// Returns the digest in the format of `sha256sum`.
    pub(super) fn into_hex(self) -> String {
        hex::encode(self.hash.finalize())
    }
}

impl Write for Checksum {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.size += bytes.len() as u64;
        self.hash.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
