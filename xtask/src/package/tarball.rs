//! Reproducible gzip-compressed tar archives.

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::path::Path;

use flate2::{Compression, GzBuilder};
use tar::{Builder, EntryType, Header};

/// A file in an archive, owned by root. Its parent directories are added automatically.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Member {
    /// Relative path, without a leading slash.
    pub(super) path: String,
    pub(super) mode: u32,
    pub(super) bytes: Vec<u8>,
}

impl Member {
    pub(super) fn new(path: impl Into<String>, mode: u32, bytes: impl Into<Vec<u8>>) -> Self {
        Self { path: path.into(), mode, bytes: bytes.into() }
    }
}

/// Writes a `.tar.gz` archive of `members`, sorted by path. `date` (Unix seconds) is the
/// modification time of every entry.
pub(super) fn write(members: &[Member], date: u64) -> io::Result<Vec<u8>> {
    // Omit the file name and timestamp from the gzip header, so that the output is reproducible.
    let compressed = GzBuilder::new().write(Vec::new(), Compression::default());
    let mut archive = Builder::new(compressed);
    let mut sorted: Vec<&Member> = members.iter().collect();
    sorted.sort_by(|a, b| a.path.cmp(&b.path));
    let mut folders = BTreeSet::new();
    for member in sorted {
        let mut parents: Vec<&Path> = Path::new(&member.path).ancestors().skip(1).collect();
        // The last ancestor is the empty path, which needs no entry.
        parents.pop();
        for folder in parents.into_iter().rev().filter(|folder| folders.insert(folder.to_owned())) {
            append_entry(&mut archive, folder, EntryType::Directory, 0o755, &[], date)?;
        }
        let path = Path::new(&member.path);
        append_entry(&mut archive, path, EntryType::Regular, member.mode, &member.bytes, date)?;
    }
    archive.into_inner()?.finish()
}

/// Gzips `bytes` at maximum compression, as Debian requires for man pages.
pub(super) fn gzip(bytes: &[u8]) -> io::Result<Vec<u8>> {
    let mut encoder = GzBuilder::new().write(Vec::new(), Compression::best());
    encoder.write_all(bytes)?;
    encoder.finish()
}

fn append_entry(
    archive: &mut Builder<impl Write>,
    path: &Path,
    kind: EntryType,
    mode: u32,
    bytes: &[u8],
    date: u64,
) -> io::Result<()> {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_mode(mode);
    header.set_uid(0);
    header.set_gid(0);
    header.set_username("root")?;
    header.set_groupname("root")?;
    header.set_mtime(date);
    header.set_size(bytes.len() as u64);
    archive.append_data(&mut header, path, bytes)
}
