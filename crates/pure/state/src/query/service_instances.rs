//! The incremental form of the query for a service's instances.

use model::{CheckServiceNode, acl::Required};
use serde::{Deserialize, Serialize};

use super::{
    AclFilter, AclVisible, Filter, KeyListPolicy, Rows, StoreQuery, gateway::terminating_gateways,
};
use crate::{
    Reader, ServiceQuery,
    feed::{InstanceSet, Selection},
};

/// A [`ServiceQuery`] whose result follows the change feed. The query and its result are serialized
/// like those of the wrapped query.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ServiceInstances(pub ServiceQuery);

impl StoreQuery for ServiceInstances {
    type Rows = InstanceSet;

    const CACHEABLE: bool = true;
    const INCREMENTAL: bool = true;

    fn read(&self, reader: &Reader<'_>) -> InstanceSet {
        self.0.read(reader).into()
    }

    fn update(&self, previous: Option<&InstanceSet>, reader: &Reader<'_>) -> InstanceSet {
        reader.instance_set(&self.0, previous)
    }

    fn permissions(&self, key_list: KeyListPolicy) -> Required {
        self.0.permissions(key_list)
    }

    fn filter(&self) -> Filter<Self> {
        Filter::<Self>::with(|_, rows, acl| acl.retain_visible(rows.to_vec()).into())
            .unless(|rows, authorizer| rows.iter().all(|row| row.is_visible_to(authorizer)))
    }
}

impl Rows for InstanceSet {
    fn denied() -> Self {
        Self::default()
    }

    fn size(&self) -> usize {
        self.len() + self.hidden_count()
    }
}

impl Reader<'_> {
    /// Like [`Self::query`], but rereads only the instances that have changed since `previous`,
    /// which must be a result of the same query with the same permissions, of any age.
    pub fn instance_set(
        &self,
        query: &ServiceQuery,
        previous: Option<&InstanceSet>,
    ) -> InstanceSet {
        let is_denied = AclFilter::from_reader(self)
            .is_some_and(|acl| !acl.allows(&query.permissions(KeyListPolicy::Disabled)));
        self.mark_filtered(is_denied);
        let select = |instance: &CheckServiceNode| {
            if !query.matches_tags(&instance.service) {
                Selection::Excluded
            } else if is_denied || self.authorizer.is_some_and(|it| !instance.is_visible_to(it)) {
                Selection::FilteredByAcls
            } else {
                Selection::Included
            }
        };
        let mut groups = vec![query.group()];
        groups.extend(terminating_gateways(self, query));
        InstanceSet::read(self, &groups, &select, previous)
    }
}
