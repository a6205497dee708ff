//! The mark on the health of a node whose agent is alive but cannot sync.
//!
//! The mark is the `Notes` of the node's `serfHealth` check, or of an imported instance's only
//! check. No lookup reads that field, so the mark changes neither a status nor DNS.

use crate::{CheckServiceNode, HealthCheck};

/// The `Notes` that mark a check as stale. The text must not change, because the checks of peers
/// and stored checks are compared with it.
pub const STALE_HEALTH_NOTES: &str =
    "Health is stale: the agent of this node cannot sync. Run consul doctor in its cluster.";

impl HealthCheck {
    /// Returns `true` if this check says that all checks of its node may be out of date.
    pub fn marks_stale_health(&self) -> bool {
        &*self.notes == STALE_HEALTH_NOTES
    }
}

impl CheckServiceNode {
    /// Returns `true` if the checks of this local or imported instance may be out of date.
    pub fn is_health_stale(&self) -> bool {
        self.checks.iter().any(|check| check.marks_stale_health())
    }
}
