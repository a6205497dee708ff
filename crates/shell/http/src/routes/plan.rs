//! `/v1/agent/connect/plan`: the configuration of a sidecar, for built-in proxies of earlier
//! releases. Current proxies use `proxy_config`.

use mesh::{
    Sidecar,
    planner::{PlanError, Protections, ProxyRef},
    released::ReleasedPlanQuery,
};
use model::{Tenancy, agent::ScopedId};

use super::ca::require_connect;
use crate::{
    call::{Call, read::ReadResult},
    error::HttpError,
    request::decode::DECODE_FAILED,
    response::reply::Reply,
};

/// `GET /v1/agent/connect/plan/ID`: returns the plan of a sidecar registered with this agent.
pub(super) async fn get_registered_plan(call: Call) -> Result<Reply, HttpError> {
    let id = call.required_suffix("Missing proxy ID")?;
    let tenancy = Tenancy {
        partition: call.scope().agent_partition(),
        namespace: call.scope().single_local_namespace()?,
    };
    let node = call.api.agent().local().node().node.clone();
    plan_reply(&call, ProxyRef::Registered { tenancy, node, id }).await
}

/// `POST /v1/agent/connect/plan`: returns the plan of the unregistered sidecar in the body.
pub(super) async fn get_unregistered_plan(call: Call) -> Result<Reply, HttpError> {
    plan_reply(&call, inline_proxy(&call)?).await
}

pub(super) fn inline_proxy(call: &Call) -> Result<ProxyRef, HttpError> {
    let sidecar: Sidecar = serde_json::from_slice(call.body_bytes()?)
        .map_err(|error| HttpError::decode_failed(DECODE_FAILED, &error))?;
    Ok(ProxyRef::Inline(sidecar))
}

async fn plan_reply(call: &Call, proxy: ProxyRef) -> Result<Reply, HttpError> {
    require_connect(call)?;
    let configs = call.api.agent().proxy_configs();
    let query = ReleasedPlanQuery(configs.plan_query(proxy));
    let ReadResult { result, meta } = call.read(&query).await?;
    let plan = result.value();
    if let Err(PlanError::Denied(access)) = plan {
        // Repeat the permission check to get a 403 error that names the missing permission.
        call.cluster().require(&call.caller, &access.required_permission())?;
        return Err(HttpError::new(http::StatusCode::FORBIDDEN, "Permission denied".to_owned()));
    }
    let plan = plan.as_ref().map_err(|reason| HttpError::not_found(reason.to_string()))?;
    let protections = match &query.0.proxy {
        ProxyRef::Registered { tenancy, id, .. } => {
            configs.protections(&ScopedId::new(&tenancy.namespace, id))
        }
        ProxyRef::Inline(_) | ProxyRef::Local(_) => Protections::default(),
    };
    let mut plan = plan.clone();
    plan.enforce(&protections);
    Ok(call.json(&plan)?.with_meta(&meta))
}
