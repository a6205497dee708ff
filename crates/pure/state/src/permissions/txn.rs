//! The ACL permissions that each transaction operation requires.

use model::{
    NodeName, Scope, TxnOperation, TxnResult,
    acl::{
        Access::{Read, Write},
        Authorizer, Permission, Required, Resource,
    },
    txn::{CatalogVerb, KvVerb},
};

use super::commands::{
    check_write_permissions, id_lookup_permission, node_write_permission, service_row,
    service_write_permission, session_destroy_permission,
};
use crate::query::AclVisible;
use crate::{
    Store,
    apply::txn::catalog::find_node,
    keys::{check_key, service_key},
};

/// Returns the permissions that an operation requires. If they are missing, the whole transaction
/// is rejected. `get` operations require none, because their results are filtered instead.
pub(super) fn operation_permissions(operation: &TxnOperation, store: &Store) -> Required {
    match operation {
        TxnOperation::Kv(verb, entry) => {
            let tenancy = entry.tenancy();
            match verb {
                KvVerb::Get | KvVerb::GetOrEmpty | KvVerb::GetTree => Required::Nothing,
                // These verbs require `key:read`, because their success or failure reveals
                // information about the key.
                KvVerb::CheckIndex | KvVerb::CheckSession => {
                    Permission::named(Resource::Key, Read, &tenancy, &entry.key)
                }
                KvVerb::DeleteTree => {
                    Permission::prefixed(Resource::Key, Write, &tenancy, &entry.key)
                }
                KvVerb::Set
                | KvVerb::Cas
                | KvVerb::Lock
                | KvVerb::Unlock
                | KvVerb::CheckNotExists
                | KvVerb::Delete
                | KvVerb::DeleteCas => {
                    Permission::named(Resource::Key, Write, &tenancy, &entry.key)
                }
            }
        }
        TxnOperation::Node(CatalogVerb::Get, _)
        | TxnOperation::Service(CatalogVerb::Get, ..)
        | TxnOperation::Check(CatalogVerb::Get, _) => Required::Nothing,
        TxnOperation::Node(CatalogVerb::Set | CatalogVerb::Cas, node) => {
            // Also require write access to every other node that has this ID. An earlier operation
            // in the transaction can turn this write into a rename, which deletes those nodes.
            let scope = Scope::local(&node.partition);
            let others = crate::node_ids::other_nodes_with_id(store, &scope, node);
            let names = std::iter::once(&node.node).chain(others.iter().map(|other| &other.node));
            Required::All(names.map(|name| node_write_permission(&scope, name)).collect())
        }
        TxnOperation::Node(_, node) => {
            node_write_permission(&Scope::local(&node.partition), &node.node)
        }
        TxnOperation::Service(_, node, service) => {
            let scope = Scope::local(&service.partition);
            let stored =
                service_row(store, &scope, node, &service.namespace, service.effective_id());
            let destination = &service.proxy.destination_service_name;
            let names = [Some(&service.service), Some(destination), stored.map(|row| &row.service)];
            let named = names.into_iter().flatten().filter(|name| !name.is_empty());
            let lookup = id_lookup_permission(&scope, &NodeName::from(node), &service.namespace)
                .filter(|_| service.service.is_empty());
            let writes =
                named.map(|name| service_write_permission(&scope, &service.namespace, name));
            Required::All(lookup.into_iter().chain(writes).collect())
        }
        TxnOperation::Check(_, check) => check_write_permissions(
            store,
            &Scope::local(&check.partition),
            &check.node,
            check,
            None,
        ),
        TxnOperation::DestroySession(tenancy, id) => session_destroy_permission(tenancy, id, store),
    }
}

/// The effect of ACLs on a transaction operation that reads one row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TxnVisibility {
    /// The operation runs normally. Also used for operations that do not read a single row.
    Visible,
    /// The row is reported as not found.
    Absent,
    /// The operation is denied, without revealing whether the row exists.
    Denied,
}

impl Store {
    /// Determines whether `authorizer` may see the row that the operation reads. For a hidden row,
    /// the result depends only on the request, so it does not reveal whether the row exists.
    pub fn txn_visibility(
        &self,
        operation: &TxnOperation,
        authorizer: &Authorizer,
    ) -> TxnVisibility {
        let (stored, requested) = match operation {
            TxnOperation::Kv(KvVerb::Get, entry) => {
                return if entry.is_visible_to(authorizer) {
                    TxnVisibility::Visible
                } else {
                    TxnVisibility::Denied
                };
            }
            TxnOperation::Node(CatalogVerb::Get, node) => {
                let stored = find_node(self, &Scope::local(&node.partition), node);
                (stored.cloned().map(TxnResult::Node), TxnResult::Node(node.clone().into()))
            }
            TxnOperation::Service(CatalogVerb::Get, node, service) => {
                let scope = Scope::local(&service.partition);
                let key = service_key(&scope, node, &service.namespace, service.effective_id());
                let stored = self.services.get(&key).cloned();
                (stored.map(TxnResult::Service), TxnResult::Service(service.clone().into()))
            }
            TxnOperation::Check(CatalogVerb::Get, check) => {
                let scope = Scope::local(&check.partition);
                let key = check_key(&scope, &check.node, &check.namespace, check.effective_id());
                let stored = self.checks.get(&key).cloned();
                (stored.map(TxnResult::Check), TxnResult::Check(check.clone().into()))
            }
            _ => return TxnVisibility::Visible,
        };
        let is_stored = stored.is_some();
        match (
            stored.is_some_and(|row| row.is_visible_to(authorizer)),
            requested.is_visible_to(authorizer),
        ) {
            (true, _) => TxnVisibility::Visible,
            // The row does not exist. Let the operation run, so that it reports the usual "doesn't
            // exist" error.
            (false, true) if !is_stored => TxnVisibility::Visible,
            (false, true) => TxnVisibility::Absent,
            (false, false) => TxnVisibility::Denied,
        }
    }

    /// Returns the permissions that a transaction operation requires in the current state.
    pub fn txn_operation_permissions(&self, operation: &TxnOperation) -> Required {
        operation_permissions(operation, self)
    }
}
