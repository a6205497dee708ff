//! Health response for an instance that is not registered with this agent: critical, without
//! checks.

use serde::Serialize;

/// Placeholder health response for an instance that is not registered with this agent.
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
