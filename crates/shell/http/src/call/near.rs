//! `?near=NODE`: sorts results by estimated round-trip time.

use std::collections::BTreeMap;

use model::{NodeName, Tenancy, prepared_query::NEAR_AGENT};
use server::Encodings;
use state::query::NodesByDistance;

use crate::{
    call::{Call, body_cache::BodyCache},
    error::HttpError,
    response::reply::Reply,
};

/// Sorts rows by their distance from a reference node.
pub(crate) struct DistanceSorter<'c> {
    call: &'c Call,
    node: NodeName,
    tenancy: Tenancy,
}

impl DistanceSorter<'_> {
    /// Sorts rows nearest first. Rows with unknown distance come last and keep their order. `node`
    /// returns a row's node name.
    pub(crate) async fn sort<T>(
        &self,
        rows: &mut [T],
        node: impl Fn(&T) -> &NodeName,
    ) -> Result<(), HttpError> {
        let nodes = rows.iter().map(&node).cloned().collect();
        let query =
            NodesByDistance { tenancy: self.tenancy.clone(), from: self.node.clone(), nodes };
        let request = self.call.read_options()?.non_blocking().stale();
        let (groups, _) = Box::pin(self.call.query(&query, request)).await?.into_parts();
        sort_by_distance(rows, groups, node);
        Ok(())
    }
}

/// Sorts rows in the order of `groups`, the result of a [`NodesByDistance`] query.
pub fn sort_by_distance<T>(
    rows: &mut [T],
    groups: Vec<Vec<NodeName>>,
    node: impl Fn(&T) -> &NodeName,
) {
    let ranked =
        |(rank, group): (usize, Vec<NodeName>)| group.into_iter().map(move |node| (node, rank));
    let ranks: BTreeMap<NodeName, usize> =
        groups.into_iter().enumerate().flat_map(ranked).collect();
    rows.sort_by_cached_key(|row| ranks.get(node(row)).copied().unwrap_or(usize::MAX));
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
        let (scope, namespace) = self.scope().catalog_namespace_for_list()?;
        let tenancy = Tenancy { partition: scope.partition, namespace };
        Ok(Some(DistanceSorter { call: self, node, tenancy }))
    }

    /// Like [`BodyCache::reply_filtered`], but bypasses the cache if `?near` makes the order
    /// specific to this request.
    pub(crate) async fn cached_json_unless_near(
        &self,
        encodings: &Encodings,
        shape: &'static str,
        serialize: impl Future<Output = Result<Vec<u8>, HttpError>>,
    ) -> Result<Reply, HttpError> {
        match self.distance_sorter()? {
            None => BodyCache::new(encodings, shape, &self.params).reply_filtered(serialize).await,
            Some(_) => Ok(Reply::from_json_bytes(serialize.await?.into())),
        }
    }
}
