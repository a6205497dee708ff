//! Persistence of the node's UUID in `<data_dir>/node-id`.

use std::{fs, io::ErrorKind, path::Path};

use config::NodeId;
use server::{Bootstrap, Server};

use crate::{StartError, storage::small_file};

/// The node's ID and its origin.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ResolvedNodeId {
    pub(crate) id: String,
    origin: Origin,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Origin {
    /// Read from the file.
    Stored,
    Configured,
    Generated,
}

/// Determines the node ID and persists it. A configured ID takes precedence, then the ID stored in
/// the data directory, and finally the newly generated ID.
///
/// # Errors
/// Fails if the file is corrupt and no ID is configured. A new ID cannot be used in that case,
/// because the catalog reserves the node name for the old ID and would reject registrations.
pub(crate) fn resolve(id: &NodeId, data_dir: Option<&Path>) -> Result<ResolvedNodeId, StartError> {
    let is_configured = matches!(id, NodeId::Configured(_));
    let origin = if is_configured { Origin::Configured } else { Origin::Generated };
    let new = ResolvedNodeId { id: id.as_str().to_owned(), origin };
    let Some(directory) = data_dir else { return Ok(new) };
    let path = directory.join("node-id");
    let stored = match fs::read(&path) {
        Ok(bytes) => Some(String::from_utf8_lossy(&bytes).trim().to_ascii_lowercase()),
        Err(error) if error.kind() == ErrorKind::NotFound => None,
        Err(cause) => return Err(StartError::Data { path, cause }),
    };
    match stored {
        Some(id) if id == new.id || (!is_configured && uuid::Uuid::parse_str(&id).is_ok()) => {
            return Ok(ResolvedNodeId { id, origin: Origin::Stored });
        }
        // Accept an empty file, as created by some provisioning tools, if there is no Raft log yet.
        // Before the first start, no ID can have been lost.
        Some(text) if text.is_empty() && !directory.join("raft/raft.db").exists() => {}
        Some(_) if !is_configured => return Err(StartError::NodeId { path }),
        _ => {}
    }
    small_file::replace(&path, &new.id)?;
    Ok(new)
}

impl ResolvedNodeId {
    /// Warns if only one of `node-id` and the Raft log existed at startup. This is not an error:
    /// operators may remove either on purpose, and a crash during the first start leaves only
    /// `node-id`.
    pub(crate) fn warn_of_missing_files(&self, server: &Server, data_dir: Option<&Path>) {
        let Some(directory) = data_dir else { return };
        let next_step = match server.options().bootstrap {
            Bootstrap::Alone => "starting a new, empty cluster",
            Bootstrap::Expect(_) => {
                "this server copies the data from its cluster's leader, and bootstraps only if it finds no server with data"
            }
            Bootstrap::Join => "this server waits for its cluster's leader, and copies the data",
        };
        match (self.origin, server.has_new_log()) {
            (Origin::Stored, true) => tracing::warn!(
                file = %directory.join("raft/raft.db").display(),
                "the data directory has a node-id but no Raft log: {next_step}; if no other server has the data, put the raft directory back or restore a snapshot"
            ),
            (Origin::Generated, false) => tracing::warn!(
                file = %directory.join("node-id").display(),
                "the data directory has a Raft log but no node-id: generated a new ID; registrations cannot reach the catalog until the old ID is restored or the old node is removed with /v1/catalog/deregister"
            ),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD_ID: &str = "11111111-1111-1111-1111-111111111111";
    const NEW_ID: &str = "22222222-2222-2222-2222-222222222222";

    #[test]
    fn rejects_corrupt_file_without_overwriting_it() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("node-id");
        let resolve = |id: NodeId| resolve(&id, Some(directory.path()));
        fs::write(&path, "").unwrap();
        assert_eq!(resolve(NodeId::Generated(OLD_ID.into())).unwrap().origin, Origin::Generated);
        let stored = ResolvedNodeId { id: OLD_ID.into(), origin: Origin::Stored };
        assert_eq!(resolve(NodeId::Generated(NEW_ID.into())).unwrap(), stored);

        fs::create_dir(directory.path().join("raft")).unwrap();
        fs::write(directory.path().join("raft/raft.db"), "").unwrap();
        for damaged in [&b""[..], b"11111111-1111", b"\xff\xfe", &[0; 36]] {
            fs::write(&path, damaged).unwrap();
            let error = resolve(NodeId::Generated(NEW_ID.into())).unwrap_err().to_string();
            assert!(error.starts_with(&format!("{path:?} does not contain a UUID; ")), "{error}");
            assert_eq!(fs::read(&path).unwrap(), damaged);
        }
        assert_eq!(resolve(NodeId::Configured(NEW_ID.into())).unwrap().id, NEW_ID);
        assert_eq!(fs::read_to_string(&path).unwrap(), NEW_ID);
    }
}
