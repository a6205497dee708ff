//! Damages the Raft files of a stopped server.
//!
//! The watermark is spared. Without it, a server cannot tell a truncated log from an interrupted
//! write, and no recovery is safe.

use std::io;
use std::path::{Path, PathBuf};

use product_tests::random::Random;

/// A file in the home directory of a host whose Raft files this round has damaged.
pub(crate) const MARKER: &str = "damage-injected";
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

fn newest_snapshot(raft_dir: &Path) -> io::Result<Option<PathBuf>> {
    let index = |path: &Path| -> Option<u64> {
        path.file_name()?.to_str()?.strip_prefix(SNAPSHOT_PREFIX)?.parse().ok()
    };
    let paths = std::fs::read_dir(raft_dir)?.flatten().map(|entry| entry.path());
    Ok(paths.filter_map(|path| Some((index(&path)?, path))).max().map(|(_, path)| path))
}

fn damage(file: &Path, random: &mut Random) -> io::Result<String> {
    let mut bytes = std::fs::read(file)?;
    // A segment is preallocated with zeros, in which damage would lose nothing.
    let used = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    let offset = random.below(used as u64 * 3 / 4) as usize;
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
