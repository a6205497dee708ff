//! Network coordinate queries.

use std::{collections::BTreeSet, sync::Arc};

use model::{
    NodeCoordinate, NodeName, Scope, Str, Tenancy,
    acl::{Access::Read, Permission, Required, Resource},
    coordinate::Distances,
};
use serde::{Deserialize, Serialize};

use super::{Filter, KeyListPolicy, LeaderView, Query, StoreQuery};
use crate::{
    Reader,
    keys::{coordinate_key, scope_prefix},
};

/// Query for the coordinates of all nodes.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CoordinateList {
    pub partition: Str,
}

impl StoreQuery for CoordinateList {
    type Rows = Vec<Arc<NodeCoordinate>>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        let prefix = scope_prefix(&Scope::local(&self.partition));
        let rows = reader.range(&reader.store.coordinates, &prefix);
        rows.into_iter().map(|(_, row)| row.clone()).collect()
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn filter(&self) -> Filter<Self> {
        Filter::visible_rows()
    }
}

/// Query for the coordinates of a node, one per network segment.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct NodeCoordinates {
    pub partition: Str,
    pub node: NodeName,
}

impl StoreQuery for NodeCoordinates {
    type Rows = Vec<Arc<NodeCoordinate>>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        reader.coordinates_of_node(&self.partition, &self.node)
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Permission::named(
            Resource::Node,
            Read,
            &Tenancy::of_partition(&self.partition),
            self.node.as_shared(),
        )
    }

    fn filter(&self) -> Filter<Self> {
        Filter::none()
    }
}

/// Query for the order of `nodes` by estimated round-trip time from another node. It needs no
/// permission on `from`, because it reveals only relative distances.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct NodesByDistance {
    pub tenancy: Tenancy,
    pub from: NodeName,
    pub nodes: BTreeSet<NodeName>,
}

impl Query for NodesByDistance {
    /// Groups of equally distant nodes, nearest first. Nodes that are hidden by ACLs or have no
    /// known distance are omitted.
    type Output = Vec<Vec<NodeName>>;

    fn run(&self, reader: &Reader<'_>, _: &dyn LeaderView) -> Self::Output {
        let Tenancy { partition, namespace } = &self.tenancy;
        let scope = Scope::local(partition);
        let is_visible = |node: &&NodeName| {
            reader.authorizer.is_none_or(|acl| acl.can_read_node_in(&scope, namespace, node))
        };
        let nodes = self.nodes.iter().filter(is_visible);
        let coordinates: Vec<_> = nodes
            .clone()
            .chain([&self.from])
            .flat_map(|node| reader.coordinates_of_node(partition, node))
            .collect();
        let Some(distances) = Distances::new(&self.from, &coordinates) else { return Vec::new() };
        // Differences below one nanosecond are ignored.
        let with_nanos =
            |node: &NodeName| Some(((distances.distance_to(node)? * 1e9) as u64, node.clone()));
        let mut known: Vec<(u64, NodeName)> = nodes.filter_map(with_nanos).collect();
        known.sort();
        let groups = known.chunk_by(|left, right| left.0 == right.0);
        groups.map(|group| group.iter().map(|(_, node)| node.clone()).collect()).collect()
    }

    fn required_permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn is_filtered(&self) -> bool {
        true
    }

    fn is_cacheable(&self) -> bool {
        false
    }

    fn row_count(groups: &Self::Output) -> usize {
        groups.iter().map(Vec::len).sum()
    }
}

impl Reader<'_> {
    pub(crate) fn coordinates_of_node(
        &self,
        partition: &str,
        node: &str,
    ) -> Vec<Arc<NodeCoordinate>> {
        let prefix = coordinate_key(&Scope::local(partition), node, None);
        let rows = self.range(&self.store.coordinates, &prefix);
        rows.into_iter().map(|(_, row)| row.clone()).collect()
    }
}
