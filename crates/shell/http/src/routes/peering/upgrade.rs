//! Refuses the fields that a leader of 0.4.0 would ignore, before the request has any effect.

use model::Str;
use server::{RequirePeeringUpgrade, RpcError};

use crate::{call::Call, error::HttpError};

/// Fails unless the servers support `field`. `remedy` is the alternative to an upgrade.
pub(super) async fn require(
    call: &Call,
    partition: &Str,
    field: &str,
    remedy: &str,
) -> Result<(), HttpError> {
    // A leader of 0.4.0 cannot decode the operation, which is an invalid request too.
    match call.operate(RequirePeeringUpgrade { partition: partition.clone() }).await {
        Err(RpcError::InvalidRequest(cause)) => Err(HttpError::bad_request(format!(
            "{field} needs Proconsul 0.5.0 or later on all servers, without \
             raft_max_apply_version; finish the upgrade, or {remedy}. Nothing was changed. Cause: \
             {cause}"
        ))),
        result => Ok(result?),
    }
}
