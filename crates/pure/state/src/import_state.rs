//! Per-peering import state: the current epoch and the bytes imported.

use serde::{Deserialize, Serialize};

/// The stream whose imports are accepted for a peering.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ImportState {
    /// The index at which the stream began.
    pub(crate) epoch: u64,
    /// The sum of this peering's `import_bytes`.
    #[serde(default)]
    pub(crate) bytes: u64,
}
