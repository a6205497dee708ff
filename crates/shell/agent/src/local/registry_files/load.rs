//! Loads the persisted registry. Unreadable files are reported, skipped and left in place.

use std::{
    collections::BTreeMap,
    fmt, fs,
    path::{Path, PathBuf},
};

use model::agent::ScopedId;

use super::{
    NAMESPACES_DIR, RegistryFiles, StoreError, TEMP_EXTENSION, file_name, map_encode_error,
    remove_if_exists, replace_file, store_error,
};
use crate::local::stored::{DecodeError, StoredCheck, StoredService, StoredState};

/// The services, checks and TTL states loaded from the data directory.
#[derive(Debug, Default)]
pub(in crate::local) struct LoadedRegistry {
    pub(in crate::local) services: Vec<StoredService>,
    pub(in crate::local) checks: Vec<StoredCheck>,
    /// TTL states that have not expired.
    pub(in crate::local) states: BTreeMap<ScopedId, StoredState>,
    /// Files that were skipped.
    pub(in crate::local) damaged: Vec<DamagedFile>,
}

/// A file that could not be decoded, and the decode error.
#[derive(Debug)]
pub(in crate::local) struct DamagedFile {
    pub(in crate::local) path: PathBuf,
    pub(in crate::local) damage: DecodeError,
}

impl fmt::Display for DamagedFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "skipping {}: {}", self.path.display(), self.damage)
    }
}

impl RegistryFiles {
    /// Reads all files; `now` is the Unix time in seconds. Removes expired TTL states and leftover
    /// temporary files. Renames files whose name does not match their ID, such as those written by
    /// releases before 0.4.0.
    ///
    /// # Errors
    /// Fails if a directory cannot be listed or cleaned up.
    pub(in crate::local) fn load(&self, now: i64) -> Result<LoadedRegistry, StoreError> {
        let mut loaded = LoadedRegistry::default();
        let mut damaged = Vec::new();
        for (path, service) in read_all(&self.services, StoredService::decode, &mut damaged)? {
            if self.normalize_name(
                &path,
                &self.services.join(file_name(&ScopedId::from_service(&service.row))),
            )? {
                loaded.services.push(service);
            }
        }
        for (path, check) in read_all(&self.checks, StoredCheck::decode, &mut damaged)? {
            let canonical = self.checks.join(file_name(&ScopedId::from_check(&check.row)));
            if path != canonical {
                // Those releases also wrote fields that Consul rejects.
                replace_file(&path, &map_encode_error(&path, check.encode())?)?;
            }
            if self.normalize_name(&path, &canonical)? {
                loaded.checks.push(check);
            }
        }
        let decode = |bytes: &[u8]| Ok(serde_json::from_slice::<StoredState>(bytes)?);
        for (path, state) in read_all(&self.states, decode, &mut damaged)? {
            if state.expires <= now {
                remove_if_exists(&path)?;
            } else if self.normalize_name(&path, &self.states.join(file_name(&state.id())))? {
                loaded.states.insert(state.id(), state);
            }
        }
        loaded.damaged = damaged;
        Ok(loaded)
    }

    /// Renames the file at `path` to `canonical` and returns `true`. If `canonical` already exists,
    /// that file is newer, so this removes `path` instead and returns `false`.
    fn normalize_name(&self, path: &Path, canonical: &Path) -> Result<bool, StoreError> {
        if path == canonical {
            return Ok(true);
        }
        if canonical.exists() {
            remove_if_exists(path)?;
            return Ok(false);
        }
        fs::rename(path, canonical).map_err(|reason| store_error("rename", path, reason))?;
        Ok(true)
    }
}

fn read_all<T>(
    directory: &Path,
    decode: impl Fn(&[u8]) -> Result<T, DecodeError>,
    damaged: &mut Vec<DamagedFile>,
) -> Result<Vec<(PathBuf, T)>, StoreError> {
    let list_error = |reason| store_error("list", directory, reason);
    let mut paths = Vec::new();
    let nested = fs::read_dir(directory.join(NAMESPACES_DIR)).map_err(list_error)?;
    for entry in fs::read_dir(directory).map_err(list_error)?.chain(nested) {
        let entry = entry.map_err(list_error)?;
        if entry.file_type().is_ok_and(|kind| kind.is_file()) {
            paths.push(entry.path());
        }
    }
    // Sort for a deterministic order, which directory listings do not guarantee.
    paths.sort();
    let mut read = Vec::new();
    for path in paths {
        if path.extension().is_some_and(|extension| extension == TEMP_EXTENSION) {
            remove_if_exists(&path)?;
            continue;
        }
        match fs::read(&path).map_err(DecodeError::from).and_then(|bytes| decode(&bytes)) {
            Ok(value) => read.push((path, value)),
            Err(damage) => damaged.push(DamagedFile { path, damage }),
        }
    }
    Ok(read)
}
