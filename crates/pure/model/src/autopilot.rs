//! What operators say about the servers that look after themselves.

use serde::{Deserialize, Serialize};
use syntax::duration::GoDuration;

use crate::{Str, stored_times::duration_text};

/// When a server counts as healthy, and what becomes of one that does not.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct AutopilotConfig {
    /// Remove failed servers when a new one has come.
    pub cleanup_dead_servers: bool,
    /// For how long a healthy server may not have heard from the leader.
    #[serde(with = "duration_text")]
    pub last_contact_threshold: GoDuration,
    /// How many entries of the log a healthy server may be behind.
    pub max_trailing_logs: u64,
    /// The number of servers below which none is removed.
    pub min_quorum: u64,
    /// For how long a new server must be healthy before its vote counts.
    #[serde(with = "duration_text")]
    pub server_stabilization_time: GoDuration,
    /// Key of the metadata with a server's zone; kept for clients of the Enterprise edition.
    pub redundancy_zone_tag: Str,
    /// The same: whether newer servers wait for an operator.
    pub disable_upgrade_migration: bool,
    /// The same: metadata with a server's version.
    pub upgrade_version_tag: Str,
    /// Index of its creation.
    pub create_index: u64,
    /// Index of its last change.
    pub modify_index: u64,
}

/// The official defaults.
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

/// How many of the healthy voters may fail before the cluster stops.
pub const fn failure_tolerance(voters: usize, healthy: usize) -> usize {
    healthy.saturating_sub(voters / 2 + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_is_the_official_shape() {
        let json = serde_json::to_string(&AutopilotConfig::default()).unwrap();
        let expected = r#"{"CleanupDeadServers":true,"LastContactThreshold":"200ms","MaxTrailingLogs":250,"MinQuorum":0,"ServerStabilizationTime":"10s","RedundancyZoneTag":"","DisableUpgradeMigration":false,"UpgradeVersionTag":"","CreateIndex":0,"ModifyIndex":0}"#;
        assert_eq!(json, expected);
    }

    #[test]
    fn a_majority_has_to_stay() {
        let tolerance = [(1, 1), (2, 2), (3, 3), (3, 2), (5, 5), (3, 0)]
            .map(|(voters, healthy)| failure_tolerance(voters, healthy));
        assert_eq!(tolerance, [0, 0, 1, 0, 2, 0]);
    }
}
