//! Response of `/v1/peering/token`, the only response that contains a peering token.

use std::fmt;

use model::Timestamp;
use serde::Serialize;
use troubleshoot::peerings::AccessReport;

/// The response that carries a newly generated peering token. The token is redacted in `Debug`
/// output.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct PeeringTokenResponse {
    /// `None` in a dry run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) peering_token: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) expires_at: Option<Timestamp>,
    #[serde(flatten)]
    pub(crate) report: Option<AccessReport>,
}

impl fmt::Debug for PeeringTokenResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PeeringTokenResponse")
    }
}
