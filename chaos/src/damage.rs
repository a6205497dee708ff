//! Damages the Raft files of a server.
//!
//! The watermark is spared. Without it, a server cannot tell a truncated log from an interrupted
//! write, and no recovery is safe.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use product_tests::random::Random;

/// A file in the home directory of a host whose Raft files this round has damaged.
pub(crate) const MARKER: &str = "damage-injected";
/// The paths in `raft/` that a server leaves after it has found damage.
pub(crate) const RECORDS: [&str; 3] = ["damaged", "damaged-snapshot", "damaged.txt"];
const ACTIVE_SEGMENT: &str = "raft.db";
const SNAPSHOT_PREFIX: &str = "snapshot-";

/// Damages the log's active segment, the newest snapshot or both, and returns a description.
pub(crate) fn apply(raft_dir: &Path, seed: u64) -> io::Result<String> {
    let mut random = Random::seeded(seed);
    let segment = raft_dir.join(ACTIVE_SEGMENT);
    let files = match (newest_snapshot(raft_dir)?, random.below(3)) {
        (Some(snapshot), 0) => vec![snapshot],
        (Some(snapshot), 1) => vec![segment, snapshot],
        _ => vec![segment],
    };
    let mut changes = Vec::new();
    for file in files {
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        changes.push(format!("{} {name}", damage(&file, &mut random)?));
    }
    Ok(changes.join(", "))
}

/// One inverted bit in a file of a running server.
#[derive(Debug)]
pub(crate) struct LiveDamage {
    /// Stays open, so that no other file gets its inode number.
    file: File,
    pub(crate) description: String,
}

impl LiveDamage {
    /// Changes the active segment or the newest snapshot in place, which keeps concurrent appends.
    pub(crate) fn apply(raft_dir: &Path, seed: u64) -> io::Result<Self> {
        let mut random = Random::seeded(seed);
        let snapshot = newest_snapshot(raft_dir)?.filter(|_| random.below(2) == 0);
        let path = snapshot.unwrap_or_else(|| raft_dir.join(ACTIVE_SEGMENT));
        let mut file = File::options().read(true).write(true).open(&path)?;
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)?;
        let (offset, used) = choose_offset(&bytes, &mut random);
        let byte = bytes.get(offset).ok_or(io::ErrorKind::UnexpectedEof)?;
        file.write_all_at(&[byte ^ 1], offset as u64)?;
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        Ok(Self { file, description: format!("inverted a bit at {offset} of {used} in {name}") })
    }

    /// Looks for the file under any name, because a full segment is renamed.
    pub(crate) fn remains_in(&self, raft_dir: &Path) -> io::Result<bool> {
        let inode = self.file.metadata()?.ino();
        for entry in std::fs::read_dir(raft_dir)? {
            if entry?.metadata()?.ino() == inode {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Returns an offset within the data, and the data's length.
fn choose_offset(bytes: &[u8], random: &mut Random) -> (usize, usize) {
    // A segment is preallocated with zeros, in which damage would lose nothing.
    let used = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    (random.below(used as u64 * 3 / 4) as usize, used)
}

fn newest_snapshot(raft_dir: &Path) -> io::Result<Option<PathBuf>> {
    let index = |path: &Path| -> Option<u64> {
        path.file_name()?.to_str()?.strip_prefix(SNAPSHOT_PREFIX)?.parse().ok()
    };
    let paths = std::fs::read_dir(raft_dir)?.flatten().map(|entry| entry.path());
    Ok(paths.filter_map(|path| Some((index(&path)?, path))).max().map(|(_, path)| path))
}

fn damage(file: &Path, random: &mut Random) -> io::Result<String> {
    let mut bytes = std::fs::read(file)?;
    let (offset, used) = choose_offset(&bytes, random);
    let description = match random.below(5) {
        0 => return std::fs::remove_file(file).map(|()| "deleted".to_owned()),
        1 => {
            bytes.truncate(offset);
            format!("kept {offset} of {used} bytes of")
        }
        2 => {
            bytes[offset..].fill(0);
            format!("zeroed the bytes from {offset} of {used} in")
        }
        kind => {
            let start = if kind == 3 { 0 } else { offset };
            bytes.iter_mut().skip(start).take(16).for_each(|byte| *byte = !*byte);
            format!("inverted 16 bytes at {start} of {used} in")
        }
    };
    std::fs::write(file, bytes)?;
    Ok(description)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use product_tests::scratch::Scratch;

    use super::*;

    #[test]
    fn live_damage_changes_one_byte_and_remains_until_the_file_is_replaced() {
        let scratch = Scratch::new("live-damage").unwrap();
        scratch.write(ACTIVE_SEGMENT, &"x".repeat(100)).unwrap();
        let damaged = LiveDamage::apply(scratch.dir(), 1).unwrap();
        let sealed = scratch.path("sealed");
        std::fs::rename(scratch.path(ACTIVE_SEGMENT), &sealed).unwrap();
        assert_eq!(std::fs::read_to_string(&sealed).unwrap().replace('x', ""), "y");
        assert!(damaged.remains_in(scratch.dir()).unwrap());
        std::fs::remove_file(&sealed).unwrap();
        std::fs::write(&sealed, "x").unwrap();
        assert!(!damaged.remains_in(scratch.dir()).unwrap());
    }

    #[test]
    fn every_seed_destroys_data_and_spares_the_watermark() {
        let scratch = Scratch::new("damage").unwrap();
        let data = "x".repeat(100);
        let names = ["raft.db", "raft.db.watermark", "snapshot-9", "snapshot-10"];
        let mut outcomes = BTreeSet::new();
        for seed in 0..100 {
            for name in names {
                scratch.write(name, &format!("{data}{}", "\0".repeat(10_000))).unwrap();
            }
            apply(scratch.dir(), seed).unwrap();
            outcomes.insert(names.map(|name| {
                std::fs::read(scratch.path(name)).is_ok_and(|it| it.starts_with(data.as_bytes()))
            }));
        }
        let intact =
            [[false, true, true, false], [false, true, true, true], [true, true, true, false]];
        assert_eq!(outcomes, BTreeSet::from(intact));
    }
}
