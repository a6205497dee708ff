//! `autopilot`: initial Autopilot configuration. Once the cluster exists, its stored configuration
//! takes precedence.

use model::AutopilotConfig;
use syntax::duration::GoDuration;

use crate::error::ConfigError;
use crate::read::{duration, is_enabled, non_negative_int};
use crate::settings::Settings;

pub(super) fn build(
    settings: &Settings,
    bootstrap_expect: u32,
) -> Result<AutopilotConfig, ConfigError> {
    let go_duration = |key| duration(settings, key).map(GoDuration::from_std);
    let text = |key| settings.text_or_empty(key).into();
    Ok(AutopilotConfig {
        cleanup_dead_servers: is_enabled(settings, "autopilot.cleanup_dead_servers"),
        last_contact_threshold: go_duration("autopilot.last_contact_threshold")?,
        max_trailing_logs: non_negative_int(settings, "autopilot.max_trailing_logs")?,
        min_quorum: if settings.is_explicit("autopilot.min_quorum") {
            non_negative_int(settings, "autopilot.min_quorum")?
        } else {
            bootstrap_expect.into()
        },
        server_stabilization_time: go_duration("autopilot.server_stabilization_time")?,
        redundancy_zone_tag: text("autopilot.redundancy_zone_tag"),
        disable_upgrade_migration: is_enabled(settings, "autopilot.disable_upgrade_migration"),
        upgrade_version_tag: text("autopilot.upgrade_version_tag"),
        create_index: 0,
        modify_index: 0,
    })
}
