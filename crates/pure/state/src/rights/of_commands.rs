//! The ACL permissions that each command requires.

use model::{
    HealthCheck, Namespace, NodeCoordinate, NodeService, PreparedQuery, Scope, ServiceExport, Str,
    Tenancy,
    acl::{Access::Write, Required, Resource, Right},
    catalog::{Deregistration, Registration, ReservedCheckId},
    config_entry::rights::{to_delete, to_write},
    tenancy::DEFAULT,
};

use super::of_operations::of_operation;
use crate::{
    Command, Key, Store,
    keys::{check_key, node_key, query_key, service_export_key, service_key},
};

impl Command {
    /// Returns the permissions that the command requires, given the current `store`. Overwriting a
    /// service under a new name requires permission on both names.
    pub fn requires(&self, store: &Store) -> Required {
        match self {
            Self::Register(registration) => to_register(registration, store),
            Self::Deregister(what) => to_deregister(what, store),
            Self::KvPut { entry, .. } | Self::KvAcquire { entry } | Self::KvRelease { entry } => {
                Right::to(Resource::Key, Write, &entry.tenancy(), &entry.key)
            }
            Self::KvDelete { tenancy, key, recurse: false, .. } => {
                Right::to(Resource::Key, Write, tenancy, key)
            }
            Self::KvDelete { tenancy, key, recurse: true, .. } => {
                Right::below(Resource::Key, Write, tenancy, key)
            }
            Self::SessionCreate(session) => {
                Right::to(Resource::Session, Write, &session.tenancy(), &session.node)
            }
            Self::SessionDestroy { tenancy, id } => to_end_session(tenancy, id, store),
            Self::PreparedQueryDelete { partition, id } => to_change_query(partition, id, store),
            Self::CoordinatesPut(rows) => {
                let to_write =
                    |row: &NodeCoordinate| to_write_node(&Scope::local(&row.partition), &row.node);
                Required::All(rows.iter().map(to_write).collect())
            }
            Self::Txn(operations) => {
                Required::All(operations.iter().map(|one| of_operation(one, store)).collect())
            }
            Self::ConfigPut { tenancy, entry, .. } => to_write(tenancy, entry),
            Self::ConfigDelete { tenancy, kind, name, .. } => to_delete(tenancy, kind, name),
            Self::PartitionPut { .. }
            | Self::PartitionDelete { .. }
            | Self::AutopilotPut { .. } => {
                Right::to_all(Resource::Operator, Write, &Tenancy::default())
            }
            Self::NodeForceLeave { partition, .. } => to_operate(partition),
            Self::NamespacePut { namespace, .. }
                if !namespace.acls.is_empty() || has_defaults(namespace, store) =>
            {
                // ACL defaults grant permissions to every token in the namespace, and removing them
                // can lift a deny rule.
                let place = Tenancy::of_partition(&namespace.partition);
                let to_give = Right::to_all(Resource::Acl, Write, &place);
                Required::All(vec![to_operate(&namespace.partition), to_give])
            }
            Self::NamespacePut { namespace, .. } => to_operate(&namespace.partition),
            Self::NamespaceDelete { tenancy } => to_operate(&tenancy.partition),
            Self::PeeringDelete { partition, .. } => {
                Right::to_all(Resource::Peering, Write, &Tenancy::of_partition(partition))
            }
            Self::VirtualAddressesPut { tenancy, .. } => {
                Right::to_all(Resource::Mesh, Write, &Tenancy::of_partition(&tenancy.partition))
            }
            Self::ServiceExportPut { export, .. } => {
                let stored = to_change_exports(&export.tenancy(), &export.name, store);
                Required::All(vec![to_export(export), stored])
            }
            Self::ServiceExportDelete { tenancy, name, .. } => {
                to_change_exports(tenancy, name, store)
            }
            Self::Acl(command) => command.requires(),
            // Only servers propose these, from RPC operations and leader tasks.
            Self::SessionsExpire { .. }
            | Self::PreparedQueryPut { .. }
            | Self::TenancyCleanup { .. }
            | Self::CaInitialise(_)
            | Self::CaReplace { .. }
            | Self::PeeringGenerate { .. }
            | Self::PeeringExchange { .. }
            | Self::PeeringPromote { .. }
            | Self::PeeringEstablish { .. }
            | Self::PeeringTerminate { .. }
            | Self::PeeringCleanup { .. }
            | Self::TrustBundlePut { .. }
            | Self::PeeringAddresses { .. }
            | Self::ImportBegin { .. }
            | Self::ReplaceImported { .. }
            | Self::RetainImported { .. }
            | Self::ReapTombstones { .. }
            | Self::RestorePart { .. }
            | Self::Restore { .. }
            | Self::NodesExpire
            | Self::RaiseApplyVersion { .. } => Required::Duty,
        }
    }
}

/// Returns `true` if the stored namespace has default policies or roles.
fn has_defaults(namespace: &Namespace, store: &Store) -> bool {
    let stored = store.namespaces.get(&Key::of(&[&namespace.partition, &namespace.name]));
    stored.is_some_and(|stored| !stored.acls.is_empty())
}

/// Requires `service:write` on every exported service.
fn to_export(export: &ServiceExport) -> Required {
    let tenancy = export.tenancy();
    let service = |name: &Str| Right::to(Resource::Service, Write, &tenancy, name);
    Required::All(export.services.iter().map(service).collect())
}

/// Requires `service:write` on every service of the stored export, if there is one.
fn to_change_exports(tenancy: &Tenancy, name: &str, store: &Store) -> Required {
    let stored = store.service_exports.get(&service_export_key(tenancy, name));
    stored.map_or(Required::Nothing, |export| to_export(export))
}

fn to_operate(partition: &str) -> Required {
    Right::to_all(Resource::Operator, Write, &Tenancy::of_partition(partition))
}

pub(super) fn to_write_node(scope: &Scope, node: &Str) -> Required {
    Right::to(Resource::Node, Write, &Tenancy::of_partition(&scope.partition), node)
}

pub(super) fn to_write_service(scope: &Scope, namespace: &Str, name: &Str) -> Required {
    let tenancy = Tenancy { partition: scope.partition.clone(), namespace: namespace.clone() };
    Right::to(Resource::Service, Write, &tenancy, name)
}

/// Requires `session:write` on the session's node, or nothing if the session does not exist.
pub(super) fn to_end_session(tenancy: &Tenancy, id: &str, store: &Store) -> Required {
    store.session(tenancy, id).map_or(Required::Nothing, |session| {
        Right::to(Resource::Session, Write, tenancy, &session.node)
    })
}

/// Requires `query:write` on the name. For an unnamed query, knowing the ID is sufficient.
pub(super) fn to_write_query(query: &PreparedQuery) -> Required {
    match query.is_named() {
        true => {
            Right::to(Resource::Query, Write, &Tenancy::of_partition(&query.partition), &query.name)
        }
        false => Required::Nothing,
    }
}

/// Requires write access to the stored query, or nothing if it does not exist.
fn to_change_query(partition: &str, id: &str, store: &Store) -> Required {
    let stored = store.prepared_queries.get(&query_key(partition, id));
    stored.map_or(Required::Nothing, |query| to_write_query(query))
}

impl Store {
    /// Returns the permissions required to write a prepared query: on its new name and on its
    /// stored one.
    pub fn required_for_query(&self, query: &PreparedQuery) -> Required {
        let stored = to_change_query(&query.partition, &query.id, self);
        Required::All(vec![to_write_query(query), stored])
    }
}

/// An unchanged node needs no permission. A rename deletes the old node, so it requires
/// `node:write` on both names.
fn to_register(registration: &Registration, store: &Store) -> Required {
    let Registration { scope, node, skip_node_update, service, checks } = registration;
    let mut needed = Vec::new();
    let stored = store.nodes.get(&node_key(scope, &node.node));
    if stored.is_none_or(|stored| !skip_node_update && !stored.is_unchanged_by(node)) {
        needed.push(to_write_node(scope, &node.node));
        let replaced = crate::node_ids::replaced_by(store, scope, node);
        needed.extend(replaced.iter().map(|former| to_write_node(scope, &former.node)));
    }
    if let Some(service) = service {
        needed.push(to_write_service(scope, &service.namespace, &service.service));
        let destination = &service.proxy.destination_service_name;
        if !destination.is_empty() {
            needed.push(to_write_service(scope, &service.namespace, destination));
        }
        let stored = service_row(store, scope, &node.node, &service.namespace, service.kept_id());
        if let Some(taken) = stored.filter(|stored| stored.service != service.service) {
            needed.push(to_write_service(scope, &taken.namespace, &taken.service));
        }
    }
    let of_check =
        |check: &HealthCheck| to_write_check(store, scope, &node.node, check, service.as_ref());
    needed.extend(checks.iter().map(of_check));
    Required::All(needed)
}

/// Requires write access to the check's service, or to the node for a node check. Replacing a check
/// with the same ID also requires access to that one. `service` is registered along with the check.
pub(super) fn to_write_check(
    store: &Store,
    scope: &Scope,
    node: &Str,
    check: &HealthCheck,
    service: Option<&NodeService>,
) -> Required {
    let key = |namespace: &str, id: &str| service_key(scope, node, namespace, id);
    let to_write_subject = |check: &HealthCheck| {
        if check.service_id.is_empty() {
            return to_write_node(scope, node);
        }
        let wanted = key(&check.namespace, &check.service_id);
        let stored = store.services.get(&wanted).map(|row| &**row);
        let own = service.filter(|service| key(&service.namespace, service.kept_id()) == wanted);
        let name = own.or(stored).map_or(&check.service_name, |service| &service.service);
        to_write_service(scope, &check.namespace, name)
    };
    let mut needed = vec![to_write_subject(check)];
    if ReservedCheckId::is_foreign(check.kept_id(), &check.service_id) {
        needed.push(to_write_node(scope, node));
    }
    // Node checks are stored in the default namespace, regardless of the request.
    for namespace in [&*check.namespace, DEFAULT] {
        let is_meant = namespace == &*check.namespace || check.service_id.is_empty();
        let stored = store.checks.get(&check_key(scope, node, namespace, check.kept_id()));
        if let Some(stored) = stored.filter(|_| is_meant) {
            // `node:write` covers everything on the node.
            needed.push(Required::Any(vec![to_write_node(scope, node), to_write_subject(stored)]));
        }
    }
    Required::All(needed)
}

/// Requires write access to the service or to the node; `node:write` covers everything on the node.
fn to_deregister(what: &Deregistration, store: &Store) -> Required {
    let Deregistration { scope, node, namespace, service_id, check_id } = what;
    let of_node = to_write_node(scope, node);
    let check = store.checks.get(&check_key(scope, node, namespace, check_id));
    let of_check = check.map(|check| &check.service_id).filter(|_| service_id.is_empty());
    match service_row(store, scope, node, namespace, of_check.unwrap_or(service_id)) {
        Some(service) => {
            Required::Any(vec![of_node, to_write_service(scope, namespace, &service.service)])
        }
        None => of_node,
    }
}

pub(super) fn service_row<'s>(
    store: &'s Store,
    scope: &Scope,
    node: &str,
    namespace: &str,
    id: &str,
) -> Option<&'s NodeService> {
    store.services.get(&service_key(scope, node, namespace, id)).map(|row| &**row)
}
