//! The response of `/v1/agent/connect/authorize`.

use mesh::Decision;
use serde::Serialize;

/// An authorization decision and its reason.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Authorization {
    authorized: bool,
    reason: String,
}

impl From<Decision> for Authorization {
    fn from(decision: Decision) -> Self {
        Self { authorized: decision.allowed, reason: decision.reason }
    }
}
