//! The recent calls between services.

use std::time::Duration;

use model::{Str, tenancy::ALL_NAMESPACES};
use troubleshoot::pairs::TrafficQuery;

use crate::{call::Call, error::HttpError, response::reply::Reply};

/// Time to wait for each inquiry about calls that a server sends to a peer. It includes a margin.
const INQUIRY_TIME: Duration = Duration::from_millis(300);
const MAX_AWAITED_INQUIRIES: u32 = 6;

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
        lists_changes: true,
        only_failing: match call.params.get("status") {
            "" => false,
            "failing" => true,
            _ => return Err(HttpError::bad_request("invalid status; use failing, or omit it")),
        },
    };
    let (mut list, mut meta) = call.read_non_blocking(&query).await?.into_parts();
    if list.pairs_without_peer_reply > 0 {
        // The first read has made the server ask the peers, so wait for their replies and read
        // again.
        let inquiries = list.pairs_without_peer_reply.min(MAX_AWAITED_INQUIRIES);
        tokio::time::sleep(INQUIRY_TIME * (inquiries + 1)).await;
        (list, meta) = call.read_non_blocking(&query).await?.into_parts();
    }
    Ok(call.json(&list)?.with_meta(&meta))
}
