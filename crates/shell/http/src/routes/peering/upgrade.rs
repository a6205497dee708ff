//! Refuses the fields that a leader of 0.4.0 would ignore, before the request has any effect.

use model::Str;
use server::{ReadOptions, RpcError};
use state::{TERMS_VERSION, query};

use crate::{call::Call, error::HttpError};

/// Fails unless the servers support `field`. `remedy` is the alternative to an upgrade.
pub(super) async fn require(
    call: &Call,
    partition: &Str,
    field: &str,
    remedy: &str,
) -> Result<(), HttpError> {
    let refuse = |cause: String| {
        HttpError::bad_request(format!(
            "{field} needs Proconsul 0.5.0 or later on all servers, without \
             raft_max_apply_version; finish the upgrade, or {remedy}. Nothing was changed. Cause: \
             {cause}"
        ))
    };
    // A client agent does not know the apply version, so send a query that an earlier leader
    // rejects. A leader that knows the query checks the apply version itself.
    let query = query::PeeringTermsGet { partition: partition.clone(), name: "any".into() };
    if let Err(error) = call.cluster().query(&call.caller, &query, ReadOptions::default()).await {
        return Err(match error {
            RpcError::InvalidRequest(cause) => refuse(cause),
            other => other.into(),
        });
    }
    match call.api.agent().server().map(|server| server.store().apply_version()) {
        Some(version) if version < TERMS_VERSION => {
            Err(refuse(format!("the cluster's apply version is {version}")))
        }
        _ => Ok(()),
    }
}
