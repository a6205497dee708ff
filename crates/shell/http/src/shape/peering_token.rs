//! Response of `/v1/peering/token`, the only response that contains a peering token.

use std::fmt;

use serde::Serialize;

/// The response that carries a newly generated peering token. The token is redacted in `Debug`
/// output.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct PeeringTokenResponse {
    pub(crate) peering_token: String,
}

impl fmt::Debug for PeeringTokenResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PeeringTokenResponse")
    }
}
