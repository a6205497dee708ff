//! `/v1/agent/connect/plan`: the configuration of a local proxy. The built-in proxy watches it with
//! blocking queries; the format is internal and may change.

use mesh::{NoPlan, Sidecar, Who};
use model::Tenancy;

use super::{ca::require_connect, intentions::default_policy};
use crate::{
    call::{Call, read::Read},
    error::Failure,
    request::decode::UNDECODABLE,
    response::reply::Reply,
};

/// `GET /v1/agent/connect/plan/ID`: returns the plan of a proxy registered with this agent.
pub(super) async fn registered(call: Call) -> Result<Reply, Failure> {
    let id = call.named("Missing proxy ID")?;
    let tenancy = Tenancy {
        partition: call.scope().own_partition(),
        namespace: call.scope().one_local_namespace()?,
    };
    let node = call.api.agent().local().node().node.clone();
    answer(&call, Who::Registered { tenancy, node, id }).await
}

/// `POST /v1/agent/connect/plan`: returns the plan of the unregistered proxy described in the body.
pub(super) async fn described(call: Call) -> Result<Reply, Failure> {
    let sidecar: Sidecar = serde_json::from_slice(call.bytes()?)
        .map_err(|error| Failure::undecodable(UNDECODABLE, &error))?;
    answer(&call, Who::Described(sidecar)).await
}

async fn answer(call: &Call, who: Who) -> Result<Reply, Failure> {
    require_connect(call)?;
    let query = mesh::Question { who, default: default_policy(call) };
    let Read { answer, meta } = call.read(&query).await?;
    let plan = answer.value();
    if let Err(NoPlan::Denied(sidecar)) = plan {
        // Yields the 403 that names the missing permission.
        call.cluster().require(&call.caller, &sidecar.requires())?;
        return Err(Failure::new(http::StatusCode::FORBIDDEN, "Permission denied".to_owned()));
    }
    let plan = plan.as_ref().map_err(|reason| Failure::not_found(reason.to_string()))?;
    call.cluster().require(&call.caller, &plan.requires())?;
    Ok(call.json(plan)?.with_meta(&meta))
}
