//! Sets a damaged log and its snapshots aside, and puts an empty log in their place.
//!
//! The new log has a new Raft ID, but already holds the cluster ID and a vote. A server with such a
//! log never bootstraps, keeps other empty servers from bootstrapping, and accepts messages only
//! from its former cluster.
//!
//! The files move one at a time within `raft/`, which may be a mount point. A part of them could
//! pass for a complete log, so startup finishes an interrupted move before it opens any:
//!
//! 1. `damaged.tmp/` is created with the new log. A full disk fails here, and changes nothing.
//! 2. It is renamed to `damaged.new/`, which commits the move.
//! 3. The old files move into it, and then the new log moves out.
//! 4. It replaces `damaged/`, so that only the latest set of files takes disk space.
//!
//! The files of a sole voter that rejoins its cluster move in the same way, to `superseded/`.

use std::{
    fs::{self, DirBuilder, File},
    io,
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
};

use crate::{
    adoption::OPERATOR, error::OpenError, identity::ClusterId, kept, log::DiskLog, types::Vote,
};

const PREPARED: &str = "damaged.tmp";
const COMMITTED: &str = "damaged.new";
const NEW_LOG: &str = "replacement.db";
/// An empty file beside the new log, if the old files are not damaged but superseded.
const SUPERSEDED_MARKER: &str = "superseded";

/// Files in `raft/` which show that a manual recovery or a migration relies on the log.
const BLOCKING_FILES: [&str; 3] = [super::FILE_NAME, "peers.info", "pledge.json"];

/// Returns the name of a file that forbids [`set_aside`]. Blocks on file I/O.
pub fn blocking_file(data_dir: &Path) -> Option<&'static str> {
    let directory = data_dir.join("raft");
    BLOCKING_FILES.into_iter().find(|name| directory.join(name).try_exists().unwrap_or(true))
}

/// Replaces the log and the snapshots of a stopped server with an empty log of `cluster_id`.
/// Returns the directory that now holds them. Blocks on file I/O.
///
/// The caller must hold the lock on `data_dir`, and know that the cluster has a quorum without this
/// server.
///
/// # Errors
/// Either no file has moved, or the next start finishes the move.
pub fn set_aside(data_dir: &Path, cluster_id: ClusterId) -> Result<PathBuf, OpenError> {
    if let Some(name) = blocking_file(data_dir) {
        return Err(OpenError::Recovery(format!(
            "the Raft files are damaged, and raft/{name} prevents their replacement; repair them, or remove that file"
        )));
    }
    let directory = data_dir.join("raft");
    commit(&directory, cluster_id, None)?;
    finish(&directory)
}

/// Makes the next start replace the files in the Raft `directory` with an empty log of
/// `cluster_id`. The server must acknowledge no more writes. Blocks on file I/O.
pub(crate) fn supersede(directory: &Path, cluster_id: ClusterId) -> Result<(), OpenError> {
    if let Some(name) = directory.parent().and_then(blocking_file) {
        return Err(OpenError::Recovery(format!(
            "raft/{name} prevents it; move that file elsewhere"
        )));
    }
    commit(directory, cluster_id, Some(SUPERSEDED_MARKER))
}

/// Finishes a [`set_aside`] that a crash or an error has interrupted in the Raft `directory`.
pub(crate) fn finish_interrupted(directory: &Path) -> Result<(), OpenError> {
    let failed = |source| OpenError::Io { action: "list", path: directory.into(), source };
    if directory.join(COMMITTED).try_exists().map_err(failed)? {
        let moved_to = finish(directory)?;
        failures::notice!(
            warn,
            moved_to = %moved_to.display(),
            "finished moving Raft files aside; this server copies the data from the leader"
        );
    }
    Ok(())
}

/// Returns `true` for the name of a snapshot or of a file of the log.
pub(crate) fn is_raft_file(name: &str) -> bool {
    name.starts_with("raft.db") || name.starts_with("snapshot-")
}

/// Lists the snapshots and the files of the log, `raft.db` first.
pub(crate) fn list_raft_files(directory: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(directory)? {
        names.extend(entry?.file_name().into_string().ok().filter(|name| is_raft_file(name)));
    }
    names.retain(|name| !kept::is_saved_state(name));
    names.sort_unstable();
    Ok(names)
}

/// Carries out steps 1 and 2.
fn commit(directory: &Path, cluster_id: ClusterId, marker: Option<&str>) -> Result<(), OpenError> {
    let failed = |error| io_error(directory, error);
    let prepared = directory.join(PREPARED);
    if prepared.exists() {
        fs::remove_dir_all(&prepared).map_err(failed)?;
    }
    DirBuilder::new().mode(0o700).create(&prepared).map_err(failed)?;
    if let Some(marker) = marker {
        File::create(prepared.join(marker)).map_err(failed)?;
    }
    // A log counts as part of a cluster only if it has a vote. Every leader's vote is higher.
    DiskLog::create_in_cluster(&prepared.join(NEW_LOG), &Vote::new(1, OPERATOR), cluster_id)?;
    fs::rename(&prepared, directory.join(COMMITTED)).and_then(|()| sync(directory)).map_err(failed)
}

/// Carries out steps 3 and 4, and returns the files' directory. May be repeated after an
/// interruption.
fn finish(directory: &Path) -> Result<PathBuf, OpenError> {
    exchange_files(directory)
        .and_then(|()| replace_earlier_files(directory))
        .map_err(|error| io_error(directory, error))
}

fn exchange_files(directory: &Path) -> io::Result<()> {
    let committed = directory.join(COMMITTED);
    let sync_both = || sync(&committed).and_then(|()| sync(directory));
    let new_log = committed.join(NEW_LOG);
    if new_log.try_exists()? {
        // `raft.db` moves first. An earlier release, which does not finish the move, then takes the
        // directory for another program's instead of starting from a part of the files.
        for name in list_raft_files(directory)? {
            fs::rename(directory.join(&name), committed.join(&name))?;
        }
        sync_both()?;
        fs::rename(new_log, directory.join("raft.db"))?;
    }
    sync_both()
}

fn replace_earlier_files(directory: &Path) -> io::Result<PathBuf> {
    let is_superseded = directory.join(COMMITTED).join(SUPERSEDED_MARKER).try_exists()?;
    let name = if is_superseded { kept::SUPERSEDED_DIRECTORY } else { kept::DAMAGED_DIRECTORY };
    let target = directory.join(name);
    if target.try_exists()? {
        failures::notice!(
            warn,
            directory = %target.display(),
            "deleting the Raft files of an earlier recovery, because only the latest are retained"
        );
        fs::remove_dir_all(&target)?;
    }
    fs::rename(directory.join(COMMITTED), &target)?;
    sync(directory).map(|()| target)
}

fn sync(directory: &Path) -> io::Result<()> {
    File::open(directory)?.sync_all()
}

fn io_error(directory: &Path, source: io::Error) -> OpenError {
    OpenError::Io { action: "set aside the damaged files in", path: directory.into(), source }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kept::DAMAGED_DIRECTORY as DIRECTORY;

    const FILES: [&str; 4] = ["raft.db", "raft.db.1", "raft.db.watermark", "snapshot-9"];

    /// Creates a data directory in which each Raft file contains `content`.
    fn damaged_data_dir(content: &str) -> tempfile::TempDir {
        let data_dir = tempfile::tempdir().unwrap();
        fs::create_dir(data_dir.path().join("raft")).unwrap();
        for name in FILES {
            fs::write(data_dir.path().join("raft").join(name), content).unwrap();
        }
        data_dir
    }

    #[track_caller]
    fn assert_holds(directory: &Path, content: &str) {
        assert_eq!(list_raft_files(directory).unwrap(), FILES);
        for name in FILES {
            assert_eq!(fs::read_to_string(directory.join(name)).unwrap(), content, "{name}");
        }
    }

    #[test]
    fn startup_finishes_a_move_that_stopped_after_any_rename() {
        let cluster_id = ClusterId::of_single(7);
        for renames in 0..=FILES.len() + 1 {
            let data_dir = damaged_data_dir("old");
            let directory = data_dir.path().join("raft");
            let committed = directory.join(COMMITTED);
            commit(&directory, cluster_id, None).unwrap();
            for name in FILES.iter().take(renames) {
                fs::rename(directory.join(name), committed.join(name)).unwrap();
            }
            if renames > FILES.len() {
                fs::rename(committed.join(NEW_LOG), directory.join("raft.db")).unwrap();
            }
            finish_interrupted(&directory).unwrap();
            assert_holds(&directory.join(DIRECTORY), "old");
            assert_eq!(list_raft_files(&directory).unwrap(), ["raft.db"]);
            let log = DiskLog::open(&directory.join("raft.db")).unwrap();
            assert_eq!(log.recover(None).unwrap().cluster_id, Some(cluster_id), "{renames}");
        }
    }

    #[test]
    fn attempt_that_was_not_committed_moves_nothing_and_can_be_repeated() {
        let data_dir = damaged_data_dir("old");
        let directory = data_dir.path().join("raft");
        fs::create_dir(directory.join(PREPARED)).unwrap();
        fs::write(directory.join(PREPARED).join(NEW_LOG), "torn").unwrap();
        finish_interrupted(&directory).unwrap();
        assert_holds(&directory, "old");
        assert_holds(&set_aside(data_dir.path(), ClusterId::of_single(7)).unwrap(), "old");
    }

    #[test]
    fn only_the_latest_files_are_retained() {
        let data_dir = damaged_data_dir("second");
        let directory = data_dir.path().join("raft");
        fs::create_dir(directory.join(DIRECTORY)).unwrap();
        fs::write(directory.join(DIRECTORY).join("snapshot-1"), "first").unwrap();
        assert_holds(&set_aside(data_dir.path(), ClusterId::of_single(7)).unwrap(), "second");
        assert_eq!(fs::read_dir(&directory).unwrap().count(), 2, "the new log and one directory");
    }

    #[test]
    fn saved_state_outlasts_any_number_of_recoveries() {
        let data_dir = damaged_data_dir("old");
        let saved = kept::free_state_path(&data_dir.path().join("raft")).unwrap();
        fs::write(&saved, "last copy").unwrap();
        for _ in 0..2 {
            set_aside(data_dir.path(), ClusterId::of_single(7)).unwrap();
        }
        assert_eq!(fs::read_to_string(saved).unwrap(), "last copy");
    }

    #[test]
    fn files_stay_during_a_manual_recovery_or_a_migration() {
        for name in ["peers.json", "peers.info", "pledge.json"] {
            let data_dir = damaged_data_dir("old");
            let directory = data_dir.path().join("raft");
            fs::write(directory.join(name), "").unwrap();
            assert!(set_aside(data_dir.path(), ClusterId::of_single(7)).is_err(), "{name}");
            assert_holds(&directory, "old");
        }
    }
}
