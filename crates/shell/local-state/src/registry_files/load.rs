//! Loads the persisted registry. Unreadable files are reported, skipped and left in place.

use std::{
    collections::BTreeMap,
    fmt, fs,
    path::{Path, PathBuf},
};

use durable_file::mirror;
use model::{agent::ScopedId, tenancy::DEFAULT};

use super::{
    Change, NAMESPACES_DIR, RegistryFiles, StoreError, TEMP_EXTENSION, file_name, remove_if_exists,
    store_error,
};
use crate::stored::{DecodeError, StoredCheck, StoredService, StoredState};

/// The services, checks and TTL states loaded from the data directory.
#[derive(Debug, Default)]
pub(crate) struct LoadedRegistry {
    pub(crate) services: Vec<StoredService>,
    pub(crate) checks: Vec<StoredCheck>,
    /// TTL states that have not expired.
    pub(crate) states: BTreeMap<ScopedId, StoredState>,
    /// Files that were skipped.
    pub(crate) damaged: Vec<DamagedFile>,
}

/// A file that could not be decoded, and the decode error.
#[derive(Debug)]
pub(crate) struct DamagedFile {
    pub(crate) path: PathBuf,
    pub(crate) damage: DecodeError,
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
    pub(crate) fn load(&self, now: i64) -> Result<LoadedRegistry, StoreError> {
        let mut damaged = Vec::new();
        let services = read_all(&self.services, StoredService::decode, &mut damaged)?;
        let services =
            normalize_names(&self.services, services, |it| ScopedId::from_service(&it.row))?;
        let checks = read_all(&self.checks, StoredCheck::decode, &mut damaged)?;
        let checks = normalize_names(&self.checks, checks, |it| ScopedId::from_check(&it.row))?;
        services.keys().for_each(|id| mirror::adopt(&self.services.join(file_name(id))));
        checks.keys().for_each(|id| mirror::adopt(&self.checks.join(file_name(id))));
        // Rewrite the checks that name the default tenancy. Releases before 0.4.0 wrote those
        // fields, and Consul rejects them.
        let outdated = checks.values().filter(|check| {
            check
                .definition
                .as_ref()
                .is_some_and(|it| [&*it.partition, &*it.namespace].contains(&DEFAULT))
        });
        let rewrites: Vec<_> = outdated.map(|it| Change::PutCheck(Box::new(it.clone()))).collect();
        if let Err(error) = self.commit(&rewrites) {
            tracing::warn!(%error, "failed to convert checks for Consul; the next start tries again");
        }
        let decode = |bytes: &[u8]| Ok(serde_json::from_slice::<StoredState>(bytes)?);
        let states = read_all(&self.states, decode, &mut damaged)?;
        let mut states = normalize_names(&self.states, states, StoredState::id)?;
        for (id, _) in states.extract_if(.., |_, state| state.expires <= now) {
            remove_if_exists(&self.states.join(file_name(&id)))?;
        }
        let (services, checks) = (services.into_values().collect(), checks.into_values().collect());
        Ok(LoadedRegistry { services, checks, states, damaged })
    }
}

/// Gives each file the name of its ID. Of several files with one ID, only the newest remains.
fn normalize_names<T>(
    directory: &Path,
    mut files: Vec<(PathBuf, T)>,
    id: impl Fn(&T) -> ScopedId,
) -> Result<BTreeMap<ScopedId, T>, StoreError> {
    files.sort_by_cached_key(|(path, _)| fs::metadata(path).and_then(|file| file.modified()).ok());
    let mut newest = BTreeMap::new();
    for (path, value) in files {
        if let Some((older, _)) = newest.insert(id(&value), (path, value)) {
            remove_if_exists(&older)?;
        }
    }
    for (id, (path, _)) in &newest {
        let canonical = directory.join(file_name(id));
        if *path != canonical {
            fs::rename(path, canonical).map_err(|reason| store_error("rename", path, reason))?;
        }
    }
    Ok(newest.into_iter().map(|(id, (_, value))| (id, value)).collect())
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
