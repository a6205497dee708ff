//! The body of `PUT /v1/coordinate/update`.

use model::{NodeCoordinate, NodeName, Str, coordinate::Coordinate};
use syntax::decoder::Fields;

use crate::{
    error::HttpError,
    request::{read_options::require_local_datacenter, tenancy::BodyTenancy},
};

/// A node's network coordinate, as submitted by a client.
#[derive(Debug)]
pub(crate) struct Body {
    datacenter: Str,
    partition: Str,
    node: NodeName,
    segment: Str,
    coord: Coordinate,
}

pub(crate) fn read(fields: &mut Fields<'_, '_>) -> Body {
    fields.ignore(&["Token"]);
    Body {
        datacenter: fields.text("Datacenter"),
        partition: fields.text("Partition"),
        node: fields.text("Node").into(),
        segment: fields.text("Segment"),
        coord: fields.nested("Coord", read_coordinate).unwrap_or_default(),
    }
}

fn read_coordinate(fields: &mut Fields<'_, '_>) -> Coordinate {
    Coordinate {
        vec: fields.numbers("Vec"),
        error: fields.number("Error"),
        adjustment: fields.number("Adjustment"),
        height: fields.number("Height"),
    }
}

impl Body {
    /// Checks the body's datacenter and resolves its partition.
    pub(crate) fn resolve(
        self,
        datacenter: &str,
        partition: impl FnOnce(BodyTenancy<'_>) -> Result<Str, HttpError>,
    ) -> Result<NodeCoordinate, HttpError> {
        let Self { datacenter: body_datacenter, partition: body_partition, node, segment, coord } =
            self;
        require_local_datacenter(&body_datacenter, datacenter)?;
        let partition = partition(BodyTenancy::new(&body_partition, ""))?;
        Ok(NodeCoordinate { node, segment, partition, coord })
    }
}
