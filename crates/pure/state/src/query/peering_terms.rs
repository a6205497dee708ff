//! Queries for the terms of peers.

use std::sync::Arc;

use model::{
    PeerName, Str, Tenancy,
    acl::{Access::Read, Permission, Required, Resource},
    peering::PeeringTerms,
    tenancy::ALL_PARTITIONS,
};
use serde::{Deserialize, Serialize};

use super::{Filter, KeyListPolicy, StoreQuery};
use crate::{Key, Reader, keys::peering_key};

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PeeringTermsGet {
    pub partition: Str,
    pub name: PeerName,
}

impl StoreQuery for PeeringTermsGet {
    type Rows = Option<Arc<PeeringTerms>>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        reader.peering_terms(&self.partition, &self.name)
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        read_permission(&self.partition)
    }

    fn filter(&self) -> Filter<Self> {
        Filter::none()
    }
}

/// Query for the terms in a partition, or for those that the caller may read in [`ALL_PARTITIONS`].
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PeeringTermsList {
    pub partition: Str,
}

impl StoreQuery for PeeringTermsList {
    type Rows = Vec<Arc<PeeringTerms>>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        let prefix = match &*self.partition {
            ALL_PARTITIONS => Key::of(&[]),
            partition => Key::of(&[partition]),
        };
        let rows = reader.range(&reader.store.peering_terms, &prefix);
        rows.into_iter().map(|(_, row)| row.clone()).collect()
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        match &*self.partition {
            ALL_PARTITIONS => Required::Nothing,
            partition => read_permission(partition),
        }
    }

    fn filter(&self) -> Filter<Self> {
        if &*self.partition != ALL_PARTITIONS {
            return Filter::none();
        }
        Filter::<Self>::with(|_, rows, acl| {
            acl.retain(rows, |row| acl.allows(&read_permission(&row.partition)))
        })
    }
}

fn read_permission(partition: &str) -> Required {
    Permission::unnamed(Resource::Peering, Read, &Tenancy::of_partition(partition))
}

impl Reader<'_> {
    /// Returns a peer's terms, regardless of ACLs.
    pub fn peering_terms(&self, partition: &str, name: &str) -> Option<Arc<PeeringTerms>> {
        self.get(&self.store.peering_terms, &peering_key(partition, name)).cloned()
    }

    pub fn is_suspended(&self, partition: &str, name: &str) -> bool {
        self.peering_terms(partition, name).is_some_and(|terms| terms.suspended)
    }
}
