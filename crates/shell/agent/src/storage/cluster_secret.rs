//! The file with the secret that admits this server to its cluster. It lies beside the Raft log, so
//! that the two are copied and deleted together.

use std::path::{Path, PathBuf};

use model::Secret;
use parking_lot::Mutex;
use server::{ClusterSecret, SecretStore};

use super::small_file;

const ENFORCED: &str = "enforced";
const PROPOSED: &str = "proposed";

/// The file's path, which is locked during a write because a write can outlast the call that
/// started it.
pub(crate) struct SecretFile(Mutex<PathBuf>);

impl SecretFile {
    pub(crate) fn new(data_dir: &Path) -> Self {
        Self(Mutex::new(data_dir.join("raft").join("cluster-secret")))
    }
}

impl SecretStore for SecretFile {
    fn load(&self) -> Result<Option<ClusterSecret>, String> {
        let path = self.0.lock();
        let text = small_file::read(&path).map_err(|error| error.to_string())?;
        match text.trim().split_once(' ') {
            Some((stage @ (ENFORCED | PROPOSED), value)) if text.ends_with('\n') => {
                let value = Secret::new(value.to_owned());
                Ok(Some(ClusterSecret { value, is_enforced: stage == ENFORCED }))
            }
            _ if !path.exists() => Ok(None),
            _ => Err(format!(
                "{} is damaged; copy it from another server, or delete it to be admitted again",
                path.display()
            )),
        }
    }

    fn save(&self, secret: Option<&ClusterSecret>) -> Result<(), String> {
        let path = self.0.lock();
        let Some(ClusterSecret { value, is_enforced }) = secret else {
            let failed = |error| format!("failed to delete {}: {error}", path.display());
            return std::fs::remove_file(&*path).map_err(failed);
        };
        let stage = if *is_enforced { ENFORCED } else { PROPOSED };
        let text = format!("{stage} {}\n", value.expose());
        small_file::replace_secret(&path, &text).map_err(|error| error.to_string())
    }
}
