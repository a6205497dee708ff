//! Health response for an instance that is not registered with this agent: critical, without
//! checks.

use serde::Serialize;

/// Placeholder with the same JSON shape as an instance's health.
#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct UnknownHealth {
    aggregated_status: &'static str,
    service: Option<()>,
    checks: Option<()>,
}

impl UnknownHealth {
    pub(crate) const fn new() -> Self {
        Self { aggregated_status: "critical", service: None, checks: None }
    }
}
