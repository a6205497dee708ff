//! The body of `PUT /v1/coordinate/update`.

use model::{NodeCoordinate, Str, coordinate::Coordinate};
use syntax::decoder::Fields;

use crate::{
    error::Failure,
    request::{read_options::require_own, tenancy::InBody},
};

/// A node's network coordinate, as submitted by a client.
#[derive(Debug)]
pub(crate) struct Body {
    datacenter: Str,
    partition: Str,
    node: Str,
    segment: Str,
    coord: Coordinate,
}

pub(crate) fn read(fields: &mut Fields<'_, '_>) -> Body {
    fields.ignore(&["Token"]);
    Body {
        datacenter: fields.text("Datacenter"),
        partition: fields.text("Partition"),
        node: fields.text("Node"),
        segment: fields.text("Segment"),
        coord: fields.nested("Coord", coordinate).unwrap_or_default(),
    }
}

fn coordinate(fields: &mut Fields<'_, '_>) -> Coordinate {
    Coordinate {
        vec: fields.numbers("Vec"),
        error: fields.number("Error"),
        adjustment: fields.number("Adjustment"),
        height: fields.number("Height"),
    }
}

impl Body {
    /// Validates the body and resolves its partition.
    pub(crate) fn accept(
        self,
        datacenter: &str,
        partition: impl FnOnce(InBody<'_>) -> Result<Str, Failure>,
    ) -> Result<NodeCoordinate, Failure> {
        let Self { datacenter: named, partition: within, node, segment, coord } = self;
        require_own(&named, datacenter)?;
        coord.validate().map_err(|error| Failure::internal(error.to_string()))?;
        let partition = partition(InBody::new(&within, ""))?;
        Ok(NodeCoordinate { node, segment, partition, coord })
    }
}
