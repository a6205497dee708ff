//! `GET /v1/agent/connect/ca/leaf/SERVICE`: a service's leaf certificate.

use model::{Tenancy, intention::Service};

use super::ca::require_connect;
use crate::{call::Call, error::Failure, response::reply::Reply, shape::leaf::ServiceLeaf};

/// Returns the leaf certificate. With `?index=`, blocks until it is replaced.
pub(super) async fn leaf(call: Call) -> Result<Reply, Failure> {
    require_connect(&call)?;
    let name = call.named("Missing service name")?;
    let request = call.read_request()?;
    let tenancy = Tenancy {
        partition: call.scope().own_partition(),
        namespace: call.scope().one_local_namespace()?,
    };
    let service = Service { name, tenancy };
    let cached = call.api.questions().lookup(("leaf", &service));
    let leaves = call.api.agent().leaves();
    let leaf = match request.min_index {
        0 => leaves.get(&call.caller, &service).await?,
        index => {
            let wait = request.options(rand::random()).wait;
            tokio::select! {
                leaf = leaves.get_after(&call.caller, &service, index, wait) => leaf?,
                () = call.api.stopping() => return Err(Failure::shutting_down()),
            }
        }
    };
    let reply = call.json(&ServiceLeaf::new(&service.name, &leaf))?;
    Ok(reply.with_header("x-consul-index", &leaf.index.to_string()).with_cached(cached))
}
