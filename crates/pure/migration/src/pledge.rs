//! The rules by which a standby sets Consul's data aside, and puts it back.
//!
//! A coordinator invites servers by the Raft IDs that they had before it copied Consul's state.
//! Each of them durably *pledges* itself to that coordinator and sets Consul's data aside. The
//! coordinator pledges first, and installs the state only after all the others have. A server
//! applies these rules one at a time, each to a report that it has requested for that decision.

use model::standby::{ServerPhase, ServerReport};

/// Checks that `local` may pledge itself to `coordinator`. `pledged_to` is the node ID of the
/// coordinator to which `local` is already pledged, if any.
///
/// # Errors
/// Returns the reason for the rejection.
pub fn may_pledge(
    local: &ServerReport,
    pledged_to: Option<&str>,
    coordinator: &ServerReport,
) -> Result<(), &'static str> {
    if local.has_log {
        Err("it already belongs to a cluster")
    } else if !coordinator.invited.contains(&local.raft_id) {
        Err("it has restarted since the snapshot was taken, so Consul may have accepted writes")
    } else if pledged_to.is_some_and(|id| id != &*coordinator.node_id) {
        Err("it is forming a cluster with another coordinator")
    } else {
        Ok(())
    }
}

/// Returns `true` if `local` may withdraw its pledge because `coordinator` never formed the
/// cluster. `has_moved` is set if withdrawing would put Consul's data back on `local`.
pub fn is_void(local: &ServerReport, has_moved: bool, coordinator: &ServerReport) -> bool {
    // An empty log does not prove that the coordinator never committed, because the log may have
    // been deleted since. Before Consul's data is put back here, also require that it is back on
    // the coordinator, which happens only if the coordinator did not commit.
    let is_undone = matches!(coordinator.phase, ServerPhase::Standby | ServerPhase::Exported);
    !local.has_log
        && !coordinator.has_log
        && coordinator.invited.is_empty()
        && (is_undone || !has_moved)
}

/// Returns `true` if the standby `local` may join `other`, because `other` leads a cluster that was
/// imported from the Consul cluster in which `local` was a server.
pub fn may_join(local: &ServerReport, other: &ServerReport) -> bool {
    other.phase == ServerPhase::Active && other.former_servers.contains(&local.node_id)
}
