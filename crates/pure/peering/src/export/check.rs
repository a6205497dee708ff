//! Aggregates an instance's health checks into a single check, so that a peer sees the overall
//! status but not the individual checks.

use model::CheckServiceNode;
use model::catalog::{
    CheckStatus, NODE_MAINTENANCE, SERVICE_MAINTENANCE_PREFIX, stale_health::STALE_HEALTH_NOTES,
};
use wire::service::{HealthCheck, NodeService};

const OVERALL_CHECK_NAME: &str = "overall-check";

/// Returns the aggregate check for `wire_service`, the wire form of `instance`, with a status no
/// better than `limit`. Returns `None` if the instance has no checks and `limit` is passing.
pub(super) fn aggregate(
    instance: &CheckServiceNode,
    wire_service: &NodeService,
    limit: CheckStatus,
) -> Option<HealthCheck> {
    let limit = (limit != CheckStatus::Passing).then_some(limit.as_str());
    let status = overall_status(instance).into_iter().chain(limit).max_by_key(|it| severity(it))?;
    let owner = if wire_service.id.is_empty() { &wire_service.service } else { &wire_service.id };
    Some(HealthCheck {
        node: instance.node.node.to_string(),
        check_id: format!("{owner}:{OVERALL_CHECK_NAME}"),
        name: OVERALL_CHECK_NAME.to_owned(),
        status: status.to_owned(),
        notes: if instance.is_health_stale() { STALE_HEALTH_NOTES } else { "" }.to_owned(),
        service_id: wire_service.id.clone(),
        service_name: wire_service.service.clone(),
        enterprise_meta: wire_service.enterprise_meta.clone(),
        ..HealthCheck::default()
    })
}

/// Returns `maintenance` if any check has a maintenance ID, otherwise the worst status, if any.
pub(super) fn overall_status(instance: &CheckServiceNode) -> Option<&str> {
    let in_maintenance = instance.checks.iter().any(|check| {
        &*check.check_id == NODE_MAINTENANCE
            || check.check_id.starts_with(SERVICE_MAINTENANCE_PREFIX)
    });
    if in_maintenance {
        return Some(CheckStatus::Maintenance.as_str());
    }
    let statuses = instance.checks.iter().map(|check| check.status.as_str());
    statuses.max_by_key(|status| severity(status))
}

/// Ranks a status; higher is worse. An unknown status ranks worst and is forwarded unchanged.
fn severity(status: &str) -> u8 {
    match CheckStatus::parse(status) {
        Some(CheckStatus::Passing) => 0,
        Some(CheckStatus::Warning) => 1,
        Some(CheckStatus::Critical) => 2,
        Some(CheckStatus::Maintenance) => 3,
        None => 4,
    }
}
