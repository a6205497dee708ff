//! `?near=NODE`: sorts results by estimated round-trip time.

use std::collections::BTreeSet;

use model::{Caller, Str, coordinate::Distances, prepared_query::NEAR_AGENT};
use server::Encodings;
use state::query;

use crate::{call::Call, error::HttpError, response::reply::Reply};

/// Sorts rows by their distance from a reference node.
pub(crate) struct DistanceSorter<'c> {
    call: &'c Call,
    node: Str,
    partition: Str,
}

impl DistanceSorter<'_> {
    /// Sorts rows nearest first. Rows with unknown distance keep their order. `node` returns a
    /// row's node name.
    pub(crate) fn sort<T>(&self, rows: &mut [T], node: impl Fn(&T) -> &str) {
        let nodes: BTreeSet<&str> = rows.iter().map(&node).chain([&*self.node]).collect();
        // Read the coordinates with the agent's privileges instead of the caller's. This is safe
        // because the sort order reveals only relative distances.
        let coordinates = |node: &str| {
            let (partition, node) = (self.partition.clone(), node.into());
            let query = query::NodeCoordinates { partition, node };
            self.call.cluster().query_stale(&Caller::Agent, &query).unwrap_or_default()
        };
        let coordinates: Vec<_> = nodes.into_iter().flat_map(coordinates).collect();
        if let Some(distances) = Distances::new(&self.node, &coordinates) {
            distances.sort(rows, node);
        }
    }
}

impl Call {
    /// Returns a sorter for the node named in `?near`. Returns `None` if `?near` is absent, or if
    /// the request reads a peer's nodes, because imported nodes have no coordinates.
    pub(crate) fn distance_sorter(&self) -> Result<Option<DistanceSorter<'_>>, HttpError> {
        let node = match self.params.get("near") {
            "" => return Ok(None),
            _ if !self.peer().is_empty() => return Ok(None),
            NEAR_AGENT => self.api.agent().local().node().node.clone(),
            name => name.into(),
        };
        Ok(Some(DistanceSorter { call: self, node, partition: self.partition()? }))
    }

    /// Like [`Self::cached_json_filtered`], but bypasses the cache if `?near` makes the order
    /// specific to this request.
    pub(crate) async fn cached_json_unless_near(
        &self,
        encodings: &Encodings,
        shape: &'static str,
        serialize: impl Future<Output = Result<Vec<u8>, HttpError>>,
    ) -> Result<Reply, HttpError> {
        match self.distance_sorter()? {
            None => self.cached_json_filtered(encodings, shape, serialize).await,
            Some(_) => Ok(Reply::from_json_bytes(serialize.await?.into())),
        }
    }
}
