//! `/v1/coordinate/…`: network coordinates.

use std::sync::Arc;

use http::StatusCode;
use model::{NodeCoordinate, coordinate::Coordinate, member::MemberStatus};
use serde_json::json;
use state::{Command, query};

use crate::{
    call::Call,
    error::HttpError,
    request::decode::{DECODE_FAILED, coordinate},
    response::reply::Reply,
};

/// `/v1/coordinate/datacenters`: lists this datacenter's living servers. There is no WAN pool in
/// which to measure, so each has the initial coordinate.
pub(super) async fn datacenters(call: Call) -> Result<Reply, HttpError> {
    require_coordinates(&call)?;
    let members = call.api.agent().pool().members();
    let servers = members
        .values()
        .filter(|member| member.status == MemberStatus::Alive && member.server_address().is_some())
        .map(|server| json!({"Node": server.name, "Segment": "", "Coord": Coordinate::default()}));
    call.json(&[json!({
        "Datacenter": call.datacenter(),
        "AreaID": "wan",
        "Coordinates": servers.collect::<Vec<_>>(),
    })])
}

/// `/v1/coordinate/nodes`
pub(super) async fn nodes(call: Call) -> Result<Reply, HttpError> {
    require_coordinates(&call)?;
    let query = query::CoordinateList { partition: call.partition()? };
    let (rows, meta) = call.read(&query).await?.into_parts();
    Ok(call.json(&filter_by_segment(&call, rows))?.with_meta(&meta))
}

/// `/v1/coordinate/node/NAME`: responds with an empty 404 if the node has no coordinates.
pub(super) async fn node(call: Call) -> Result<Reply, HttpError> {
    require_coordinates(&call)?;
    let query = query::NodeCoordinates {
        partition: call.partition()?,
        node: call.path_suffix.as_str().into(),
    };
    let (rows, meta) = call.read(&query).await?.into_parts();
    let rows = filter_by_segment(&call, rows);
    let reply =
        if rows.is_empty() { Reply::from_status(StatusCode::NOT_FOUND) } else { call.json(&rows)? };
    Ok(reply.with_meta(&meta))
}

/// `PUT /v1/coordinate/update`
pub(super) async fn update(call: Call) -> Result<Reply, HttpError> {
    require_coordinates(&call)?;
    let body = call.decode_body(DECODE_FAILED, coordinate::read)?;
    call.require_datacenter()?;
    let row =
        body.resolve(call.datacenter(), |name| call.scope().partition_with_body(name.partition.1))?;
    call.apply_command(Command::CoordinatesPut(vec![row])).await?;
    Ok(Reply::empty_ok())
}

fn require_coordinates(call: &Call) -> Result<(), HttpError> {
    if call.api.agent().startup_config().coordinates {
        Ok(())
    } else {
        Err(HttpError::new(StatusCode::UNAUTHORIZED, "Coordinate support disabled"))
    }
}

/// Filters coordinates by `?segment=`, if given.
fn filter_by_segment(call: &Call, mut rows: Vec<Arc<NodeCoordinate>>) -> Vec<Arc<NodeCoordinate>> {
    if call.params.has("segment") {
        rows.retain(|row| *row.segment == *call.params.get("segment"));
    }
    rows
}
