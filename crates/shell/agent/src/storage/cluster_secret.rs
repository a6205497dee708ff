//! The file with the secret that admits this server to its cluster. It lies beside the Raft log, so
//! that the two are copied and deleted together.

use std::{
    io::ErrorKind,
    path::{Path, PathBuf},
};

use model::Secret;
use parking_lot::Mutex;
use server::{ClusterSecret, SecretStore};

use super::small_file;
use crate::StartError;

const ENFORCED: &str = "enforced";
const PROPOSED: &str = "proposed";

/// The file's path, which is locked during a write because a write can outlast the call that
/// started it.
pub(crate) struct SecretFile(Mutex<PathBuf>);

impl SecretFile {
    pub(crate) fn new(data_dir: &Path) -> Self {
        Self(Mutex::new(data_dir.join("raft").join("cluster-secret")))
    }

    /// Renames a damaged file, so that the other servers send the secret again.
    pub(crate) fn set_aside_if_damaged(&self) -> Result<(), StartError> {
        let path = self.0.lock();
        if std::fs::read(&*path).is_ok_and(|bytes| parse(&bytes).is_none()) {
            let moved_to = path.with_extension("damaged");
            let renamed = std::fs::rename(&*path, &moved_to);
            renamed.map_err(|cause| StartError::Data { path: path.clone(), cause })?;
            failures::notice!(
                warn,
                moved_to = %moved_to.display(),
                "the cluster secret was damaged, so this server's certificate admits it again; check the disk"
            );
        }
        Ok(())
    }
}

fn parse(bytes: &[u8]) -> Option<ClusterSecret> {
    let line = str::from_utf8(bytes).ok()?.strip_suffix('\n')?;
    let (stage, value) = line.trim().split_once(' ')?;
    let is_valid =
        matches!(stage, ENFORCED | PROPOSED) && value.bytes().all(|it| it.is_ascii_hexdigit());
    let value = Secret::new(value.to_owned());
    is_valid.then_some(ClusterSecret { value, is_enforced: stage == ENFORCED })
}

impl SecretStore for SecretFile {
    fn load(&self) -> Result<Option<ClusterSecret>, String> {
        let path = self.0.lock();
        match std::fs::read(&*path) {
            Ok(bytes) => parse(&bytes).map(Some).ok_or_else(|| {
                format!(
                    "{} is damaged; copy it from another server, or on a cluster's only server \
                     move it elsewhere; neither loses data",
                    path.display()
                )
            }),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(cause) => Err(StartError::Data { path: path.clone(), cause }.to_string()),
        }
    }

    fn save(&self, secret: Option<&ClusterSecret>) -> Result<(), String> {
        let path = self.0.lock();
        let Some(ClusterSecret { value, is_enforced }) = secret else {
            let failed = |error| format!("failed to delete {}: {error}", path.display());
            return durable_file::mirror::remove(&path).map_err(failed);
        };
        let stage = if *is_enforced { ENFORCED } else { PROPOSED };
        let text = format!("{stage} {}\n", value.expose());
        small_file::replace_secret(&path, &text).map_err(|error| error.to_string())
    }
}

#[test]
fn only_a_damaged_secret_is_rejected_or_set_aside() {
    let directory = tempfile::tempdir().unwrap();
    let raft = directory.path().join("raft");
    std::fs::create_dir(&raft).unwrap();
    let file = SecretFile::new(directory.path());
    for damaged in [&b""[..], b"enforced 12", b"enforced 1\xff\n", b"enforced 1z\n", b"e 12\n"] {
        std::fs::write(raft.join("cluster-secret"), damaged).unwrap();
        assert!(file.load().unwrap_err().contains("copy it from another server"));
        file.set_aside_if_damaged().unwrap();
        assert!(file.load().unwrap().is_none());
        assert_eq!(std::fs::read(raft.join("cluster-secret.damaged")).unwrap(), damaged);
    }
    let secret = ClusterSecret { value: Secret::new("12ab".repeat(16)), is_enforced: true };
    file.save(Some(&secret)).unwrap();
    file.set_aside_if_damaged().unwrap();
    assert_eq!(file.load().unwrap().unwrap().value, secret.value);
}
