//! `GET /v1/agent/connect/ca/leaf/SERVICE`: a service's leaf certificate.

use mesh::plan::Identity;
use model::{Tenancy, intention::Service};

use super::ca::require_connect;
use crate::{call::Call, error::HttpError, response::reply::Reply, shape::leaf::ServiceLeaf};

/// Returns the leaf certificate. With `?index=`, blocks until it is replaced.
pub(super) async fn leaf(call: Call) -> Result<Reply, HttpError> {
    require_connect(&call)?;
    let name = call.required_suffix("Missing service name")?;
    let request = call.read_options()?;
    let tenancy = Tenancy {
        partition: call.scope().agent_partition(),
        namespace: call.scope().single_local_namespace()?,
    };
    let service = Service { name: name.into(), tenancy };
    let cached = call.api.cached_queries().record_local(("leaf", &service));
    let leaf_cache = call.api.agent().leaf_certs();
    let identity = Identity::Service(service.clone());
    let leaf = match request.min_index {
        0 => leaf_cache.get(&call.caller, &identity).await?,
        index => {
            let wait = request.to_read_options(rand::random()).wait;
            tokio::select! {
                leaf = leaf_cache.get_blocking(&call.caller, &identity, index, wait) => leaf?,
                () = call.api.stopping() => return Err(HttpError::shutting_down()),
            }
        }
    };
    let reply = call.json(&ServiceLeaf::new(&service.name, &leaf))?;
    Ok(reply.with_header("x-consul-index", &leaf.index.to_string()).with_cache_status(cached))
}
