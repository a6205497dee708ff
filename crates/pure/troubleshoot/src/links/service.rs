//! Names a service anywhere in the mesh.

use model::{
    PeerName, Scope, ServiceName, Str, Tenancy,
    acl::{Access, Names, Permission, Required, Resource},
    mesh::{discovery_chain::ChainTarget, traffic::FlowEnd},
};
use serde::{Deserialize, Serialize};
use state::Reader;

use crate::observed::folded;

pub const WILDCARD: &str = "*";

/// The source or destination of a call.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ServiceRef {
    /// Lowercase; empty for a local service.
    pub peer: PeerName,
    /// Empty for the local datacenter and for peers.
    pub datacenter: Str,
    /// For a peer's service, the partition of the peering.
    pub partition: Str,
    pub namespace: Str,
    /// A service, a prepared query or `*`; empty for the services that ACLs hide.
    pub name: ServiceName,
    pub is_query: bool,
}

impl ServiceRef {
    pub fn new(peer: &str, partition: &Str, namespace: &Str, name: &ServiceName) -> Self {
        Self {
            peer: PeerName::of(peer).folded(),
            datacenter: "".into(),
            partition: partition.clone(),
            namespace: namespace.clone(),
            name: name.clone(),
            is_query: false,
        }
    }

    pub fn of_end(end: &FlowEnd) -> Self {
        Self::new(&end.peer, &end.partition, &end.service.namespace, &end.service.name)
    }

    pub fn from_target(target: &ChainTarget, local_datacenter: &str) -> Self {
        Self::new(&target.peer, &target.partition, &target.namespace, &target.service)
            .in_datacenter(&target.datacenter, local_datacenter)
    }

    pub fn in_datacenter(self, datacenter: &Str, local_datacenter: &str) -> Self {
        if **datacenter == *local_datacenter || !self.peer.is_local() {
            return self;
        }
        Self { datacenter: datacenter.clone(), ..self }
    }

    /// Returns a copy for comparisons, because service names match in any case.
    pub fn key(&self) -> Self {
        Self { name: self.name.folded(), ..self.clone() }
    }

    /// Returns the service as [`crate::pairs`] names it.
    pub(crate) fn flow_end(&self) -> FlowEnd {
        folded(&FlowEnd::new(&self.peer, &self.partition, &self.namespace, &self.name))
    }

    pub fn is_wildcard(&self) -> bool {
        self.name.is_wildcard()
    }

    pub fn is_hidden(&self) -> bool {
        self.name.is_empty()
    }

    pub fn is_remote(&self) -> bool {
        !self.peer.is_local() || !self.datacenter.is_empty()
    }

    /// Returns `true` if this cluster's catalog can hold the instances.
    pub fn is_in_catalog(&self) -> bool {
        self.datacenter.is_empty() && !self.is_query && !self.is_wildcard() && !self.is_hidden()
    }

    pub fn tenancy(&self) -> Tenancy {
        Tenancy { partition: self.partition.clone(), namespace: self.namespace.clone() }
    }

    pub fn scope(&self) -> Scope {
        Scope::peer(&self.partition, &self.peer)
    }

    /// Returns `true` if the token may read the service. Imported services have no rules of their
    /// own.
    pub fn is_readable(&self, reader: &Reader<'_>) -> bool {
        if !self.peer.is_local() {
            return self.permits(reader, Resource::Service, Access::Read, Names::Every)
                || self.permits(reader, Resource::Service, Access::Write, Names::Any);
        }
        let name = self.name.as_shared();
        let read = Permission::named(Resource::Service, Access::Read, &self.tenancy(), name);
        reader.missing_permission(&read).is_none()
    }

    pub(crate) fn permits(
        &self,
        reader: &Reader<'_>,
        resource: Resource,
        access: Access,
        names: Names,
    ) -> bool {
        let tenancy = if self.peer.is_local() {
            self.tenancy()
        } else {
            Tenancy::all_namespaces(&self.partition)
        };
        let required = Required::Permission(Permission { resource, access, names, tenancy });
        reader.missing_permission(&required).is_none()
    }
}
