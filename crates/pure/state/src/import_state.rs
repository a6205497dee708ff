//! Per-peering import state: the current epoch and the bytes imported.

use serde::{Deserialize, Serialize};

/// Import state of a peering. It identifies the stream whose imports are accepted, and tracks the
/// size of the imported data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ImportState {
    /// Raft index at which the current stream began. Imports with another epoch are rejected.
    pub(crate) epoch: u64,
    /// Total size of the peering's imported data, in bytes. Equals the sum of its rows in
    /// `import_bytes`.
    #[serde(default)]
    pub(crate) bytes: u64,
}
