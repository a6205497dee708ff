//! `consul operator autopilot set-config`.

use model::AutopilotConfig;
use serde_json::to_value;
use syntax::duration::GoDuration;

use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};

use super::autopilot_config::CONFIG_PATH;

/// `consul operator autopilot set-config`. Settings that are `None` keep their current values.
#[derive(Default)]
pub(crate) struct AutopilotSetConfig {
    http: ClientFlags,
    cleanup_dead_servers: Option<bool>,
    max_trailing_logs: Option<u64>,
    min_quorum: Option<u64>,
    last_contact_threshold: Option<GoDuration>,
    server_stabilization_time: Option<GoDuration>,
    redundancy_zone_tag: Option<String>,
    disable_upgrade_migration: Option<bool>,
    upgrade_version_tag: Option<String>,
}

impl Subcommand for AutopilotSetConfig {
    const PAGE: HelpPage = HelpPage {
        path: "operator autopilot set-config",
        synopsis: "Update the Autopilot configuration",
        usage: &["[options]"],
        about: &[
            "Update the Autopilot configuration, which controls the server health thresholds and \
             the automatic removal of failed servers. Settings that you do not specify are \
             unchanged.",
            "$ consul operator autopilot set-config -min-quorum=3",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER);
        let cleanup = "Automatically remove failed servers when a new server joins.";
        set.optional_switch(&mut self.cleanup_dead_servers, "cleanup-dead-servers", cleanup);
        let trailing = "Maximum number of Raft log entries by which a server may lag behind the \
            leader. A server that exceeds this threshold is considered unhealthy.";
        set.optional_uint(&mut self.max_trailing_logs, "max-trailing-logs", trailing);
        let quorum = "Minimum number of servers in the cluster. Autopilot does not remove a \
            failed server if that would leave fewer servers than this.";
        set.optional_uint(&mut self.min_quorum, "min-quorum", quorum);
        let contact = "Maximum time since a server's last contact with the leader. A server that \
            exceeds this threshold is considered unhealthy.";
        set.optional_duration(&mut self.last_contact_threshold, "last-contact-threshold", contact);
        let stable = "Minimum time that a new server must be healthy before it becomes a voter.";
        let name = "server-stabilization-time";
        set.optional_duration(&mut self.server_stabilization_time, name, stable);
        let zone = "Node metadata key that holds a server's redundancy zone. This is a Consul \
             Enterprise setting.";
        set.optional_string(&mut self.redundancy_zone_tag, "redundancy-zone-tag", "string", zone);
        let migration = "Disable automatic migration to servers that run a newer version. This is \
            a Consul Enterprise setting.";
        let name = "disable-upgrade-migration";
        set.optional_switch(&mut self.disable_upgrade_migration, name, migration);
        let version = "Node metadata key that holds a server's version for upgrade migrations. \
            This is a Consul Enterprise setting.";
        set.optional_string(
            &mut self.upgrade_version_tag,
            "upgrade-version-tag",
            "string",
            version,
        );
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let client = call.try_client(&self.http).context("Error initializing client")?;
        let config: AutopilotConfig = client
            .get(CONFIG_PATH)
            .fetch()
            .await
            .context("Error querying Autopilot configuration")?;
        let index = config.modify_index.to_string();
        let changed = to_value(self.merge_into(config)).context("Error setting configuration")?;
        let written: bool = client
            .put(CONFIG_PATH)
            .query("cas", index)
            .json(&changed)
            .fetch()
            .await
            .context("Error setting Autopilot configuration")?;
        Ok(if written {
            Report::text("Configuration updated!")
        } else {
            Report::text("Configuration could not be atomically updated, please try again").exit(1)
        })
    }
}

impl AutopilotSetConfig {
    fn merge_into(self, current: AutopilotConfig) -> AutopilotConfig {
        AutopilotConfig {
            cleanup_dead_servers: self.cleanup_dead_servers.unwrap_or(current.cleanup_dead_servers),
            last_contact_threshold: self
                .last_contact_threshold
                .unwrap_or(current.last_contact_threshold),
            max_trailing_logs: self.max_trailing_logs.unwrap_or(current.max_trailing_logs),
            min_quorum: self.min_quorum.unwrap_or(current.min_quorum),
            server_stabilization_time: self
                .server_stabilization_time
                .unwrap_or(current.server_stabilization_time),
            redundancy_zone_tag: self
                .redundancy_zone_tag
                .map_or(current.redundancy_zone_tag, Into::into),
            disable_upgrade_migration: self
                .disable_upgrade_migration
                .unwrap_or(current.disable_upgrade_migration),
            upgrade_version_tag: self
                .upgrade_version_tag
                .map_or(current.upgrade_version_tag, Into::into),
            create_index: current.create_index,
            modify_index: current.modify_index,
        }
    }
}
