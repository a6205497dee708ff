//! Verifies an archive in one pass and in constant memory.

use std::{
    collections::BTreeMap,
    io::{self, Read},
};

use flate2::read::GzDecoder;

use super::{
    ArchiveMeta, META_FILE, STATE_FILE, SUMS_FILE,
    checksum::Checksum,
    limits::{Limits, MAX_METADATA_BYTES},
    tar,
};
use crate::ArchiveError;

const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];

/// Data collected from an archive's members during verification.
#[derive(Default)]
struct Members {
    checksums: BTreeMap<&'static str, Checksum>,
    meta: Vec<u8>,
    sums: Vec<u8>,
}

/// Checks the structure and the checksums of an archive, and returns its metadata.
pub(super) fn verify(packed: &mut dyn Read, limits: Limits) -> Result<ArchiveMeta, ArchiveError> {
    let io_error = |error: io::Error| ArchiveError::from_io(&error);
    let mut magic = Vec::new();
    (&mut *packed).take(2).read_to_end(&mut magic).map_err(io_error)?;
    if magic.is_empty() {
        return Err(ArchiveError::NotAnArchive("it is empty".into()));
    }
    if magic != GZIP_MAGIC {
        return Err(ArchiveError::NotAnArchive("it is not compressed with gzip".into()));
    }
    let mut plain = GzDecoder::new(magic.as_slice().chain(packed)).take(limits.unpacked);
    let members = Members::read(&mut plain, limits.state);
    // Read to the end of the stream, so that gzip verifies its trailing checksum. A corrupt archive
    // should be reported as corrupt, not as having unexpected content.
    let drained = match members {
        Ok(_) | Err(ArchiveError::NotAnArchive(_)) => io::copy(&mut plain, &mut io::sink()),
        Err(_) => Ok(0),
    };
    if plain.limit() == 0 {
        return Err(ArchiveError::TooLarge(limits.state));
    }
    drained.map_err(io_error)?;
    members?.check()
}

impl Members {
    /// Reads to the end of the tar stream. Rejects files other than `meta.json`, `state.bin` and
    /// `SHA256SUMS`.
    fn read(from: &mut impl Read, max_state: u64) -> Result<Self, ArchiveError> {
        let io_error = |error: io::Error| ArchiveError::from_io(&error);
        let mut members = Self::default();
        while let Some(head) = tar::read_header(from).map_err(io_error)? {
            if !head.is_file {
                tar::skip(from, head.size).map_err(io_error)?;
                continue;
            }
            let Some(name) =
                [META_FILE, STATE_FILE, SUMS_FILE].into_iter().find(|name| *name == head.name)
            else {
                let name: String = head.name.escape_debug().take(60).collect();
                return Err(ArchiveError::NotAnArchive(format!(
                    "unexpected file \"{name}\" in it"
                )));
            };
            let mut checksum = Checksum::default();
            if name == STATE_FILE {
                // Also check the size declared in `meta.json`. Consul writes a size of 8 GiB or
                // more to an extended tar header, and this reader skips extended headers.
                let announced = serde_json::from_slice::<ArchiveMeta>(&members.meta);
                if head.size.max(announced.map_or(0, |meta| meta.size)) > max_state {
                    return Err(ArchiveError::TooLarge(max_state));
                }
                tar::copy(from, head.size, &mut checksum).map_err(io_error)?;
            } else {
                if head.size > MAX_METADATA_BYTES {
                    let reason = format!("its {name} exceeds {MAX_METADATA_BYTES} bytes");
                    return Err(ArchiveError::NotAnArchive(reason));
                }
                let mut content = Vec::new();
                tar::copy(from, head.size, &mut content).map_err(io_error)?;
                checksum = Checksum::of(&content);
                *(if name == META_FILE { &mut members.meta } else { &mut members.sums }) = content;
            }
            if members.checksums.insert(name, checksum).is_some() {
                return Err(ArchiveError::NotAnArchive(format!("it contains {name} twice")));
            }
        }
        Ok(members)
    }

    fn check(mut self) -> Result<ArchiveMeta, ArchiveError> {
        let sums = String::from_utf8_lossy(&self.sums);
        let mut verified_size = |name: &str| {
            let missing = || ArchiveError::NotAnArchive(format!("it has no {name}"));
            let checksum = self.checksums.remove(name).ok_or_else(missing)?;
            let size = checksum.size;
            let hex = checksum.into_hex();
            let matches = sums.lines().any(|line| {
                line.split_once(char::is_whitespace)
                    .is_some_and(|(listed, of)| listed == hex && of.trim() == name)
            });
            if matches {
                Ok(size)
            } else {
                Err(ArchiveError::Damaged(format!("{name} does not match its checksum")))
            }
        };
        verified_size(META_FILE)?;
        ArchiveMeta::read(&self.meta, verified_size(STATE_FILE)?)
    }
}
