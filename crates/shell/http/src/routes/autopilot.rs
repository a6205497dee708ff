//! `/v1/operator/autopilot/…`: server health and Autopilot configuration.

use http::{Method, StatusCode};
use model::AutopilotConfig;
use state::{Command, query};
use syntax::{decoder::Fields, strconv::quote};

use crate::{
    call::Call,
    error::HttpError,
    response::reply::Reply,
    shape::autopilot::{Health, State},
};

/// `GET`, `PUT /v1/operator/autopilot/configuration`
pub(super) async fn configuration(call: Call) -> Result<Reply, HttpError> {
    call.require_datacenter()?;
    if call.method == Method::PUT {
        return set_configuration(&call).await;
    }
    let (config, _) = call.read_non_blocking(&query::AutopilotGet).await?.into_parts();
    let missing = || HttpError::internal("autopilot config not initialized yet");
    call.json(&*config.ok_or_else(missing)?)
}

/// Replaces the configuration. Omitted fields are reset to their defaults.
async fn set_configuration(call: &Call) -> Result<Reply, HttpError> {
    let config = call.decode_body("Error parsing autopilot config: ", read_configuration)?;
    let text = call.params.get("cas");
    let invalid = |_| {
        let cause = format!("strconv.ParseUint: parsing {}: invalid syntax", quote(text));
        HttpError::bad_request(format!("Error parsing cas value: {cause}"))
    };
    let is_cas = call.params.has("cas");
    let cas = is_cas.then(|| text.parse::<u64>().map_err(invalid)).transpose()?;
    call.json(&call.apply_command(Command::AutopilotPut { config, cas }).await?.is_success())
}

fn read_configuration(fields: &mut Fields<'_, '_>) -> AutopilotConfig {
    fields.ignore(&["CreateIndex", "ModifyIndex"]);
    let default = AutopilotConfig::default();
    AutopilotConfig {
        cleanup_dead_servers: fields
            .flag("CleanupDeadServers")
            .unwrap_or(default.cleanup_dead_servers),
        last_contact_threshold: fields
            .duration("LastContactThreshold")
            .unwrap_or(default.last_contact_threshold),
        max_trailing_logs: fields
            .optional_number("MaxTrailingLogs")
            .unwrap_or(default.max_trailing_logs),
        min_quorum: fields.number("MinQuorum"),
        server_stabilization_time: fields
            .duration("ServerStabilizationTime")
            .unwrap_or(default.server_stabilization_time),
        redundancy_zone_tag: fields.text("RedundancyZoneTag"),
        disable_upgrade_migration: fields.flag("DisableUpgradeMigration").unwrap_or_default(),
        upgrade_version_tag: fields.text("UpgradeVersionTag"),
        ..default
    }
}

/// `GET /v1/operator/autopilot/health`: responds with 429 if any server is unhealthy.
pub(super) async fn health(call: Call) -> Result<Reply, HttpError> {
    call.require_datacenter()?;
    let health = Health::from(call.cluster().server_health(&call.caller).await?);
    let status = if health.healthy { StatusCode::OK } else { StatusCode::TOO_MANY_REQUESTS };
    Ok(call.json(&health)?.with_status(status))
}

/// `GET /v1/operator/autopilot/state`
pub(super) async fn state(call: Call) -> Result<Reply, HttpError> {
    call.require_datacenter()?;
    call.json(&State::from(call.cluster().server_health(&call.caller).await?))
}
