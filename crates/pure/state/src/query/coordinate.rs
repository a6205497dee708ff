//! Network coordinate queries.

use std::sync::Arc;

use model::{
    NodeCoordinate, Scope, Str, Tenancy,
    acl::{Access::Read, Permission, Required, Resource},
};
use serde::{Deserialize, Serialize};

use super::{Filter, KeyListPolicy, StoreQuery};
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
    pub node: Str,
}

impl StoreQuery for NodeCoordinates {
    type Rows = Vec<Arc<NodeCoordinate>>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        reader.coordinates_of_node(&self.partition, &self.node)
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Permission::named(Resource::Node, Read, &Tenancy::of_partition(&self.partition), &self.node)
    }

    fn filter(&self) -> Filter<Self> {
        Filter::none()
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
