//! The files in `raft/` that a repair leaves for the operator. Each is reported until it is
//! deleted.
//!
//! A saved state may be the last copy of acknowledged writes, so none is ever replaced. Their
//! number is bounded instead: a repair waits while there is no free name.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use crate::rt;

/// States that were replaced by the cluster's.
const DIVERGED: [&str; 3] = ["snapshot-diverged", "snapshot-diverged-2", "snapshot-diverged-3"];
/// This server's state at a comparison that had no majority.
pub(crate) const DISPUTED: &str = "snapshot-disputed";
/// Directory with the log and the snapshots of a sole voter that has rejoined its cluster.
pub(crate) const SUPERSEDED_DIRECTORY: &str = "superseded";

/// Directory with the log and the snapshots from which the server could not start.
pub(crate) const DAMAGED_DIRECTORY: &str = "damaged";
/// A snapshot in place of which the server has loaded the previous one.
pub(crate) const DAMAGED_SNAPSHOT: &str = "damaged-snapshot";
/// Directory with the files that another program has put in place of a running server's.
const FOREIGN_DIRECTORY: &str = "damaged-foreign";
/// Describes the last damage that a running server has found.
const DAMAGE_RECORD: &str = "damaged.txt";

pub(crate) fn is_saved_state(name: &str) -> bool {
    DIVERGED.contains(&name) || name == DISPUTED
}

/// Returns the path for one more state that differs from the cluster's. Blocks on file I/O.
pub(crate) fn free_state_path(directory: &Path) -> io::Result<PathBuf> {
    let free = DIVERGED.iter().map(|name| directory.join(name)).find(|path| !may_exist(path));
    free.ok_or_else(|| {
        io::Error::other(format!(
            "{} earlier states are saved as {}*, which is the limit; move them elsewhere",
            DIVERGED.len(),
            directory.join(DIVERGED[0]).display()
        ))
    })
}

/// Lists the paths that may hold writes which the cluster lacks.
pub(crate) fn saved_states(directory: &Path) -> Vec<String> {
    existing(directory, DIVERGED.into_iter().chain([DISPUTED, SUPERSEDED_DIRECTORY]))
}

/// Lists the paths which show that the disk has damaged a file.
pub(crate) fn damaged_files(directory: &Path) -> Vec<String> {
    existing(directory, [DAMAGED_DIRECTORY, DAMAGED_SNAPSHOT, FOREIGN_DIRECTORY, DAMAGE_RECORD])
}

/// Moves a file that this server has not written out of a start's way. It may be the only copy of
/// a backup. Blocks on file I/O.
pub(crate) fn set_aside_foreign(path: &Path) -> io::Result<()> {
    let directory = path.with_file_name(FOREIGN_DIRECTORY);
    durable_file::create_directories(&directory)?;
    fs::rename(path, directory.join(path.file_name().unwrap_or_default()))?;
    durable_file::sync_parent(path)
}

/// Blocks on file I/O. A failure is only logged, because the repair does not depend on the record.
pub(crate) fn record_damage(directory: &Path, damage: &str) {
    let text = format!("{} {damage}\n", model::Timestamp::from_millis(rt::unix_millis()));
    let path = directory.join(DAMAGE_RECORD);
    if let Err(error) = durable_file::replace(&path, text.as_bytes(), durable_file::Mode::Private) {
        tracing::warn!(%error, "failed to record the damage of a Raft file");
    }
}

fn existing(directory: &Path, names: impl IntoIterator<Item = &'static str>) -> Vec<String> {
    let paths = names.into_iter().map(|name| directory.join(name));
    paths.filter(|path| may_exist(path)).map(|path| path.display().to_string()).collect()
}

fn may_exist(path: &Path) -> bool {
    path.try_exists().unwrap_or(true)
}
