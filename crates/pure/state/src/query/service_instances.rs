//! The incremental form of the query for a service's instances.

use model::{
    CheckServiceNode,
    acl::{Authorizer, Required},
};
use serde::{Deserialize, Serialize};

use super::{AclFilter, AclVisible, KeyListPolicy, LeaderView, Query, StoreQuery};
use crate::{
    Reader, ServiceQuery,
    feed::{InstanceSet, Selection},
};

/// A [`ServiceQuery`] whose result follows the change feed. The query and its result are serialized
/// like those of the wrapped query.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ServiceInstances(pub ServiceQuery);

impl Query for ServiceInstances {
    type Output = InstanceSet;

    const IS_INCREMENTAL: bool = true;

    fn run(&self, reader: &Reader<'_>, _: &dyn LeaderView) -> InstanceSet {
        reader.instance_set(&self.0, None)
    }

    fn refresh(
        &self,
        previous: &InstanceSet,
        reader: &Reader<'_>,
        _: &dyn LeaderView,
    ) -> InstanceSet {
        reader.instance_set(&self.0, Some(previous))
    }

    fn required_permissions(&self, key_list: KeyListPolicy) -> Required {
        self.0.permissions(key_list)
    }

    fn is_filtered(&self) -> bool {
        true
    }

    fn is_cacheable(&self) -> bool {
        true
    }

    fn row_count(output: &InstanceSet) -> usize {
        output.len() + output.hidden_count()
    }

    fn is_fully_visible(&self, output: &InstanceSet, authorizer: &Authorizer) -> bool {
        output.iter().all(|instance| instance.is_visible_to(authorizer))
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
        groups.extend(self.terminating_gateways(query));
        InstanceSet::read(self, &groups, &select, previous)
    }
}
