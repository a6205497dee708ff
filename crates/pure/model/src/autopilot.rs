//! Autopilot configuration.

use serde::{Deserialize, Serialize};
use syntax::duration::GoDuration;

use crate::{Str, stored_times::duration_text};

/// The steps that make a running server join a cluster as a new one. They keep its data, which may
/// be the last copy of some writes.
pub const RESET_STEPS: &str = "run `consul snapshot save -stale` there, stop it, move the raft \
    directory out of its data_dir, and start it with retry_join and without bootstrap; the \
    cluster will lack the writes that only those files hold";

/// Server health thresholds and automatic cleanup settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct AutopilotConfig {
    /// Removes failed servers when a replacement joins.
    pub cleanup_dead_servers: bool,
    /// Maximum time without leader contact before a server is unhealthy.
    #[serde(with = "duration_text")]
    pub last_contact_threshold: GoDuration,
    /// Maximum number of Raft log entries that a server may lag behind the leader and still be
    /// healthy.
    pub max_trailing_logs: u64,
    /// Minimum number of servers that must remain after dead server cleanup.
    pub min_quorum: u64,
    /// Time a new server must stay healthy before it becomes a voter.
    #[serde(with = "duration_text")]
    pub server_stabilization_time: GoDuration,
    /// Node metadata key for the redundancy zone. Stored for compatibility with Consul Enterprise
    /// clients, but has no effect.
    pub redundancy_zone_tag: Str,
    /// Disables automated upgrade migrations. Stored for compatibility with Consul Enterprise
    /// clients, but has no effect.
    pub disable_upgrade_migration: bool,
    /// Node metadata key for the server version. Stored for compatibility with Consul Enterprise
    /// clients, but has no effect.
    pub upgrade_version_tag: Str,
    /// Raft index at creation.
    pub create_index: u64,
    /// Raft index of the last modification.
    pub modify_index: u64,
}

/// Consul's defaults.
impl Default for AutopilotConfig {
    fn default() -> Self {
        Self {
            cleanup_dead_servers: true,
            last_contact_threshold: GoDuration::from_millis(200),
            max_trailing_logs: 250,
            min_quorum: 0,
            server_stabilization_time: GoDuration::from_secs(10),
            redundancy_zone_tag: "".into(),
            disable_upgrade_migration: false,
            upgrade_version_tag: "".into(),
            create_index: 0,
            modify_index: 0,
        }
    }
}

/// Returns the number of healthy voters that can fail without losing quorum.
pub const fn failure_tolerance(voters: usize, healthy: usize) -> usize {
    healthy.saturating_sub(voters / 2 + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_matches_consul() {
        let json = serde_json::to_string(&AutopilotConfig::default()).unwrap();
        let expected = r#"{"CleanupDeadServers":true,"LastContactThreshold":"200ms","MaxTrailingLogs":250,"MinQuorum":0,"ServerStabilizationTime":"10s","RedundancyZoneTag":"","DisableUpgradeMigration":false,"UpgradeVersionTag":"","CreateIndex":0,"ModifyIndex":0}"#;
        assert_eq!(json, expected);
    }

    #[test]
    fn failure_tolerance_preserves_quorum() {
        let tolerance = [(1, 1), (2, 2), (3, 3), (3, 2), (5, 5), (3, 0)]
            .map(|(voters, healthy)| failure_tolerance(voters, healthy));
        assert_eq!(tolerance, [0, 0, 1, 0, 2, 0]);
    }
}
