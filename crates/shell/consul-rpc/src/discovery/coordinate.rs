//! `Coordinate.*`.

use std::sync::Arc;

use consul_format::{GoValue, decode, encode, go};
use model::{NodeCoordinate, coordinate::Coordinate, member::MemberStatus, tenancy::default_name};
use server::{QueryResult, UpdateCoordinate};
use state::query;

use super::request::{param, text};
use crate::{call::Call, error::Error, reply::Reply};

pub(super) async fn update(call: &Call) -> Result<Reply, Error> {
    let body = call.body();
    let row = NodeCoordinate {
        node: text(&body, "Node")?.into(),
        segment: text(&body, "Segment")?.into(),
        partition: default_name(),
        coord: decode::row(body.field("Coord")).map_err(|_| "invalid coordinate")?,
    };
    call.operate(UpdateCoordinate(row)).await?;
    Ok(Reply::empty())
}

/// Lists this datacenter with its living servers. There is no WAN pool that would measure
/// distances, so every server has the default coordinate.
pub(super) async fn list_datacenters(call: &Call) -> Result<Reply, Error> {
    let members = call.agent.pool().members();
    let servers = members
        .values()
        .filter(|member| member.status == MemberStatus::Alive && member.server_address().is_some());
    let coordinates = GoValue::list(servers.map(|server| {
        encode::coordinate(&NodeCoordinate {
            node: (&*server.name).into(),
            segment: "".into(),
            partition: default_name(),
            coord: Coordinate::default(),
        })
    }));
    let local =
        go! { "Datacenter": call.datacenter(), "AreaID": "wan", "Coordinates": coordinates };
    Ok(Reply::value(vec![local]))
}

pub(super) async fn list_nodes(call: &Call) -> Result<Reply, Error> {
    Ok(reply(&call.read(&query::CoordinateList { partition: default_name() }).await?))
}

pub(super) async fn node(call: &Call) -> Result<Reply, Error> {
    let query = query::NodeCoordinates { partition: default_name(), node: param(call, "Node")? };
    Ok(reply(&call.read(&query).await?))
}

fn reply(read: &QueryResult<Vec<Arc<NodeCoordinate>>>) -> Reply {
    Reply::cached(read, "Coordinates", "consul-coordinates", |rows| {
        GoValue::list(rows.iter().map(|row| encode::coordinate(row)))
    })
}
