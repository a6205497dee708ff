//! Decodes registry files without a data directory, for fuzz targets and other tools.

use model::agent::ScopedId;

use crate::{
    registry_files,
    stored::{DecodeError, StoredCheck, StoredService, StoredState},
};

/// The kind of a registry file, as determined by its directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordKind {
    /// A service, stored in `services/`.
    Service,
    /// A check, stored in `checks/`.
    Check,
    /// The state of a TTL check, stored in `checks/state/`.
    State,
}

impl RecordKind {
    pub const ALL: [Self; 3] = [Self::Service, Self::Check, Self::State];
}

/// A re-encoded registry file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// File name, derived from the ID.
    pub file_name: String,
    /// File content. Check headers may contain secrets, so it must not be logged.
    pub content: Vec<u8>,
}

/// Decodes a registry file and re-encodes it.
///
/// # Errors
///
/// Fails if the agent would skip the file at startup. The error gives the reason.
pub fn reencode(kind: RecordKind, bytes: &[u8]) -> Result<Record, String> {
    try_reencode(kind, bytes).map_err(|error| error.to_string())
}

fn try_reencode(kind: RecordKind, bytes: &[u8]) -> Result<Record, DecodeError> {
    let (id, content) = match kind {
        RecordKind::Service => {
            let service = StoredService::decode(bytes)?;
            (ScopedId::from_service(&service.row), service.encode()?)
        }
        RecordKind::Check => {
            let check = StoredCheck::decode(bytes)?;
            (ScopedId::from_check(&check.row), check.encode()?)
        }
        RecordKind::State => {
            let state: StoredState = serde_json::from_slice(bytes)?;
            (state.id(), serde_json::to_vec(&state)?)
        }
    };
    Ok(Record { file_name: registry_files::file_name(&id), content })
}
