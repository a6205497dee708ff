//! The queries for removed hosts, and for the denials of their certificates.

use std::sync::Arc;

use model::{
    Tenancy,
    acl::{Access::Read, Permission, Required, Resource},
    join::{Denial, Removal},
};
use serde::{Deserialize, Serialize};

use super::{Filter, KeyListPolicy, StoreQuery};
use crate::{Key, Reader};

impl<'s> Reader<'s> {
    /// Returns the records of removed hosts in all partitions, regardless of ACLs.
    pub fn removals(&self) -> Vec<&'s Arc<Removal>> {
        let rows = self.range(&self.store.removals, &Key::of(&[]));
        rows.into_iter().map(|(_, removal)| removal).collect()
    }

    /// Returns this cluster's live denials in the order of their host IDs, regardless of ACLs.
    pub fn denials(&self) -> Vec<Denial> {
        let mut denials: Vec<_> = self.removals().iter().filter_map(|it| it.denial()).collect();
        denials.sort_by_key(|denial| denial.host);
        denials
    }
}

/// Query for the records of removed hosts in all partitions.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RemovalList;

impl StoreQuery for RemovalList {
    type Rows = Vec<Arc<Removal>>;

    const CACHEABLE: bool = true;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        reader.removals().into_iter().cloned().collect()
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Permission::unnamed(Resource::Operator, Read, &Tenancy::default())
    }

    fn filter(&self) -> Filter<Self> {
        Filter::none()
    }
}
