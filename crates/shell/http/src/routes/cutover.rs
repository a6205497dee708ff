//! `/v1/operator/migration`: the state of a migration from Consul, and the start of its cutover.
//!
//! A standby cannot resolve tokens. It reports the servers to any caller, as `/v1/status/peers`
//! does, and has Consul authorize a request to prepare.

use agent::Coordinator;
use http::StatusCode;
use model::{
    Tenancy,
    acl::{Access, Permission, Resource},
};
use server::RpcError;

use crate::{call::Call, error::HttpError, response::reply::Reply};

pub(super) async fn status(call: Call) -> Result<Reply, HttpError> {
    let coordinator = coordinator(&call, Access::Read).await?;
    let mut status = coordinator.status().await;
    // The losses name stored data of any kind, so they need the permission of a snapshot.
    let permission = Permission::unnamed(Resource::Acl, Access::Write, &Tenancy::default());
    let losses = coordinator.losses();
    if !losses.is_empty() && call.cluster().require(&call.caller, &permission).is_ok() {
        status.losses = losses;
    }
    call.json(&status)
}

pub(super) async fn prepare(call: Call) -> Result<Reply, HttpError> {
    let coordinator = coordinator(&call, Access::Write).await?;
    match coordinator.prepare(call.caller.token().cloned().unwrap_or_default()).await {
        Ok(()) => call.json(&coordinator.status().await),
        Err(RpcError::Conflict(cause)) => Err(HttpError::new(StatusCode::CONFLICT, cause)),
        Err(error) => Err(error.into()),
    }
}

/// Returns the server's cutover coordinator. Requires `access` to `operator`, except on a server
/// that has no state in which to look up tokens.
pub(super) async fn coordinator(call: &Call, access: Access) -> Result<&Coordinator, HttpError> {
    call.require_datacenter()?;
    let coordinator = call.api.agent().coordinator();
    if coordinator.is_none_or(Coordinator::is_serving) {
        if coordinator.is_none() || call.identity().is_err() {
            call.cluster().prepare(&call.caller).await;
        }
        let permission = Permission::unnamed(Resource::Operator, access, &Tenancy::default());
        call.cluster().require(&call.caller, &permission)?;
    }
    coordinator.ok_or_else(|| {
        HttpError::bad_request("this is a client agent; choose a server with -http-addr")
    })
}
