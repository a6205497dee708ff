//! Inspects the data directory of a killed agent.

use std::collections::BTreeSet;
use std::path::Path;

/// The Raft snapshots in a data directory.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Snapshots {
    /// File names of the complete snapshots.
    pub(super) complete: BTreeSet<String>,
    /// `true` if a snapshot was still being written.
    pub(super) unfinished: bool,
}

impl Snapshots {
    /// Lists the snapshots in the data directory `data`. Returns an empty list if the directory
    /// does not exist.
    pub(super) fn list(data: &Path) -> Self {
        let mut snapshots = Self::default();
        let files = std::fs::read_dir(data.join("raft")).into_iter().flatten().flatten();
        for name in files.map(|file| file.file_name().to_string_lossy().into_owned()) {
            if !name.starts_with("snapshot-") {
                continue;
            }
            if name.ends_with(".tmp") {
                snapshots.unfinished = true;
            } else {
                snapshots.complete.insert(name);
            }
        }
        snapshots
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scratch::Scratch;

    #[test]
    fn lists_complete_and_unfinished_snapshots() {
        let scratch = Scratch::new("storm-disk").unwrap();
        assert_eq!(Snapshots::list(scratch.dir()), Snapshots::default());
        std::fs::create_dir(scratch.path("raft")).unwrap();
        for name in ["raft/raft.db", "raft/snapshot-7", "raft/snapshot-9.tmp"] {
            scratch.write(name, "four").unwrap();
        }
        let snapshots = Snapshots::list(scratch.dir());
        assert!(snapshots.unfinished);
        assert_eq!(snapshots.complete.into_iter().collect::<Vec<_>>(), ["snapshot-7"]);
    }
}
