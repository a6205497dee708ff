//! The rules by which every report summarizes health: of checks, of an instance and of a service.

use std::sync::Arc;

use model::{
    CheckServiceNode, CheckStatus, HealthCheck, Scope, ServiceKind, ServiceName, StoredStatus, Str,
    catalog::{NODE_MAINTENANCE, SERVICE_MAINTENANCE_PREFIX},
    peering::FailingCheck,
};
use serde::{Deserialize, Serialize};
use state::ServiceQuery;

use crate::report::Status;

/// Maximum length of a check's output in a finding, in characters.
const MAX_OUTPUT_CHARS: usize = 500;

/// Aggregate health status, ordered from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Health {
    /// No checks are registered. An instance without checks counts as healthy, as it does in DNS.
    Unchecked,
    Passing,
    Warning,
    Critical,
}

impl Health {
    /// Returns the name that Consul's UI uses for the status.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Unchecked => "empty",
            Self::Passing => "passing",
            Self::Warning => "warning",
            Self::Critical => "critical",
        }
    }

    /// Parses a check status. Unknown values count as critical.
    pub fn from_status(status: &StoredStatus) -> Self {
        match status.known() {
            Some(CheckStatus::Passing) => Self::Passing,
            Some(CheckStatus::Warning) => Self::Warning,
            _ => Self::Critical,
        }
    }

    /// Returns the worst status among `checks`.
    pub fn worst<'c>(checks: impl IntoIterator<Item = &'c Arc<HealthCheck>>) -> Self {
        let statuses = checks.into_iter().map(|check| Self::from_status(&check.status));
        statuses.max().unwrap_or(Self::Unchecked)
    }

    /// Returns `true` if the status is warning or critical.
    pub const fn is_failing(self) -> bool {
        matches!(self, Self::Warning | Self::Critical)
    }
}

/// Returns the least severe check status at which `row` stops getting mesh calls. `only_passing` is
/// the `OnlyPassing` setting of the called subset.
pub(crate) fn failing_status(row: &CheckServiceNode, only_passing: bool) -> CheckStatus {
    if only_passing || row.service.weights.warning == 0 {
        CheckStatus::Warning
    } else {
        CheckStatus::Critical
    }
}

pub(crate) fn gets_calls(row: &CheckServiceNode, only_passing: bool) -> bool {
    row.status() < failing_status(row, only_passing)
}

/// Returns the name of a check, with the first line of its output or of the reason for maintenance.
pub(crate) fn summarize_check(check: &HealthCheck) -> FailingCheck {
    let text = if is_maintenance(check) { &check.notes } else { &check.output };
    let first = text.lines().map(str::trim).find(|line| !line.is_empty()).unwrap_or_default();
    let output = first.chars().filter(|c| !c.is_control()).take(MAX_OUTPUT_CHARS).collect();
    let name = if check.name.is_empty() { &check.check_id } else { &check.name };
    FailingCheck { name: name.clone(), output }
}

/// Returns the effect on calls if `in_service` of `total` instances or proxies get calls. Callers
/// avoid an endpoint that is out of service, so it is only a warning while another remains.
pub(crate) const fn availability(in_service: usize, total: usize) -> Status {
    match in_service {
        0 => Status::Broken,
        _ if in_service < total => Status::Warning,
        _ => Status::Ok,
    }
}

/// Builds the query for a service's mesh endpoints: sidecars, Connect-native instances and
/// terminating gateways.
pub fn mesh_endpoints_query(scope: Scope, namespace: &Str, name: &ServiceName) -> ServiceQuery {
    let namespace = namespace.clone();
    ServiceQuery { scope, namespace, name: name.clone(), connect: true, tags: Vec::new() }
}

/// Returns `true` if the instance is critical or in maintenance, so that DNS leaves it out.
pub(crate) fn is_critical(instance: &CheckServiceNode) -> bool {
    instance.status() >= CheckStatus::Critical
}

pub(crate) fn is_maintenance(check: &HealthCheck) -> bool {
    check.check_id.starts_with(SERVICE_MAINTENANCE_PREFIX) || &*check.check_id == NODE_MAINTENANCE
}

pub fn is_sidecar(instance: &CheckServiceNode) -> bool {
    instance.service.kind == ServiceKind::ConnectProxy
}
