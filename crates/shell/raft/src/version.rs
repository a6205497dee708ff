//! What is published as a unit: a version of the store with its place in the log.

use std::sync::Arc;

use state::Store;

use crate::types::{LogId, SnapshotMeta, StoredMembership};

/// One version.
#[derive(Clone, Debug, Default)]
pub(crate) struct Version {
    pub(crate) store: Arc<Store>,
    /// The last entry that was applied to it.
    pub(crate) applied: Option<LogId>,
    /// The servers of the cluster at that entry.
    pub(crate) servers: StoredMembership,
}

impl Version {
    /// The part of a snapshot of this version that is about the log.
    pub(crate) fn meta(&self) -> SnapshotMeta {
        SnapshotMeta { last_log_id: self.applied, last_membership: self.servers.clone() }
    }
}
