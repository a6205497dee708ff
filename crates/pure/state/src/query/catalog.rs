//! Catalog and health queries.

mod read;

use std::{collections::BTreeMap, sync::Arc};

use model::{
    CheckServiceNode, HealthCheck, Node, NodeName, NodeService, PeerName, Scope, ServiceKind,
    ServiceName, Str, Tenancy,
    acl::{Access::Read, Permission, Required, Resource},
    tenancy::ALL_NAMESPACES,
};
use serde::{Deserialize, Serialize};

use super::{
    AclFilter, AclVisible, Filter, KeyListPolicy, StoreQuery, gateway::instances_with_gateways,
};
use crate::{Reader, ServiceQuery, feed::InstanceGroup};

/// A node and its service instances.
pub type NodeWithServices = (Arc<Node>, Vec<Arc<NodeService>>);

/// Query for all nodes.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct NodeList {
    pub scope: Scope,
}

impl StoreQuery for NodeList {
    type Rows = Vec<Arc<Node>>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        read::nodes(reader, &self.scope)
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn filter(&self) -> Filter<Self> {
        Filter::visible_rows()
    }
}

/// Query for the nodes restored from a snapshot whose agents have not joined yet.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct AwaitedNodes {
    pub partition: Str,
}

impl StoreQuery for AwaitedNodes {
    type Rows = Vec<Arc<Node>>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        read::awaited_nodes(reader, &self.partition)
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn filter(&self) -> Filter<Self> {
        Filter::visible_rows()
    }
}

/// Query for all service names, each with the tags of its instances.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ServiceList {
    pub scope: Scope,
    pub namespace: Str,
}

impl ServiceList {
    /// Returns the sorted names without their tags. Unless the visibility of a name depends on its
    /// nodes, this reads one instance of each service, and returns that instance's spelling.
    pub(crate) fn names(&self, reader: &Reader<'_>) -> Vec<ServiceName> {
        let Self { scope, namespace } = self;
        let is_one_local_namespace = scope.is_local() && &**namespace != ALL_NAMESPACES;
        let sees_all_nodes = reader.authorizer.is_none_or(|acl| {
            is_one_local_namespace && acl.can_read_all_nodes_in(scope, namespace)
        });
        if !sees_all_nodes {
            return reader.query(self).into_keys().collect();
        }
        let mut names = read::first_spellings(reader, scope, namespace);
        if let Some(acl) = reader.authorizer {
            let total = names.len();
            names.retain(|name| acl.can_read_service(scope, namespace, name));
            reader.mark_filtered(names.len() < total);
        }
        names.into_iter().collect()
    }
}

impl StoreQuery for ServiceList {
    type Rows = BTreeMap<ServiceName, Vec<Str>>;

    const CACHEABLE: bool = true;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        read::service_names(reader, &self.scope, &self.namespace)
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn filter(&self) -> Filter<Self> {
        Filter::<Self>::with(|query, rows, acl| acl.filter_service_names(query, rows))
    }
}

/// Query for a node and its service instances.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct NodeServices {
    pub scope: Scope,
    pub namespace: Str,
    pub node: NodeName,
}

impl StoreQuery for NodeServices {
    type Rows = Option<NodeWithServices>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        read::node_with_services(reader, &self.scope, &self.namespace, &self.node)
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn filter(&self) -> Filter<Self> {
        Filter::<Self>::with(|_, rows, acl| acl.filter_node(rows?))
    }

    fn size(rows: &Self::Rows) -> usize {
        rows.as_ref().map_or(0, |(_, services)| services.len() + 1)
    }
}

/// Like [`NodeServices`], but if no node has the name `node`, looks it up as a unique node ID
/// prefix.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct NodeServicesByNameOrId {
    pub scope: Scope,
    pub namespace: Str,
    /// A node name, an ID, or an ID prefix of at least two characters.
    pub node: Str,
}

impl StoreQuery for NodeServicesByNameOrId {
    type Rows = Option<NodeWithServices>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        read::node_by_name_or_id(reader, &self.scope, &self.namespace, &self.node)
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn filter(&self) -> Filter<Self> {
        Filter::<Self>::with(|_, rows, acl| acl.filter_node(rows?))
    }

    fn size(rows: &Self::Rows) -> usize {
        rows.as_ref().map_or(0, |(_, services)| services.len() + 1)
    }
}

/// Query for all service instances, ordered by node name and service ID.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct InstanceList {
    pub scope: Scope,
    pub namespace: Str,
}

impl StoreQuery for InstanceList {
    type Rows = Vec<CheckServiceNode>;

    const CACHEABLE: bool = true;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        read::all_instances(reader, &self.scope, &self.namespace)
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn filter(&self) -> Filter<Self> {
        Filter::visible_rows()
    }
}

impl StoreQuery for ServiceQuery {
    type Rows = Vec<CheckServiceNode>;

    const CACHEABLE: bool = true;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        instances_with_gateways(reader, self)
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        if !self.connect || !self.scope.peer.is_local() {
            return Required::Nothing;
        }
        // Require `service:read` on the destination service. Its proxies have different names, so
        // filtering them by name would not protect it.
        let partition = self.scope.partition.clone();
        let namespace = self.namespace.clone();
        Permission::named(
            Resource::Service,
            Read,
            &Tenancy { partition, namespace },
            self.name.as_shared(),
        )
        .concealed()
    }

    fn filter(&self) -> Filter<Self> {
        Filter::visible_rows()
    }
}

/// Query for all instances of a service kind, such as `mesh-gateway`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct InstancesOfKind {
    pub scope: Scope,
    pub kind: ServiceKind,
}

impl StoreQuery for InstancesOfKind {
    type Rows = Vec<CheckServiceNode>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        InstanceGroup::of_kind(&self.scope, &self.kind).read(reader)
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn filter(&self) -> Filter<Self> {
        Filter::visible_rows()
    }
}

/// Query for all instances imported from one peer. Returns `None` if there is no such peering.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ImportedInstances {
    pub partition: Str,
    pub namespace: Str,
    pub peer: PeerName,
}

impl StoreQuery for ImportedInstances {
    type Rows = Option<Vec<CheckServiceNode>>;

    const CACHEABLE: bool = true;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        read::imported_instances(reader, &self.partition, &self.namespace, &self.peer)
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn filter(&self) -> Filter<Self> {
        Filter::<Self>::with(|_, rows, acl| rows.map(|rows| acl.retain_visible(rows)))
    }

    fn size(rows: &Self::Rows) -> usize {
        rows.as_ref().map_or(1, Vec::len)
    }
}

/// Query for the checks of a node and of its service instances.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct NodeChecks {
    pub scope: Scope,
    pub namespace: Str,
    pub node: NodeName,
}

impl StoreQuery for NodeChecks {
    type Rows = Vec<Arc<HealthCheck>>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        read::checks_of_node(reader, &self.scope, &self.namespace, &self.node)
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn filter(&self) -> Filter<Self> {
        Filter::visible_rows()
    }
}

/// Query for the checks of a service's instances.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ServiceChecks {
    pub scope: Scope,
    pub namespace: Str,
    pub service: ServiceName,
}

impl StoreQuery for ServiceChecks {
    type Rows = Vec<Arc<HealthCheck>>;

    const CACHEABLE: bool = true;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        read::checks_of_service(reader, &self.scope, &self.namespace, &self.service)
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn filter(&self) -> Filter<Self> {
        Filter::visible_rows()
    }
}

/// Query for the checks with a given status. Node checks appear in every namespace.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ChecksInState {
    pub scope: Scope,
    pub namespace: Str,
    /// A check status or `any`.
    pub state: Str,
}

impl StoreQuery for ChecksInState {
    type Rows = Vec<Arc<HealthCheck>>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        read::checks_in_state(reader, &self.scope, &self.namespace, &self.state)
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn filter(&self) -> Filter<Self> {
        Filter::visible_rows()
    }
}

impl AclFilter<'_> {
    fn filter_node(&self, (node, services): NodeWithServices) -> Option<NodeWithServices> {
        let node = self.retain_one(Some(node), |node| node.is_visible_to(self.authorizer))?;
        Some((node, self.retain_visible(services)))
    }

    /// Filters a service list by ACLs, keeping only the services that have a visible instance and
    /// only the tags of visible instances.
    fn filter_service_names(
        &self,
        ServiceList { scope, namespace }: &ServiceList,
        mut names: BTreeMap<ServiceName, Vec<Str>>,
    ) -> BTreeMap<ServiceName, Vec<Str>> {
        let total = names.len();
        let is_one_local_namespace = scope.is_local() && &**namespace != ALL_NAMESPACES;
        if is_one_local_namespace && self.authorizer.can_read_all_nodes_in(scope, namespace) {
            names.retain(|name, _| self.authorizer.can_read_service(scope, namespace, name));
        } else {
            names.clear();
            for row in self.retain_visible(read::all_instances(self.reader, scope, namespace)) {
                let tags = names.entry(row.service.service.clone()).or_default();
                tags.extend(row.service.tags.iter().cloned());
            }
            for tags in names.values_mut() {
                tags.sort();
                tags.dedup();
            }
        }
        self.reader.mark_filtered(names.len() < total);
        names
    }
}
