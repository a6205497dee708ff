//! Queries for the terms and the groups of peers.

use std::sync::Arc;

use model::{
    PeerName, Str, Tenancy,
    acl::{Access::Read, Permission, Required, Resource},
    peering::{GroupStatus, PeeringTerms, group_reference, referenced_group},
    tenancy::ALL_PARTITIONS,
};
use serde::{Deserialize, Serialize};

use super::{Filter, KeyListPolicy, StoreQuery};
use crate::{
    Key, Reader,
    apply::peering_history,
    keys::peering_key,
    peer_groups::{self, group_terms, own_terms},
};

/// Query for the terms stored under a name, without those of its group.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PeeringTermsGet {
    pub partition: Str,
    pub name: PeerName,
}

impl StoreQuery for PeeringTermsGet {
    type Rows = Option<Arc<PeeringTerms>>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        own_terms(reader, &self.partition, &self.name)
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

/// Query for the group of a peer, or for the group that `name` refers to. The result is `None` only
/// if access is denied.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PeerGroupGet {
    pub partition: Str,
    pub name: PeerName,
}

impl StoreQuery for PeerGroupGet {
    type Rows = Option<GroupStatus>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        let Self { partition, name } = self;
        let mut status = GroupStatus::default();
        if let Some(group) = referenced_group(name) {
            status.group = Some(group.into());
            status.members = Some(peer_groups::members(reader, partition, group));
            status.unused = !peer_groups::is_named(reader, partition, group);
        } else {
            status.group = peer_groups::group_of(reader, partition, name);
            status.former_group = former_group(reader, partition, name);
            let former = status.former_group.as_deref();
            status.former_group_restricts =
                former.is_some_and(|group| peer_groups::restricts(reader, partition, group));
        }
        let reference = status.group.as_deref().map(group_reference);
        status.terms = reference.and_then(|name| own_terms(reader, partition, &name));
        Some(status)
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        read_permission(&self.partition)
    }

    fn filter(&self) -> Filter<Self> {
        Filter::none()
    }
}

fn former_group(reader: &Reader<'_>, partition: &str, peer: &str) -> Option<Str> {
    let key = peering_key(partition, peer);
    if let Some(group) = reader.get(&reader.store.former_groups, &key) {
        return Some(Str::clone(group));
    }
    // A peering that was terminated before `FORMER_GROUPS_VERSION` has only its history.
    let row = reader.get(&reader.store.peerings, &key)?;
    peering_history::final_group(reader.store, &row.peering)
}

fn read_permission(partition: &str) -> Required {
    Permission::unnamed(Resource::Peering, Read, &Tenancy::of_partition(partition))
}

impl Reader<'_> {
    /// Returns the terms in effect for a peer, including its group's, regardless of ACLs.
    pub fn peering_terms(&self, partition: &str, name: &str) -> Option<Arc<PeeringTerms>> {
        let own = own_terms(self, partition, name);
        let Some(group) = group_terms(self, partition, name) else { return own };
        let none = PeeringTerms::new(group.partition.clone(), PeerName::of(name).folded());
        Some(Arc::new(own.as_deref().unwrap_or(&none).with_group(&group)))
    }

    pub fn is_suspended(&self, partition: &str, name: &str) -> bool {
        let both = [own_terms(self, partition, name), group_terms(self, partition, name)];
        both.iter().flatten().any(|terms| terms.suspended)
    }
}
