//! `/v1/operator/migration/rollback`: returns the servers' data to Consul.

use http::{Method, StatusCode};
use model::{
    Tenancy,
    acl::{Access, Permission, Required, Resource},
    standby::ServerPhase,
};
use server::{BeginRollback, CancelRollback, RpcError, Standby};

use crate::{call::Call, error::HttpError, response::reply::Reply};

/// Reports on `GET`, begins on `PUT` and cancels on `DELETE`. A server that has exported its data
/// cannot check tokens, so its report needs none.
///
/// The dry run is a `GET`, because 0.4.0 would ignore the parameter of a `PUT` and stop writes.
pub(super) async fn handle(call: Call) -> Result<Reply, HttpError> {
    call.require_datacenter()?;
    let standby = call.api.agent().server().map(server::Server::standby).ok_or_else(|| {
        HttpError::bad_request("this is a client agent; send the request to a server")
    })?;
    let is_exported = standby.phase() == ServerPhase::Exported;
    let warnings = match call.method {
        Method::GET if call.flag_param("dry-run")? => {
            // Require the permissions of a real rollback, because the warnings name stored data.
            let write =
                |resource| Permission::unnamed(resource, Access::Write, &Tenancy::default());
            let required = Required::All(vec![write(Resource::Operator), write(Resource::Acl)]);
            call.cluster().prepare(&call.caller).await;
            call.cluster().require(&call.caller, &required)?;
            standby.rehearse_rollback(read_params(&call)?).await.map_err(to_http)?
        }
        Method::GET => {
            super::cutover::coordinator(&call, Access::Read).await?;
            return call.json(&standby.rollback_status().await);
        }
        Method::DELETE if is_exported => return Err(to_http(Standby::sealed_error())),
        Method::DELETE => {
            call.cluster().operate(&call.caller, CancelRollback {}).await.map_err(to_http)?;
            return Ok(Reply::empty_ok());
        }
        _ if is_exported => Vec::new(),
        _ => {
            let begin = read_params(&call)?;
            let warnings = call.cluster().operate(&call.caller, begin).await.map_err(to_http)?;
            standby.set_began_rollback();
            warnings
        }
    };
    call.json(&serde_json::json!({"Warnings": warnings}))
}

fn read_params(call: &Call) -> Result<BeginRollback, HttpError> {
    let consul_version = call.params.value("consul-version").map(Into::into);
    Ok(BeginRollback { consul_version, omits_unsupported: call.flag_param("omit-unsupported")? })
}

fn to_http(error: RpcError) -> HttpError {
    match error {
        RpcError::Conflict(cause) => HttpError::new(StatusCode::CONFLICT, cause),
        RpcError::InvalidRequest(cause) => HttpError::bad_request(cause),
        error => error.into(),
    }
}
