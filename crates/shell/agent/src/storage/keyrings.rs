//! Gossip keyrings for the LAN and WAN pools, persisted in Consul's file layout with owner-only
//! permissions.

use std::{
    fs::DirBuilder,
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
    sync::Arc,
};

use config::GossipKeys;
use model::{GossipKey, Keyring, keyring::KeyError};
use parking_lot::Mutex;

use crate::{StartError, storage::small_file};

/// A gossip pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pool {
    /// The WAN pool, which contains the servers of all datacenters.
    Wan,
    /// The LAN pool, which contains the agents of this datacenter.
    Lan,
}

/// A keyring operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyChange {
    /// Adds the key to the keyring.
    Install,
    /// Makes the key the primary key.
    Use,
    Remove,
}

/// Failure of a keyring operation in one pool.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PoolError {
    /// The key is malformed, so the operation was not attempted.
    #[error("{0}")]
    MalformedKey(KeyError),
    /// The pool rejected the operation.
    #[error("{0}")]
    Rejected(String),
}

/// The keys of both pools. Clones share them.
#[derive(Clone, Debug)]
pub struct Keyrings {
    pools: Arc<[PoolKeyring; 2]>,
}

#[derive(Debug)]
struct PoolKeyring {
    pool: Pool,
    /// Path of the keyring file; `None` if the keyring is not persisted.
    file: Option<PathBuf>,
    keyring: Mutex<Keyring>,
}

impl Keyrings {
    /// Loads the keyring files, falling back to the configured key.
    pub(crate) fn open(
        configured: &GossipKeys,
        data_dir: Option<&Path>,
    ) -> Result<Self, StartError> {
        let directory =
            data_dir.filter(|_| !configured.in_memory).map(|directory| directory.join("serf"));
        let entry = |pool, name| PoolKeyring::open(pool, directory.as_deref(), name, configured);
        let pools = [entry(Pool::Wan, "remote.keyring")?, entry(Pool::Lan, "local.keyring")?];
        Ok(Self { pools: Arc::new(pools) })
    }

    /// Returns the keys of each pool.
    pub fn list(&self) -> [(Pool, Result<Vec<GossipKey>, PoolError>); 2] {
        self.pools.each_ref().map(|entry| {
            let keys = entry.keyring.lock().keys().to_vec();
            let empty = "Keyring is empty (encryption not enabled)".to_owned();
            let found = if keys.is_empty() { Err(PoolError::Rejected(empty)) } else { Ok(keys) };
            (entry.pool, found)
        })
    }

    /// Applies a change to each pool. A pool that rejects it is left unchanged.
    pub fn apply_change(&self, change: KeyChange, key: &str) -> [(Pool, Result<(), PoolError>); 2] {
        self.pools.each_ref().map(|entry| (entry.pool, entry.apply_change(change, key)))
    }

    /// Returns `true` if gossip encryption is enabled.
    pub fn is_enabled(&self) -> bool {
        self.list().iter().any(|(_, keys)| keys.is_ok())
    }
}

impl PoolKeyring {
    fn open(
        pool: Pool,
        directory: Option<&Path>,
        name: &str,
        configured: &GossipKeys,
    ) -> Result<Self, StartError> {
        let file = directory.map(|directory| directory.join(name));
        let text = file.as_deref().map_or(Ok(String::new()), small_file::read)?;
        let first = configured.initial_key.clone();
        let keyring = if text.is_empty() {
            if let Some(file) = file.as_deref().filter(|file| file.exists()) {
                tracing::warn!(file = %file.display(), "the keyring file is empty; using only the key from the encrypt setting");
            }
            let keyring = Keyring::new(first);
            if let (Some(directory), Some(file)) = (directory, &file)
                && !keyring.keys().is_empty()
            {
                let created = DirBuilder::new().recursive(true).mode(0o700).create(directory);
                let failed = |cause| StartError::Data { path: directory.to_owned(), cause };
                created.map_err(failed)?;
                write_keyring(file, &keyring)?;
            }
            keyring
        } else {
            let path = file.clone().unwrap_or_default();
            let keyring =
                parse_keyring(&text).map_err(|cause| StartError::Keyring { path, cause })?;
            if first.is_some_and(|first| !keyring.keys().contains(&first)) {
                tracing::warn!(
                    ?pool,
                    "keyring doesn't include key provided with -encrypt, using keyring"
                );
            }
            keyring
        };
        Ok(Self { pool, file, keyring: Mutex::new(keyring) })
    }

    fn apply_change(&self, change: KeyChange, key: &str) -> Result<(), PoolError> {
        let key = GossipKey::parse(key).map_err(|error| match error {
            KeyError::InvalidBase64(_) => PoolError::MalformedKey(error),
            _ => PoolError::Rejected(error.to_string()),
        })?;
        let mut keyring = self.keyring.lock();
        if keyring.keys().is_empty() {
            let off = "No keyring to modify (encryption not enabled)";
            return Err(PoolError::Rejected(off.to_owned()));
        }
        let mut next = keyring.clone();
        let changed = match change {
            KeyChange::Install => {
                next.install(key);
                Ok(())
            }
            KeyChange::Use => next.set_primary(&key),
            KeyChange::Remove => next.remove(&key),
        };
        changed.map_err(|error| PoolError::Rejected(error.to_string()))?;
        if let Some(file) = &self.file {
            write_keyring(file, &next).map_err(|error| {
                PoolError::Rejected(format!("Failed to write keyring file: {error}"))
            })?;
        }
        *keyring = next;
        Ok(())
    }
}

/// Parses a keyring file: a JSON array of strings, primary key first.
fn parse_keyring(text: &str) -> Result<Keyring, String> {
    // Discard the serde error, because its message could contain a key.
    let keys: Vec<String> = serde_json::from_str(text).map_err(|_| "not a JSON array of keys")?;
    let keys: Result<Vec<GossipKey>, KeyError> =
        keys.iter().map(|key| GossipKey::parse(key)).collect();
    let keyring = Keyring::new(keys.map_err(|error| error.to_string())?);
    if keyring.keys().is_empty() {
        Err("the file contains no keys".to_owned())
    } else {
        Ok(keyring)
    }
}

fn write_keyring(file: &Path, keyring: &Keyring) -> Result<(), StartError> {
    let keys: Vec<String> = keyring.keys().iter().map(GossipKey::expose).collect();
    small_file::replace_secret(file, &serde_json::Value::from(keys).to_string())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    const OLD_KEY: &str = "d8wu8CSUrqgtjVsvcBPmhQ==";
    const NEW_KEY: &str = "qxycTi/SsePj/TZzCBmNXw==";

    fn configured(key: &str) -> GossipKeys {
        GossipKeys { initial_key: GossipKey::parse(key).ok(), in_memory: false }
    }

    fn keys(keyrings: &Keyrings) -> Vec<Vec<String>> {
        let pools = keyrings.list().into_iter();
        pools.map(|(_, keys)| keys.unwrap().iter().map(GossipKey::expose).collect()).collect()
    }

    #[test]
    fn persists_keys_in_owner_only_files() {
        let folder = tempfile::tempdir().unwrap();
        let open = |key| Keyrings::open(&configured(key), Some(folder.path())).unwrap();
        let keyrings = open(OLD_KEY);
        for change in [KeyChange::Install, KeyChange::Use] {
            assert!(keyrings.apply_change(change, NEW_KEY).iter().all(|(_, done)| done.is_ok()));
        }
        let both = vec![NEW_KEY.to_owned(), OLD_KEY.to_owned()];
        assert_eq!(
            keys(&open(OLD_KEY)),
            [both.clone(), both],
            "the keyring files must override the configured key"
        );
        for name in ["local.keyring", "remote.keyring"] {
            let path = folder.path().join("serf").join(name);
            let mode = std::fs::metadata(&path).unwrap().permissions().mode();
            assert_eq!(mode & 0o777, 0o600, "{name}");
            std::fs::write(&path, "[\"nonsense\"]").unwrap();
            let error = Keyrings::open(&configured(OLD_KEY), Some(folder.path())).unwrap_err();
            assert!(!error.to_string().contains("nonsense"), "{error}");
        }
    }

    #[test]
    fn rejects_changes_when_encryption_is_disabled() {
        let none = GossipKeys { initial_key: None, in_memory: true };
        let keyrings = Keyrings::open(&none, None).unwrap();
        assert!(!keyrings.is_enabled());
        let error = keyrings.apply_change(KeyChange::Install, NEW_KEY)[0].1.clone().unwrap_err();
        assert_eq!(error.to_string(), "No keyring to modify (encryption not enabled)");
        let unreadable = PoolError::MalformedKey(KeyError::InvalidBase64(4));
        assert_eq!(keyrings.apply_change(KeyChange::Use, "short")[1].1, Err(unreadable));
    }
}
