//! Service lookups across the members of a sameness group.
//!
//! The query returns the instances of every member. The caller applies its own filters and then
//! calls [`GroupMode::select`], so that a member whose instances are all filtered out is skipped,
//! and lookups with different filters share one cached result.

use std::sync::Arc;

use model::{
    NodeService, QualifiedName, Scope, ServiceName, Str, Tenancy,
    acl::Required,
    catalog::SIDECAR_SUFFIX,
    config_entry::{Entries, GroupMember},
};
use serde::{Deserialize, Serialize};

use super::{AclFilter, Filter, KeyListPolicy, ServiceRows, StoreQuery};
use crate::{Key, Reader, ServiceQuery, apply::peering_outages, feed::InstanceSet};

/// Query for a service's instances at the members of a sameness group, in failover order. Returns
/// `None` if the group does not exist. Members without a readable instance are omitted.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct GroupInstances {
    /// The partition of the group, and the namespace of the service.
    pub tenancy: Tenancy,
    pub group: Str,
    pub service: ServiceName,
    /// See [`ServiceQuery::connect`].
    pub connect: bool,
    /// See [`ServiceQuery::tags`].
    pub tags: Vec<Str>,
}

/// The instances of a service at one member of a sameness group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberInstances<I = InstanceSet> {
    pub scope: Scope,
    /// `true` for a peer whose stream is down or cannot update this service, so that the health of
    /// its instances may be outdated.
    pub is_disconnected: bool,
    pub instances: I,
}

/// The members of a group from which a lookup takes its instances.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupMode {
    /// The first member that has a healthy instance.
    Failover,
    /// Every member that has a healthy instance.
    AllMembers,
}

impl GroupMode {
    /// Returns the positions of the members to use. Disconnected peers are used only if no other
    /// member is usable.
    pub fn select<I>(
        self,
        members: &[MemberInstances<I>],
        is_usable: impl Fn(&I) -> bool,
    ) -> Vec<usize> {
        let max = if self == Self::Failover { 1 } else { members.len() };
        let among = |is_disconnected: bool| -> Vec<usize> {
            let usable = members.iter().enumerate().filter(|(_, member)| {
                member.is_disconnected == is_disconnected && is_usable(&member.instances)
            });
            usable.map(|(position, _)| position).take(max).collect()
        };
        let connected = among(false);
        if connected.is_empty() { among(true) } else { connected }
    }
}

impl GroupInstances {
    fn member_query(&self, scope: &Scope) -> ServiceQuery {
        ServiceQuery {
            scope: scope.clone(),
            namespace: self.tenancy.namespace.clone(),
            name: self.service.clone(),
            connect: self.connect,
            tags: self.tags.clone(),
        }
    }

    fn read_members(
        &self,
        reader: &Reader<'_>,
        read: &dyn Fn(&ServiceQuery) -> InstanceSet,
    ) -> Option<Vec<MemberInstances>> {
        let members = reader.sameness_group(&self.tenancy.partition, &self.group)?.all_members();
        Some(members.iter().filter_map(|member| self.read_member(reader, member, read)).collect())
    }

    fn read_member(
        &self,
        reader: &Reader<'_>,
        member: &GroupMember,
        read: &dyn Fn(&ServiceQuery) -> InstanceSet,
    ) -> Option<MemberInstances> {
        let Tenancy { partition: home, namespace } = &self.tenancy;
        let scope = if member.peer.is_local() {
            Scope::local(&member.partition)
        } else {
            Scope::peer(home, &member.peer)
        };
        if scope.partition != *home
            && !reader.exports(&scope.partition).is_exported_to(home, namespace, &self.service)
        {
            return None;
        }
        let query = self.member_query(&scope);
        let instances = read(&query);
        // Read the outage even if ACLs hide all of the member's instances, so that the result's
        // index does not depend on the caller's permissions.
        let exists = !instances.is_empty() || instances.hidden_count() > 0;
        let is_disconnected =
            exists && (reader.is_disconnected(&scope) || query.is_outdated(reader));
        (!instances.is_empty()).then_some(MemberInstances { scope, is_disconnected, instances })
    }

    /// Applies the ACL rules of a direct lookup at the member.
    fn filter_member(
        &self,
        member: MemberInstances,
        acl: &AclFilter<'_>,
    ) -> Option<MemberInstances> {
        let required = self.member_query(&member.scope).permissions(KeyListPolicy::Disabled);
        let mut member = acl.retain_one(Some(member), |_| acl.allows(&required))?;
        member.instances = acl.retain_visible(member.instances.to_vec()).into();
        (!member.instances.is_empty()).then_some(member)
    }
}

impl StoreQuery for GroupInstances {
    type Rows = Option<Vec<MemberInstances>>;

    const CACHEABLE: bool = true;
    const INCREMENTAL: bool = true;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        self.read_members(reader, &|query| query.read(reader).into())
    }

    fn update(&self, previous: Option<&Self::Rows>, reader: &Reader<'_>) -> Self::Rows {
        let previous = previous.and_then(Option::as_deref).unwrap_or_default();
        self.read_members(reader, &|query| {
            let member = previous.iter().find(|member| member.scope == query.scope);
            reader.instance_set(query, member.map(|member| &member.instances))
        })
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn filter(&self) -> Filter<Self> {
        Filter::<Self>::with(|query, rows, acl| {
            Some(rows?.into_iter().filter_map(|member| query.filter_member(member, acl)).collect())
        })
    }

    fn size(rows: &Self::Rows) -> usize {
        rows.iter().flatten().map(|member| member.instances.len()).sum()
    }
}

impl ServiceRows for Option<Vec<MemberInstances>> {
    fn update_services(&mut self, update: &dyn Fn(&mut Arc<NodeService>)) {
        self.iter_mut().flatten().for_each(|member| member.instances.update_services(update));
    }
}

impl Reader<'_> {
    /// Returns `true` if `scope` is that of a peering that has ended or has a recorded outage.
    pub fn is_disconnected(&self, scope: &Scope) -> bool {
        !scope.is_local()
            && self.peering(&scope.partition, &scope.peer).is_some_and(|row| {
                let outage = self.get(&self.store.peering_outages, &Key::of(&[&row.peering.id]));
                outage.is_some() || !row.peering.state.is_live()
            })
    }
}

impl ServiceQuery {
    /// Returns `true` if this reads an imported service that has a recorded outage of its own.
    pub(crate) fn is_outdated(&self, reader: &Reader<'_>) -> bool {
        let Self { scope, namespace, name, connect, .. } = self;
        !scope.is_local()
            && reader.peering(&scope.partition, &scope.peer).is_some_and(|row| {
                let suffix = if *connect { SIDECAR_SUFFIX } else { "" };
                let name = format!("{name}{suffix}").into();
                let service = QualifiedName { namespace: namespace.clone(), name };
                let id = peering_outages::service_id(&row.peering.id, &service);
                reader.get(&reader.store.peering_outages, &Key::of(&[&id])).is_some()
            })
    }
}
