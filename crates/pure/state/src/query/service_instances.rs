//! The incremental form of the query for a service's instances.

use model::{
    CheckServiceNode, Scope, Str, Tenancy,
    acl::{Authorizer, Required},
};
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
        let is_hidden = |instance: &CheckServiceNode| {
            is_denied || self.authorizer.is_some_and(|it| !instance.is_visible_to(it))
        };
        read_set(self, query, previous, &is_hidden)
    }
}

/// Like [`Reader::instance_set`], but includes the instances that the token may dial without being
/// allowed to read them. Return only their endpoints to the caller.
pub fn dialable_instances(
    reader: &Reader<'_>,
    query: &ServiceQuery,
    previous: Option<&InstanceSet>,
) -> InstanceSet {
    match dialing_authorizer(reader, &query.scope, &query.namespace, &query.name) {
        Some(acl) if query.connect => {
            read_set(reader, query, previous, &|instance| acl.denies_instance(instance))
        }
        _ => reader.instance_set(query, previous),
    }
}

/// Like [`dialable_instances`], for [`Reader::mesh_registrations`].
pub fn dialable_registrations(
    reader: &Reader<'_>,
    scope: &Scope,
    namespace: &Str,
    name: &str,
) -> Vec<CheckServiceNode> {
    // This read records the dependency in both cases.
    let visible = reader.mesh_registrations(scope, namespace, name);
    let Some(acl) = dialing_authorizer(reader, scope, namespace, name) else { return visible };
    let mut all = Reader::new(reader.store).mesh_registrations(scope, namespace, name);
    all.retain(|instance| !acl.denies_instance(instance));
    all
}

/// Returns the reader's authorizer if it has implied access to the service's endpoints.
fn dialing_authorizer<'s>(
    reader: &Reader<'s>,
    scope: &Scope,
    namespace: &Str,
    name: &str,
) -> Option<&'s Authorizer> {
    let authorizer = reader.authorizer?;
    let tenancy = Tenancy { partition: scope.partition.clone(), namespace: namespace.clone() };
    (scope.is_local() && authorizer.can_dial(&tenancy, name)).then_some(authorizer)
}

fn read_set(
    reader: &Reader<'_>,
    query: &ServiceQuery,
    previous: Option<&InstanceSet>,
    is_hidden: &dyn Fn(&CheckServiceNode) -> bool,
) -> InstanceSet {
    let select = |instance: &CheckServiceNode| {
        if !query.matches_tags(&instance.service) {
            Selection::Excluded
        } else if is_hidden(instance) {
            Selection::FilteredByAcls
        } else {
            Selection::Included
        }
    };
    let mut groups = vec![query.group()];
    groups.extend(terminating_gateways(reader, query));
    InstanceSet::read(reader, &groups, &select, previous)
}
