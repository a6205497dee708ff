//! The earlier versions of a config entry, and the choice of one for a rollback.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{
    ConfigEntry, EntryKind, InlineCertificate,
    difference::{Difference, differences},
};
use crate::{Indexed, Timestamp, change::Action};

/// Maximum number of earlier versions of one entry. Deletions do not count.
pub const MAX_VERSIONS: usize = 5;

/// Explanation for a history that is empty because of the cluster's apply version.
pub const NOT_RECORDING: &str = "earlier versions are not saved until all servers run Proconsul \
    0.7.0 or later, without raft_max_apply_version";

/// Returns `false` for inline certificates, so that replacing one destroys its private key.
pub fn is_saved_kind(kind: &str) -> bool {
    kind != InlineCertificate::KIND
}

/// Removes the metadata of the legacy intention API, which would make the write of an earlier
/// version fail. Returns `true` if there was any.
pub fn remove_legacy_meta(entry: &mut ConfigEntry) -> bool {
    let ConfigEntry::ServiceIntentions(intentions) = entry else { return false };
    let has_meta = intentions.sources.iter().any(|source| !source.legacy_meta.is_empty());
    intentions.sources.iter_mut().for_each(|source| source.legacy_meta.clear());
    has_meta
}

/// A replaced version, as the servers store it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedVersion {
    /// Index of the command that wrote this version.
    pub index: u64,
    /// Unknown if the entry had no history yet.
    pub time: Option<Timestamp>,
    /// `None` for a deletion.
    pub entry: Option<Arc<ConfigEntry>>,
    /// Charge against the limit of the whole history.
    pub bytes: u64,
}

/// The stored history of one entry.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedVersions {
    /// Oldest first, and without gaps. The first is never a deletion.
    pub versions: Vec<SavedVersion>,
    /// Index and time of the last change, which wrote the current version or deleted the entry.
    pub index: u64,
    pub time: Timestamp,
}

/// One version of an entry, or its deletion.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct EntryVersion {
    /// Index of the command that wrote it, as in the record of changes. It is never reused.
    pub version: u64,
    pub time: Option<Timestamp>,
    /// `created`, `updated` or `deleted`.
    pub action: Action,
    /// `None` for a deletion, for a hidden version, or if the query omits entries.
    pub entry: Option<Arc<ConfigEntry>>,
    /// Set if the reader lacks a permission that writing this version requires.
    pub hidden: bool,
    /// Differences from the version before. `None` if that is not saved, or either is hidden.
    pub differences: Option<Vec<Difference>>,
}

/// The versions of one entry.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct EntryHistory {
    /// `false` in the case of [`NOT_RECORDING`].
    pub recording: bool,
    /// The check-and-set index for a rollback, which is 0 if the entry does not exist.
    pub modify_index: u64,
    /// Newest first. The first is the current state.
    pub versions: Vec<EntryVersion>,
}

/// The reason why there is no version to write.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RollbackError {
    #[error("{NOT_RECORDING}; write the entry from a file instead")]
    NotRecording,
    #[error("it does not exist, and no earlier version is saved; check the kind, name and tenancy")]
    Unknown,
    #[error(
        "no version is saved from before its creation, and a rollback never deletes; to undo the \
         creation, use `consul config delete`"
    )]
    OnlyCreated,
    #[error("no earlier version is saved; write the entry from a file instead")]
    NoEarlierVersion,
    #[error("version {0} is not saved; `consul config history` lists those that are")]
    UnknownVersion(u64),
    #[error("version {0} is a deletion, and a rollback never deletes; use `consul config delete`")]
    Deletion(u64),
    #[error("the token may not write version {0}, which needs further permissions; use another")]
    Hidden(u64),
    #[error("it already equals version {0}; `consul config history` lists the others")]
    Unchanged(u64),
}

impl EntryHistory {
    /// Returns the named version, or else the newest earlier one that is not a deletion.
    ///
    /// # Errors
    /// Fails if there is no such version, or if writing it would change nothing.
    pub fn rollback_target(
        &self,
        version: Option<u64>,
    ) -> Result<(u64, &Arc<ConfigEntry>), RollbackError> {
        if !self.recording {
            return Err(RollbackError::NotRecording);
        }
        let (current, earlier) = self.versions.split_first().ok_or(RollbackError::Unknown)?;
        let target = match version {
            Some(version) => {
                let named = self.versions.iter().find(|it| it.version == version);
                named.ok_or(RollbackError::UnknownVersion(version))?
            }
            None => match earlier.iter().find(|it| it.action != Action::Deleted) {
                Some(previous) => previous,
                None if current.action == Action::Created => {
                    return Err(RollbackError::OnlyCreated);
                }
                None => return Err(RollbackError::NoEarlierVersion),
            },
        };
        let version = target.version;
        if target.action == Action::Deleted {
            return Err(RollbackError::Deletion(version));
        }
        let entry = target.entry.as_ref().ok_or(RollbackError::Hidden(version))?;
        if differences(current.entry.as_deref(), Some(entry)).is_empty() {
            return Err(RollbackError::Unchanged(version));
        }
        Ok((version, entry))
    }
}

impl SavedVersion {
    /// Describes the current state of an entry, or returns `None` if nothing is known of it.
    pub fn current(saved: Option<&SavedVersions>, entry: Option<Arc<ConfigEntry>>) -> Option<Self> {
        // The saved index comes first, because a new status also raises `ModifyIndex`.
        let index = saved.map(|it| it.index).or_else(|| Some(entry.as_ref()?.indexes().1))?;
        Some(Self { index, time: saved.map(|it| it.time), entry, bytes: 0 })
    }

    pub fn action(&self) -> Action {
        match &self.entry {
            None => Action::Deleted,
            Some(entry) if entry.indexes().0 == self.index => Action::Created,
            Some(_) => Action::Updated,
        }
    }
}
