//! Per-peering import state: the current epoch, and an update that is not yet published.

pub(crate) mod key_order;
pub(crate) mod prepared;
mod staged_part;

use std::sync::Arc;

use serde::{Deserialize, Serialize};

pub(crate) use staged_part::StagedPart;

/// Import state of a peering. It identifies the stream whose imports are accepted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ImportState {
    /// Raft index at which the current stream began. Imports with another epoch are rejected.
    pub(crate) epoch: u64,
    /// Sum of the peering's rows in `import_bytes`.
    #[serde(default)]
    pub(crate) bytes: u64,
    /// Sequence number of the last patch or staged part of this epoch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) sequence: Option<u64>,
}

/// The leading parts of a patch that is too large for one log entry.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct StagedUpdate {
    pub(crate) parts: Vec<Arc<StagedPart>>,
    /// Size that counts against the staging limits.
    pub(crate) bytes: u64,
    /// Log time of the last part, in milliseconds.
    pub(crate) staged_at: u64,
}
