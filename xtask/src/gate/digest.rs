//! SHA-256 digests of programs and of other files outside the repository.

use std::collections::BTreeMap;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, PoisonError};

use elf::ElfBytes;
use elf::abi::{SHF_ALLOC, SHT_NOTE};
use elf::endian::AnyEndian;
use serde_json::Value;
use sha2::{Digest, Sha256};

/// Returns the digest of a list of byte strings, in hexadecimal.
pub(super) fn of_parts(parts: impl IntoIterator<Item = impl AsRef<[u8]>>) -> String {
    let mut hasher = Sha256::new();
    for part in parts {
        hasher.update(part.as_ref().len().to_le_bytes());
        hasher.update(part);
    }
    format!("{:x}", hasher.finalize())
}

/// Digests by inode, size and modification time. They are saved between runs, because the test
/// binaries have several gigabytes.
#[derive(Debug)]
pub(super) struct DigestCache {
    file: PathBuf,
    saved: BTreeMap<String, String>,
    used: Mutex<BTreeMap<String, String>>,
}

impl DigestCache {
    pub(super) fn load(file: PathBuf) -> Self {
        let saved = serde_json::from_slice(&std::fs::read(&file).unwrap_or_default());
        Self { file, saved: saved.unwrap_or_default(), used: Mutex::default() }
    }

    /// Saves the digests that this run has used. A damaged file only empties the cache.
    pub(super) fn save(&self) -> io::Result<()> {
        let used = self.used.lock().unwrap_or_else(PoisonError::into_inner);
        std::fs::write(&self.file, serde_json::to_vec(&*used)?)
    }

    /// Returns the digest of a file, or of all files below a directory.
    pub(super) fn of_path(&self, path: &Path) -> io::Result<String> {
        if !path.is_dir() {
            return self.lookup("file", path, |bytes| of_parts([bytes]));
        }
        let mut entries = BTreeMap::new();
        for entry in path.read_dir()? {
            let entry = entry?;
            entries.insert(entry.file_name().display().to_string(), self.of_path(&entry.path())?);
        }
        Ok(of_parts(entries.into_iter().flat_map(<[String; 2]>::from)))
    }

    /// Returns the digest of a program. Half of a test binary is symbol names, which are skipped.
    pub(super) fn of_program(&self, path: &Path) -> io::Result<String> {
        self.lookup("program", path, |bytes| {
            of_loaded_sections(bytes, b"").unwrap_or_else(|| of_parts([bytes]))
        })
    }

    /// Returns the digest of a `consul` binary without the commit that it names, so that a commit
    /// which changes no code does not invalidate every end-to-end test.
    pub(super) fn of_consul(&self, path: &Path) -> io::Result<String> {
        self.lookup("consul", path, |bytes| {
            let stamp = read_commit(path).map(|(revision, date)| format!("{revision} {date}"));
            let masked = stamp.and_then(|stamp| of_loaded_sections(bytes, stamp.as_bytes()));
            masked.unwrap_or_else(|| of_parts([bytes]))
        })
    }

    fn lookup(
        &self,
        kind: &str,
        path: &Path,
        hash: impl Fn(&[u8]) -> String,
    ) -> io::Result<String> {
        let file = path.metadata()?;
        let key = format!("{kind} {} {} {:?}", file.ino(), file.len(), file.modified()?);
        let used = || self.used.lock().unwrap_or_else(PoisonError::into_inner);
        let known = used().get(&key).or_else(|| self.saved.get(&key)).cloned();
        let digest = match known {
            Some(digest) => digest,
            None => hash(&std::fs::read(path)?),
        };
        used().insert(key, digest.clone());
        Ok(digest)
    }
}

/// Returns the abbreviated commit from which a `consul` binary was built, and its date.
pub(super) fn read_commit(consul: &Path) -> Option<(String, String)> {
    let output = Command::new(consul).args(["version", "-format=json"]).output().ok()?;
    let version: Value = serde_json::from_slice(&output.stdout).ok()?;
    let field = |name: &str| version[name].as_str().filter(|text| !text.is_empty());
    Some((field("Revision")?.to_owned(), field("BuildDate")?.to_owned()))
}

/// Omits `stamp` from the constants, and the notes, which hold a hash of the whole file.
fn of_loaded_sections(executable: &[u8], stamp: &[u8]) -> Option<String> {
    let file = ElfBytes::<AnyEndian>::minimal_parse(executable).ok()?;
    let constants = file.section_header_by_name(".rodata").ok()??;
    let mut parts = Vec::new();
    for section in file.section_headers()? {
        if section.sh_flags & u64::from(SHF_ALLOC) == 0 || section.sh_type == SHT_NOTE {
            continue;
        }
        let (bytes, _) = file.section_data(&section).ok()?;
        match (section == constants).then(|| memchr::memmem::find(bytes, stamp)).flatten() {
            Some(start) => parts.extend([&bytes[..start], &bytes[start + stamp.len()..]]),
            None => parts.push(bytes),
        }
    }
    Some(of_parts(parts))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_stamp_is_left_out_of_a_binarys_digest() {
        let (stamp, other_stamp) = (b"a stamp in the constants", b"A STAMP IN THE CONSTANTS");
        let original = std::fs::read(std::env::current_exe().unwrap()).unwrap();
        let replace = |from: &[u8], to: &[u8]| {
            let mut bytes = original.clone();
            let start = memchr::memmem::find(&bytes, from).unwrap();
            bytes[start..start + to.len()].copy_from_slice(to);
            bytes
        };
        let expected = of_loaded_sections(&original, stamp).unwrap();
        let other_commit = other_stamp.map(|byte| byte ^ 1);
        let rebuilt = replace(stamp, &other_commit);
        assert_eq!(of_loaded_sections(&rebuilt, &other_commit).unwrap(), expected);
        assert_ne!(of_loaded_sections(&replace(other_stamp, b"x"), stamp).unwrap(), expected);
    }
}
