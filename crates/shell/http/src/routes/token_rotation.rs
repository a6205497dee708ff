//! `/v1/cluster/token-rotation/NODE`: the rotation of a host's ACL tokens.

use http::Method;
use model::NodeName;
use server::{RotateHostTokens, RotationAction};

use super::{acl::require_acls_enabled, join::to_http_error};
use crate::{call::Call, error::HttpError, response::reply::Reply};

/// `PUT` begins a rotation, and both methods return its status.
pub(super) async fn rotate(call: Call) -> Result<Reply, HttpError> {
    require_acls_enabled(&call)?;
    let node = NodeName::from(&*call.required_suffix("Missing node name")?);
    let begins = call.method == Method::PUT && !call.flag_param("dry-run")?;
    let action = if begins { RotationAction::Begin } else { RotationAction::Inspect };
    let request = RotateHostTokens { partition: call.partition()?, node, action };
    let status = call.operate(request).await.map_err(to_http_error)?;
    call.json(&status)
}
