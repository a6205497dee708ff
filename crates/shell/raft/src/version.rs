//! An immutable version of the store together with its log position, as published to readers.

use std::sync::Arc;

use state::Store;

use crate::{
    history::History,
    types::{LogId, SnapshotMeta, StoredMembership},
};

/// An immutable store with its log position and membership.
#[derive(Clone, Debug, Default)]
pub(crate) struct StoreVersion {
    pub(crate) store: Arc<Store>,
    /// ID of the last log entry that was applied to `store`.
    pub(crate) applied: Option<LogId>,
    /// Cluster membership as of the `applied` entry.
    pub(crate) membership: StoredMembership,
    pub(crate) history: Arc<History>,
}

impl StoreVersion {
    /// Returns the Raft metadata for a snapshot of this version.
    pub(crate) fn meta(&self) -> SnapshotMeta {
        SnapshotMeta { last_log_id: self.applied, last_membership: self.membership.clone() }
    }
}
