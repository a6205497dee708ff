//! The recent calls between services.

use model::{Str, tenancy::ALL_NAMESPACES};
use troubleshoot::pairs::TrafficQuery;

use crate::{call::Call, error::HttpError, response::reply::Reply};

/// `GET /v1/connect/traffic`. It does not block, because the figures have no index.
pub(super) async fn list(call: Call) -> Result<Reply, HttpError> {
    let tenancy = call.scope().tenancy_for_list()?;
    let param = |name| Str::from(call.params.get(name));
    let query = TrafficQuery {
        partition: tenancy.partition,
        datacenter: call.api.agent().config().node.datacenter.as_str().into(),
        namespace: Some(tenancy.namespace).filter(|it| &**it != ALL_NAMESPACES).unwrap_or_default(),
        service: param("service"),
        source: param("source"),
        destination: param("destination"),
        peer: param("peer"),
        only_failing: match call.params.get("status") {
            "" => false,
            "failing" => true,
            _ => return Err(HttpError::bad_request("invalid status; use failing, or omit it")),
        },
    };
    let (list, meta) = call.read_non_blocking(&query).await?.into_parts();
    Ok(call.json(&list)?.with_meta(&meta))
}
