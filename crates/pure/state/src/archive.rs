//! Archives: a version of the store in one file, for people to keep. It is a `.tar.gz` with the
//! members of the official ones: `meta.json`, `state.bin`, and `SHA256SUMS`.

mod contents;
mod limits;
mod tar;

use std::{
    collections::BTreeMap,
    io::{self, Read, Write},
};

pub use contents::Record;
use flate2::{Compression, read::GzDecoder, write::GzEncoder};
pub use limits::MAX_ARCHIVE_BYTES;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::{APPLY_VERSION, ArchiveError, Restored, Store, TableId, apply::adopt, table::Table};

const META: &str = "meta.json";
const STATE: &str = "state.bin";
const SUMS: &str = "SHA256SUMS";

/// `Version` in our archives. An official build, which writes 1, refuses it before it touches
/// anything: a `state.bin` that it cannot read would stop its servers for good.
const OURS: u64 = 2;
const OFFICIAL: u64 = 1;

/// What `meta.json` says.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ArchiveMeta {
    /// Version of the format of `state.bin`.
    pub version: u64,
    /// `<term>-<index>-<milliseconds since 1970>`
    #[serde(rename = "ID")]
    pub id: String,
    /// Index of the last command.
    pub index: u64,
    /// Term of the leader.
    pub term: u64,
    /// Size of `state.bin` in bytes.
    pub size: u64,
}

/// An archive that is whole: its sums are right. What it holds is not read yet.
#[derive(Clone)]
pub struct Archive {
    meta: ArchiveMeta,
    state: Vec<u8>,
}

impl Store {
    /// Writes an archive of this version, taken at `now` (milliseconds since 1970) in `term`.
    ///
    /// # Errors
    /// Those of `to`.
    pub fn write_archive(&self, term: u64, now: u64, to: impl Write) -> io::Result<()> {
        let mut kept = self.clone();
        // Replies and parts of another archive are about what goes on here.
        kept.replies = Default::default();
        kept.restores = Table::new(TableId::Restores);
        let mut sum = Sum::default();
        kept.write_snapshot_to(&mut sum)?;
        let (index, size) = (self.index(), sum.length);
        let meta =
            ArchiveMeta { version: OURS, id: format!("{term}-{index}-{now}"), index, term, size };
        let mut meta = serde_json::to_vec(&meta)?;
        meta.push(b'\n');
        let sums = format!("{}  {META}\n{}  {STATE}\n", hex(&Sha256::digest(&meta)), sum.hex());
        let mut to = GzEncoder::new(to, Compression::default());
        tar::write(&mut to, META, &meta)?;
        tar::begin(&mut to, STATE, size)?;
        // Written twice, because a member's size stands before it.
        kept.write_snapshot_to(&mut to)?;
        tar::end(&mut to, size)?;
        tar::write(&mut to, SUMS, sums.as_bytes())?;
        tar::finish(&mut to)?;
        to.finish()?.flush()
    }
}

impl Archive {
    /// Unpacks a file and checks its sums.
    ///
    /// # Errors
    /// See [`ArchiveError`].
    pub fn read(packed: &[u8]) -> Result<Self, ArchiveError> {
        if packed.is_empty() {
            return Err(ArchiveError::Foreign("it is empty".into()));
        }
        if !packed.starts_with(&[0x1f, 0x8b]) {
            return Err(ArchiveError::Foreign("it is not compressed with gzip".into()));
        }
        let limit = limits::unpacked(packed.len());
        let mut plain = GzDecoder::new(packed).take(limit);
        let read = members(&mut plain);
        if plain.limit() == 0 {
            return Err(ArchiveError::TooLarge(limit));
        }
        // What a damaged archive seems to hold says nothing; its own sum stands at the very end.
        if matches!(read, Err(ArchiveError::Foreign(_)))
            && let Err(error) = io::copy(&mut plain, &mut io::sink())
        {
            return Err(ArchiveError::broken(&error));
        }
        let mut members = read?;
        let sums = members.remove(SUMS).unwrap_or_default();
        let sums = String::from_utf8_lossy(&sums).into_owned();
        let mut checked = |name: &str| {
            let missing = || ArchiveError::Foreign(format!("it has no {name}"));
            let member = members.remove(name).ok_or_else(missing)?;
            let sum = hex(&Sha256::digest(&member));
            let is_right = sums.lines().any(|line| {
                line.split_once(char::is_whitespace)
                    .is_some_and(|(said, of)| said == sum && of.trim() == name)
            });
            match is_right {
                true => Ok(member),
                false => Err(ArchiveError::Damaged(format!("{name} does not match its sum"))),
            }
        };
        let (meta, state) = (checked(META)?, checked(STATE)?);
        Self::of(&meta, state)
    }

    /// The archive with these members, as a server keeps them in its own folder.
    ///
    /// # Errors
    /// See [`ArchiveError`].
    pub fn of(meta: &[u8], state: Vec<u8>) -> Result<Self, ArchiveError> {
        let meta: ArchiveMeta = serde_json::from_slice(meta)
            .map_err(|_| ArchiveError::Damaged(format!("{META} is not what it should be")))?;
        if meta.size != state.len() as u64 {
            let why = format!("{STATE} has {} bytes instead of {}", state.len(), meta.size);
            return Err(ArchiveError::Damaged(why));
        }
        match meta.version {
            OURS | OFFICIAL => Ok(Self { meta, state }),
            other => Err(ArchiveError::Version(other)),
        }
    }

    /// What it says of itself.
    pub const fn meta(&self) -> &ArchiveMeta {
        &self.meta
    }

    /// What it makes here.
    ///
    /// # Errors
    /// See [`ArchiveError`].
    pub fn restored(&self) -> Result<Restored, ArchiveError> {
        match self.meta.version {
            OFFICIAL => adopt(self.meta.index, &self.state),
            _ => self.own_store().map(|store| Restored { remarks: store.acl_warnings(), store }),
        }
    }

    fn own_store(&self) -> Result<Store, ArchiveError> {
        let store = Store::read_snapshot(&self.state).map_err(ArchiveError::unreadable)?;
        // It may have rows that would get lost here.
        if store.apply_version() > APPLY_VERSION {
            return Err(ArchiveError::Newer);
        }
        Ok(store)
    }
}

impl std::fmt::Debug for Archive {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Archive").field("meta", &self.meta).finish_non_exhaustive()
    }
}

/// The members of an archive by name. Others than the three are refused.
fn members(from: &mut impl Read) -> Result<BTreeMap<String, Vec<u8>>, ArchiveError> {
    let broken = |error: io::Error| ArchiveError::broken(&error);
    let mut members = BTreeMap::new();
    while let Some(head) = tar::next(from).map_err(broken)? {
        // Those who pack one by hand get a member for the folder, and names that begin with it.
        let name = head.name.trim_start_matches("./");
        if !head.is_file {
            tar::skip(from, head.size).map_err(broken)?;
            continue;
        }
        if ![META, STATE, SUMS].contains(&name) {
            let name: String = name.escape_debug().take(60).collect();
            return Err(ArchiveError::Foreign(format!("unexpected file \"{name}\" in it")));
        }
        let member = tar::read(from, head.size).map_err(broken)?;
        if members.insert(name.to_owned(), member).is_some() {
            return Err(ArchiveError::Foreign(format!("it has {name} twice")));
        }
    }
    // The sum of the whole stands behind the last byte.
    io::copy(from, &mut io::sink()).map_err(broken)?;
    Ok(members)
}

/// Counts and sums up what is written to it.
#[derive(Default)]
struct Sum {
    length: u64,
    hash: Sha256,
}

impl Sum {
    fn hex(self) -> String {
        hex(&self.hash.finalize())
    }
}

impl Write for Sum {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.length += bytes.len() as u64;
        self.hash.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests;
