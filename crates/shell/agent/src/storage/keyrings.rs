//! The gossip keyring files, in Consul's layout and with owner-only permissions.

use std::{
    fs::DirBuilder,
    io,
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
};

use config::GossipKeys;
use model::{GossipKey, Keyring, keyring::KeyError};
use serf::KeyringStore;

use crate::{StartError, storage::small_file};

const LAN_FILE: &str = "local.keyring";
/// A copy, as both pools use the same keys. It is read only if the original is damaged.
const WAN_FILE: &str = "remote.keyring";

#[derive(Debug)]
pub(crate) struct KeyringFiles {
    directory: PathBuf,
}

impl KeyringFiles {
    /// Loads the keyring, falling back to the configured key. The files are `None` if the keyring
    /// is not persisted.
    pub(crate) fn open(
        configured: &GossipKeys,
        data_dir: Option<&Path>,
    ) -> Result<(Keyring, Option<Self>), StartError> {
        let initial = Keyring::new(configured.initial_key.clone());
        let Some(data_dir) = data_dir.filter(|_| !configured.in_memory) else {
            return Ok((initial, None));
        };
        let files = Self { directory: data_dir.join("serf") };
        let path = files.directory.join(LAN_FILE);
        let mut text = read_text(&path)?;
        // A missing file is no damage: operators delete it to return to `encrypt`.
        if path.exists()
            && let Err(cause) = parse_keyring(&text)
            && let Ok(copy) = read_text(&files.directory.join(WAN_FILE))
            && parse_keyring(&copy).is_ok()
        {
            small_file::replace_secret(&path, &copy)?;
            failures::notice!(warn, file = %path.display(), cause, "restored the damaged keyring from {WAN_FILE}; check the disk");
            text = copy;
        }
        if text.is_empty() {
            if path.exists() {
                tracing::warn!(file = %path.display(), "the keyring file is empty; using only the key from the encrypt setting");
            }
            if !initial.keys().is_empty() {
                files.write(&initial)?;
            }
            return Ok((initial, Some(files)));
        }
        let keyring = parse_keyring(&text).map_err(|cause| StartError::Keyring { path, cause })?;
        if initial.keys().iter().any(|key| !keyring.keys().contains(key)) {
            tracing::warn!("keyring doesn't include key provided with -encrypt, using keyring");
        }
        Ok((keyring, Some(files)))
    }

    fn write(&self, keyring: &Keyring) -> Result<(), StartError> {
        let created = DirBuilder::new().recursive(true).mode(0o700).create(&self.directory);
        created.map_err(|cause| StartError::Data { path: self.directory.clone(), cause })?;
        let keys: Vec<String> = keyring.keys().iter().map(GossipKey::expose).collect();
        let text = serde_json::Value::from(keys).to_string();
        // The file that is read comes last, so that a failure leaves the old keyring in effect.
        small_file::replace_secret(&self.directory.join(WAN_FILE), &text)?;
        small_file::replace_secret(&self.directory.join(LAN_FILE), &text)
    }
}

impl KeyringStore for KeyringFiles {
    fn save(&self, keyring: &Keyring) -> io::Result<()> {
        self.write(keyring).map_err(|error| io::Error::other(error.to_string()))
    }
}

/// Reads a file that may be missing, or too damaged to be UTF-8.
fn read_text(path: &Path) -> Result<String, StartError> {
    match std::fs::read(path) {
        Ok(bytes) => Ok(String::from_utf8_lossy(&bytes).into_owned()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(String::new()),
        Err(cause) => Err(StartError::Data { path: path.to_owned(), cause }),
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

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn damaged_file_is_restored_from_its_copy_but_a_deleted_one_is_not() {
        let folder = tempfile::tempdir().unwrap();
        let configured = GossipKeys { initial_key: None, in_memory: false };
        let open = || KeyringFiles::open(&configured, Some(folder.path())).unwrap();
        let keyring = Keyring::new([GossipKey::parse("qxycTi/SsePj/TZzCBmNXw==").unwrap()]);
        open().1.unwrap().save(&keyring).unwrap();
        let path = folder.path().join("serf").join(LAN_FILE);
        let intact = std::fs::read(&path).unwrap();
        for damaged in [&b""[..], b"[\"qxy", b"\xff\xfe"] {
            std::fs::write(&path, damaged).unwrap();
            assert_eq!(open().0, keyring);
            assert_eq!(std::fs::read(&path).unwrap(), intact);
        }
        std::fs::remove_file(&path).unwrap();
        assert!(open().0.keys().is_empty());
    }

    #[test]
    fn persists_keys_in_owner_only_files() {
        let [old, new] = ["d8wu8CSUrqgtjVsvcBPmhQ==", "qxycTi/SsePj/TZzCBmNXw=="]
            .map(|key| GossipKey::parse(key).unwrap());
        let folder = tempfile::tempdir().unwrap();
        let configured = GossipKeys { initial_key: Some(old.clone()), in_memory: false };
        let open = || KeyringFiles::open(&configured, Some(folder.path()));
        let rotated = Keyring::new([new, old]);
        open().unwrap().1.unwrap().save(&rotated).unwrap();
        assert_eq!(open().unwrap().0, rotated, "the file must override the configured key");
        for name in [LAN_FILE, WAN_FILE] {
            let path = folder.path().join("serf").join(name);
            let mode = std::fs::metadata(&path).unwrap().permissions().mode();
            assert_eq!(mode & 0o777, 0o600, "{name}");
            std::fs::write(&path, "[\"nonsense\"]").unwrap();
        }
        let error = open().unwrap_err();
        assert!(!error.to_string().contains("nonsense"), "{error}");
    }
}
