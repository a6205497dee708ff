//! API path and output format shared by `autopilot get-config` and `set-config`.

use model::AutopilotConfig;
use syntax::strconv::quote;

pub(super) const CONFIG_PATH: &str = "/v1/operator/autopilot/configuration";

/// Formats the configuration, one line per setting.
pub(super) fn config_lines(config: &AutopilotConfig) -> [String; 8] {
    [
        format!("CleanupDeadServers = {}", config.cleanup_dead_servers),
        format!("LastContactThreshold = {}", config.last_contact_threshold),
        format!("MaxTrailingLogs = {}", config.max_trailing_logs),
        format!("MinQuorum = {}", config.min_quorum),
        format!("ServerStabilizationTime = {}", config.server_stabilization_time),
        format!("RedundancyZoneTag = {}", quote(&config.redundancy_zone_tag)),
        format!("DisableUpgradeMigration = {}", config.disable_upgrade_migration),
        format!("UpgradeVersionTag = {}", quote(&config.upgrade_version_tag)),
    ]
}
