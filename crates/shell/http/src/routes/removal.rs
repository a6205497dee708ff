//! `/v1/cluster/removal/NODE`: the access that a removed host keeps.

use model::NodeName;
use server::InspectRemoval;

use super::acl::require_acls_enabled;
use crate::{call::Call, error::HttpError, response::reply::Reply};

/// `GET /v1/cluster/removal/NODE`
pub(super) async fn report(call: Call) -> Result<Reply, HttpError> {
    require_acls_enabled(&call)?;
    let node = NodeName::from(&*call.required_suffix("Missing node name")?);
    let request = InspectRemoval { partition: call.partition()?, node, is_confined: false };
    match call.operate(request).await? {
        Some(report) => call.json(&report),
        None => Err(HttpError::not_found("the partition has no record of a removal of this host")),
    }
}
