//! ACL visibility rules for each row type.

use std::sync::Arc;

use model::{
    CheckServiceNode, HealthCheck, KvEntry, Node, NodeCoordinate, NodeService, PeerName, Scope,
    Session, Str, Tenancy, TxnResult,
    acl::{Access::Read, Authorizer, Names, Permission, Resource},
};

/// A row type that is subject to ACL filtering.
pub trait AclVisible {
    fn is_visible_to(&self, authorizer: &Authorizer) -> bool;
}

impl<T: AclVisible> AclVisible for Arc<T> {
    fn is_visible_to(&self, authorizer: &Authorizer) -> bool {
        T::is_visible_to(self, authorizer)
    }
}

impl AclVisible for KvEntry {
    fn is_visible_to(&self, authorizer: &Authorizer) -> bool {
        authorizer.allows(&read_permission(
            Resource::Key,
            &self.partition,
            &self.namespace,
            &self.key,
        ))
    }
}

impl AclVisible for Session {
    fn is_visible_to(&self, authorizer: &Authorizer) -> bool {
        authorizer.allows(&read_permission(
            Resource::Session,
            &self.partition,
            &self.namespace,
            self.node.as_shared(),
        ))
    }
}

impl AclVisible for Node {
    fn is_visible_to(&self, authorizer: &Authorizer) -> bool {
        authorizer.can_read_node(&scope(&self.partition, &self.peer_name), &self.node)
    }
}

impl AclVisible for NodeCoordinate {
    fn is_visible_to(&self, authorizer: &Authorizer) -> bool {
        authorizer.can_read_node(&Scope::local(&self.partition), &self.node)
    }
}

impl AclVisible for NodeService {
    fn is_visible_to(&self, authorizer: &Authorizer) -> bool {
        let scope = scope(&self.partition, &self.peer_name);
        authorizer.can_read_service(&scope, &self.namespace, &self.service)
    }
}

impl AclVisible for CheckServiceNode {
    fn is_visible_to(&self, authorizer: &Authorizer) -> bool {
        let scope = scope(&self.node.partition, &self.node.peer_name);
        authorizer.can_read_node_in(&scope, &self.service.namespace, &self.node.node)
            && self.service.is_visible_to(authorizer)
            || authorizer.can_read_exported_instance(&scope, self)
    }
}

impl AclVisible for HealthCheck {
    /// A service check requires read access to both its node and its service, or an export.
    fn is_visible_to(&self, authorizer: &Authorizer) -> bool {
        let scope = scope(&self.partition, &self.peer_name);
        authorizer.can_read_node_in(&scope, &self.namespace, &self.node)
            && is_check_service_visible(self, &scope, authorizer)
            || !self.service_id.is_empty()
                && authorizer.can_read_exported(
                    &scope,
                    &self.namespace,
                    &self.service_name,
                    &self.node,
                )
    }
}

impl AclVisible for TxnResult {
    /// In a transaction result, a service check requires only `service:read`. `node:read` is not
    /// needed, because the caller supplied the node name.
    fn is_visible_to(&self, authorizer: &Authorizer) -> bool {
        match self {
            Self::Kv(row) => row.is_visible_to(authorizer),
            Self::Node(row) => row.is_visible_to(authorizer),
            Self::Service(row) => row.is_visible_to(authorizer),
            Self::Check(row) => {
                let scope = scope(&row.partition, &row.peer_name);
                if row.service_id.is_empty() {
                    authorizer.can_read_node(&scope, &row.node)
                } else {
                    is_check_service_visible(row, &scope, authorizer)
                }
            }
        }
    }
}

/// Returns `true` for a node check, or if the check's service is readable.
fn is_check_service_visible(check: &HealthCheck, scope: &Scope, authorizer: &Authorizer) -> bool {
    check.service_id.is_empty()
        || authorizer.can_read_service(scope, &check.namespace, &check.service_name)
}

/// Returns the permission to read one named resource.
pub(super) fn read_permission(
    resource: Resource,
    partition: &Str,
    namespace: &Str,
    name: &Str,
) -> Permission {
    let tenancy = Tenancy { partition: partition.clone(), namespace: namespace.clone() };
    Permission { resource, access: Read, names: Names::One(name.clone()), tenancy }
}

fn scope(partition: &Str, peer: &PeerName) -> Scope {
    Scope { partition: partition.clone(), peer: peer.clone() }
}
