//! Persistence of the local registry: one file per service, check and TTL state.
//!
//! Each file is written to a temporary path, synced and renamed, and then the directory is synced,
//! so a crash leaves the old or the new version. Services are written after their checks and
//! removed before them. A crash can therefore leave a check without its service (dropped on load),
//! but never a service without its checks (which would count as healthy).
//!
//! The synced files are in the data directory's [`mirror`], which rewrites lost ones.

mod file_name;
mod load;

use std::{
    collections::BTreeSet,
    fs::{self, DirBuilder, File, OpenOptions},
    io::{self, Write},
    os::unix::fs::{DirBuilderExt, OpenOptionsExt},
    path::{Path, PathBuf},
};

use durable_file::{Mode, mirror};
use model::agent::ScopedId;

use self::file_name::NAMESPACES_DIR;
pub(crate) use self::file_name::file_name;
pub(crate) use self::load::LoadedRegistry;
use crate::stored::{StoredCheck, StoredService, StoredState};

/// Directory permissions: accessible only to the agent's user.
const DIR_MODE: u32 = 0o700;
const FILE_MODE: u32 = 0o600;
const TEMP_EXTENSION: &str = "tmp";

/// An error reading or writing the data directory.
#[derive(Debug, thiserror::Error)]
#[error(
    "cannot {action} {path}: {reason}; check the disk's free space and the permissions of data_dir",
    path = path.display()
)]
pub struct StoreError {
    action: &'static str,
    path: PathBuf,
    reason: io::Error,
}

/// A single change to the registry files.
#[derive(Clone, Debug)]
pub(crate) enum Change {
    PutService(Box<StoredService>),
    PutCheck(Box<StoredCheck>),
    RemoveService(ScopedId),
    RemoveCheck(ScopedId),
    /// Removes the check's file but keeps its TTL state, because a configuration file now defines
    /// the check.
    RemoveCheckKeepState(ScopedId),
}

/// On-disk storage for the registry's services, checks and TTL states.
#[derive(Debug)]
pub(crate) struct RegistryFiles {
    services: PathBuf,
    checks: PathBuf,
    states: PathBuf,
}

/// The writes and removals of a change, in crash-safe order.
#[derive(Default)]
struct FileOps {
    puts: Vec<(PathBuf, Vec<u8>)>,
    removals: Vec<PathBuf>,
}

impl RegistryFiles {
    /// Creates the directories under `data_dir` if they are missing.
    pub(crate) fn open(data_dir: &Path) -> Result<Self, StoreError> {
        let checks = data_dir.join("checks");
        let store =
            Self { services: data_dir.join("services"), states: checks.join("state"), checks };
        for directory in [&store.services, &store.checks, &store.states] {
            let nested = directory.join(NAMESPACES_DIR);
            if !nested.is_dir() {
                let created = DirBuilder::new().recursive(true).mode(DIR_MODE).create(&nested);
                created.map_err(|reason| store_error("create", directory, reason))?;
                sync_directory(directory)?;
            }
            mirror::require_directory(&nested);
        }
        Ok(store)
    }

    /// Applies `changes` durably. Either all changes are applied or none, unless the disk fails
    /// partway through the renames and removals.
    pub(crate) fn commit(&self, changes: &[Change]) -> Result<(), StoreError> {
        let file_ops = self.plan_file_ops(changes)?;
        let mut directories = BTreeSet::new();
        if let Err(error) =
            file_ops.puts.iter().try_for_each(|(path, bytes)| write_temp(path, bytes))
        {
            for (path, _) in &file_ops.puts {
                // A cleanup error is harmless: leftover temporary files are removed at the next
                // startup.
                let _ = fs::remove_file(temp_path(path));
            }
            return Err(error);
        }
        for (path, bytes) in &file_ops.puts {
            rename_temp(path, bytes)?;
            directories.extend(path.parent());
        }
        for path in &file_ops.removals {
            if remove_if_exists(path)? {
                directories.extend(path.parent());
            }
        }
        directories.into_iter().try_for_each(sync_directory)
    }

    fn plan_file_ops(&self, changes: &[Change]) -> Result<FileOps, StoreError> {
        let mut services = FileOps::default();
        let mut checks = FileOps::default();
        for change in changes {
            match change {
                Change::PutService(service) => {
                    let path = self.services.join(file_name(&ScopedId::from_service(&service.row)));
                    services.puts.push((path.clone(), map_encode_error(&path, service.encode())?));
                }
                Change::PutCheck(check) => {
                    let path = self.checks.join(file_name(&ScopedId::from_check(&check.row)));
                    checks.puts.push((path.clone(), map_encode_error(&path, check.encode())?));
                }
                Change::RemoveService(id) => {
                    services.removals.push(self.services.join(file_name(id)));
                }
                Change::RemoveCheck(id) => {
                    checks.removals.push(self.checks.join(file_name(id)));
                    checks.removals.push(self.states.join(file_name(id)));
                }
                Change::RemoveCheckKeepState(id) => {
                    checks.removals.push(self.checks.join(file_name(id)))
                }
            }
        }
        checks.puts.append(&mut services.puts);
        services.removals.append(&mut checks.removals);
        Ok(FileOps { puts: checks.puts, removals: services.removals })
    }

    /// Persists a TTL check's state. Updates are frequent, so there is no fsync: the state survives
    /// a process kill, but a power failure may revert or lose it.
    pub(crate) fn put_state(&self, state: &StoredState) -> Result<(), StoreError> {
        let path = self.states.join(file_name(&state.id()));
        let bytes = map_encode_error(&path, serde_json::to_vec(state))?;
        replace_unsynced(&path, &bytes)
    }
}

/// Replaces one file atomically. A power failure may revert or truncate it.
pub(crate) fn replace_unsynced(path: &Path, bytes: &[u8]) -> Result<(), StoreError> {
    write_file(&temp_path(path), bytes, false)?;
    fs::rename(temp_path(path), path).map_err(|reason| store_error("replace", path, reason))
}

/// Replaces one file atomically and durably.
pub(crate) fn replace_file(path: &Path, bytes: &[u8]) -> Result<(), StoreError> {
    write_temp(path, bytes)?;
    rename_temp(path, bytes)?;
    path.parent().map_or(Ok(()), sync_directory)
}

/// Replaces a file with its temporary file, which holds `bytes`.
fn rename_temp(path: &Path, bytes: &[u8]) -> Result<(), StoreError> {
    mirror::change(path, Some((bytes, Mode::Private)), || fs::rename(temp_path(path), path))
        .map_err(|reason| store_error("replace", path, reason))
}

fn map_encode_error(
    path: &Path,
    bytes: serde_json::Result<Vec<u8>>,
) -> Result<Vec<u8>, StoreError> {
    bytes.map_err(|reason| store_error("encode", path, reason.into()))
}

fn store_error(action: &'static str, path: &Path, reason: io::Error) -> StoreError {
    StoreError { action, path: path.to_owned(), reason }
}

fn temp_path(path: &Path) -> PathBuf {
    path.with_added_extension(TEMP_EXTENSION)
}

fn write_temp(path: &Path, bytes: &[u8]) -> Result<(), StoreError> {
    write_file(&temp_path(path), bytes, true)
}

fn write_file(path: &Path, bytes: &[u8], sync: bool) -> Result<(), StoreError> {
    let try_write = || {
        let mut options = OpenOptions::new();
        let mut file =
            options.write(true).create(true).truncate(true).mode(FILE_MODE).open(path)?;
        file.write_all(bytes)?;
        if sync { file.sync_all() } else { Ok(()) }
    };
    try_write().map_err(|reason| store_error("write", path, reason))
}

/// Removes a file. Returns `false` if it did not exist.
fn remove_if_exists(path: &Path) -> Result<bool, StoreError> {
    mirror::change(path, None, || match fs::remove_file(path) {
        Ok(()) => Ok(true),
        Err(reason) if reason.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(reason) => Err(store_error("remove", path, reason)),
    })
}

fn sync_directory(path: &Path) -> Result<(), StoreError> {
    let synced = File::open(path).and_then(|directory| directory.sync_all());
    synced.map_err(|reason| store_error("sync", path, reason))
}

#[cfg(test)]
mod tests;
