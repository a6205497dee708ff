//! The ACL permissions that each command requires.

use model::{
    HealthCheck, Namespace, NodeCoordinate, NodeName, NodeService, PreparedQuery, Scope,
    ServiceExport, ServiceName, Str, Tenancy,
    acl::{
        Access::{self, Read, Write},
        Names, Permission, Required, Resource,
    },
    catalog::{Deregistration, Registration, ReservedCheckId},
    config_entry::permissions::{required_to_delete, required_to_write},
    peering::{PeeringTerms, required_to_set_group},
    tenancy::DEFAULT,
};

use super::txn::operation_permissions;
use crate::{
    Command, GatewayId, Key, Store,
    keys::{
        check_key, config_key, fold_case, node_key, query_key, service_export_key, service_key,
    },
};

impl Command {
    /// Returns `true` for frequent commands that any caller may send if ACLs are disabled, which
    /// saves building their [`Self::required_permissions`].
    pub const fn is_unrestricted_without_acls(&self) -> bool {
        matches!(
            self,
            Self::Register(_) | Self::Deregister(_) | Self::KvPut { .. } | Self::KvDelete { .. }
        )
    }

    /// Returns the permissions that the command requires, given the current `store`. Overwriting a
    /// service under a new name requires permission on both names.
    pub fn required_permissions(&self, store: &Store) -> Required {
        match self {
            Self::Register(registration) => register_permissions(registration, store),
            Self::Deregister(deregistration) => deregister_permissions(deregistration, store),
            Self::KvPut { entry, .. } | Self::KvAcquire { entry } | Self::KvRelease { entry } => {
                Permission::named(Resource::Key, Write, &entry.tenancy(), &entry.key)
            }
            Self::KvDelete { tenancy, key, recurse: false, .. } => {
                Permission::named(Resource::Key, Write, tenancy, key)
            }
            Self::KvDelete { tenancy, key, recurse: true, .. } => {
                Permission::prefixed(Resource::Key, Write, tenancy, key)
            }
            Self::SessionCreate(session) => {
                let node = session.node.as_shared();
                Permission::named(Resource::Session, Write, &session.tenancy(), node)
            }
            Self::SessionDestroy { tenancy, id } => session_destroy_permission(tenancy, id, store),
            Self::PreparedQueryDelete { partition, id } => {
                stored_query_permission(partition, id, store)
            }
            Self::CoordinatesPut(rows) => coordinate_permissions(rows),
            Self::Txn(operations) => Required::All(
                operations.iter().map(|it| operation_permissions(it, store)).collect(),
            ),
            Self::GatewayVerify(gateway) => gateway_permissions(gateway, Read),
            Self::GatewayTunnelsPut { gateway, .. } => gateway_permissions(gateway, Write),
            Self::ConfigPut { tenancy, entry, .. } => required_to_write(tenancy, entry),
            Self::ConfigDelete { tenancy, kind, name, .. } => {
                required_to_delete(tenancy, kind, name)
            }
            Self::ConfigHistoryPurge { tenancy, kind, name } => {
                purge_permissions(store, tenancy, kind, name)
            }
            Self::PartitionPut { .. }
            | Self::PartitionDelete { .. }
            | Self::ImportQuotaPut { .. }
            | Self::AutopilotPut { .. } => {
                Permission::unnamed(Resource::Operator, Write, &Tenancy::default())
            }
            Self::NodeForceLeave { partition, .. } => operator_write(partition),
            Self::NamespacePut { namespace, .. }
                if !namespace.acls.is_empty() || has_acl_defaults(namespace, store) =>
            {
                // Changing a namespace's default policies or roles also requires `acl:write`. The
                // defaults apply to every token in the namespace, and even removing one can grant
                // access by lifting a deny rule.
                let tenancy = Tenancy::of_partition(&namespace.partition);
                let acl_write = Permission::unnamed(Resource::Acl, Write, &tenancy);
                Required::All(vec![operator_write(&namespace.partition), acl_write])
            }
            Self::NamespacePut { namespace, .. } => operator_write(&namespace.partition),
            Self::NamespaceDelete { tenancy } => operator_write(&tenancy.partition),
            Self::PeeringDelete { partition, .. }
            | Self::PeeringTermsPut { terms: PeeringTerms { partition, .. }, .. } => {
                Permission::unnamed(Resource::Peering, Write, &Tenancy::of_partition(partition))
            }
            Self::PeerGroupPut { partition, .. } => required_to_set_group(partition),
            Self::VirtualAddressesPut { tenancy, .. } => Permission::unnamed(
                Resource::Mesh,
                Write,
                &Tenancy::of_partition(&tenancy.partition),
            ),
            Self::ServiceExportPut { export, .. } => {
                let stored = stored_export_permissions(&export.tenancy(), &export.name, store);
                Required::All(vec![export_permissions(export), stored])
            }
            Self::ServiceExportDelete { tenancy, name, .. } => {
                stored_export_permissions(tenancy, name, store)
            }
            Self::JoinTokenRevoke { partition, .. } => {
                Permission::unnamed(Resource::Acl, Write, &Tenancy::of_partition(partition))
            }
            Self::Acl(command) => command.required_permissions(),
            // Only servers propose these commands, from RPC handlers and leader tasks.
            Self::SessionsExpire { .. }
            | Self::PreparedQueryPut { .. }
            | Self::RouteVerdictPut { .. }
            | Self::GatewayRegister(_)
            | Self::TenancyCleanup { .. }
            | Self::CaInitialise(_)
            | Self::CaReplace { .. }
            | Self::PeeringGenerate { .. }
            | Self::PeeringExchange { .. }
            | Self::PeeringPromote { .. }
            | Self::PeeringRoute { .. }
            | Self::AgentCa(_)
            | Self::GossipKeyring(_)
            | Self::PeeringOutages { .. }
            | Self::Freeze(_)
            | Self::PeeringDialer { .. }
            | Self::PeeringTunnel { .. }
            | Self::PeeringEstablish { .. }
            | Self::PeeringTerminate { .. }
            | Self::PeeringCleanup { .. }
            | Self::TrustBundlePut { .. }
            | Self::PeerRemovalsPut { .. }
            | Self::HostTokensRotate(_)
            | Self::PeeringAddresses { .. }
            | Self::ImportBegin { .. }
            | Self::ReplaceImported { .. }
            | Self::StageImported { .. }
            | Self::PatchImported { .. }
            | Self::RetainImported { .. }
            | Self::ReapTombstones { .. }
            | Self::CompareState { .. }
            | Self::RestorePart { .. }
            | Self::Restore { .. }
            | Self::NodesAwait { .. }
            | Self::NodesExpire
            | Self::JoinTokenPut(_)
            | Self::HostJoin { .. }
            | Self::HostRemove { .. }
            | Self::HostService { .. }
            | Self::Removal(_)
            | Self::RaiseApplyVersion { .. } => Required::ServerOnly,
        }
    }
}

fn gateway_permissions(gateway: &GatewayId, mesh: Access) -> Required {
    let partition = Tenancy::of_partition(&gateway.tenancy.partition);
    Required::All(vec![
        Permission::named(Resource::Service, Write, &gateway.tenancy, gateway.service.as_shared()),
        Permission::unnamed(Resource::Mesh, mesh, &partition),
    ])
}

/// Returns `true` if the stored namespace has default policies or roles.
fn has_acl_defaults(namespace: &Namespace, store: &Store) -> bool {
    let stored = store.namespaces.get(&Key::of(&[&namespace.partition, &namespace.name]));
    stored.is_some_and(|stored| !stored.acls.is_empty())
}

fn coordinate_permissions(rows: &[NodeCoordinate]) -> Required {
    let of_row =
        |it: &NodeCoordinate| node_write_permission(&Scope::local(&it.partition), &it.node);
    Required::All(rows.iter().map(of_row).collect())
}

/// The key of a history folds case, and only its versions have a deleted entry's own spelling.
fn purge_permissions(store: &Store, tenancy: &Tenancy, kind: &str, name: &Str) -> Required {
    let saved = store.config_history.get(&config_key(tenancy, kind, name));
    let entries = saved.iter().flat_map(|it| &it.versions).flat_map(|it| &it.entry);
    let others = entries.map(|entry| entry.name()).filter(|other| *other != name);
    let names = [name].into_iter().chain(others);
    Required::All(names.map(|it| required_to_delete(tenancy, kind, it)).collect())
}

/// Requires `service:write` on every exported service.
fn export_permissions(export: &ServiceExport) -> Required {
    let tenancy = export.tenancy();
    let service = |name: &Str| Permission::named(Resource::Service, Write, &tenancy, name);
    Required::All(export.services.iter().map(service).collect())
}

/// Requires `service:write` on every service of the stored export, if there is one.
fn stored_export_permissions(tenancy: &Tenancy, name: &str, store: &Store) -> Required {
    let stored = store.service_exports.get(&service_export_key(tenancy, name));
    stored.map_or(Required::Nothing, |export| export_permissions(export))
}

fn operator_write(partition: &str) -> Required {
    Permission::unnamed(Resource::Operator, Write, &Tenancy::of_partition(partition))
}

pub(super) fn node_write_permission(scope: &Scope, node: &NodeName) -> Required {
    Permission::named(
        Resource::Node,
        Write,
        &Tenancy::of_partition(&scope.partition),
        node.as_shared(),
    )
}

pub(super) fn service_write_permission(
    scope: &Scope,
    namespace: &Str,
    name: &ServiceName,
) -> Required {
    let tenancy = Tenancy { partition: scope.partition.clone(), namespace: namespace.clone() };
    Permission::named(Resource::Service, Write, &tenancy, name.as_shared())
}

/// Requires `session:write` on the session's node, or nothing if the session does not exist.
pub(super) fn session_destroy_permission(tenancy: &Tenancy, id: &str, store: &Store) -> Required {
    store.session(tenancy, id).map_or(Required::Nothing, |session| {
        Permission::named(Resource::Session, Write, tenancy, session.node.as_shared())
    })
}

/// Requires `query:write` on the query's name. An unnamed query requires no permission, because
/// knowing its ID is sufficient.
pub(super) fn query_write_permission(query: &PreparedQuery) -> Required {
    if query.is_named() {
        Permission::named(
            Resource::Query,
            Write,
            &Tenancy::of_partition(&query.partition),
            &query.name,
        )
    } else {
        Required::Nothing
    }
}

/// Requires write access to the stored query, or nothing if it does not exist.
fn stored_query_permission(partition: &str, id: &str, store: &Store) -> Required {
    let stored = store.prepared_queries.get(&query_key(partition, id));
    stored.map_or(Required::Nothing, |query| query_write_permission(query))
}

impl Store {
    /// Returns the permissions required to write a prepared query: `query:write` on the new name,
    /// and on the stored name if the query already exists.
    pub fn prepared_query_permissions(&self, query: &PreparedQuery) -> Required {
        let stored = stored_query_permission(&query.partition, &query.id, self);
        Required::All(vec![query_write_permission(query), stored])
    }
}

/// Returns the permissions required for a catalog registration. `node:write` is not required if the
/// node is unchanged. Renaming a node deletes the old node, so it requires `node:write` on both
/// names.
fn register_permissions(registration: &Registration, store: &Store) -> Required {
    let Registration { scope, node, skip_node_update, service, checks } = registration;
    let mut required = Vec::new();
    let stored = store.nodes.get(&node_key(scope, &node.node));
    if stored.is_none_or(|stored| !skip_node_update && !stored.is_unchanged_by(node)) {
        required.push(node_write_permission(scope, &node.node));
        let replaced = crate::node_ids::nodes_replaced_by(store, scope, node);
        required.extend(replaced.iter().map(|former| node_write_permission(scope, &former.node)));
    }
    if let Some(service) = service {
        required.push(service_write_permission(scope, &service.namespace, &service.service));
        let destination = &service.proxy.destination_service_name;
        if !destination.is_empty() {
            required.push(service_write_permission(scope, &service.namespace, destination));
        }
        let stored =
            service_row(store, scope, &node.node, &service.namespace, service.effective_id());
        if let Some(replaced_service) = stored.filter(|stored| stored.service != service.service) {
            required.push(service_write_permission(
                scope,
                &replaced_service.namespace,
                &replaced_service.service,
            ));
        }
    }
    let check_requirement = |check: &HealthCheck| {
        check_write_permissions(store, scope, &node.node, check, service.as_ref())
    };
    required.extend(checks.iter().map(check_requirement));
    Required::All(required)
}

/// Returns the permissions required to write a check: `service:write` for a service check, or
/// `node:write` for a node check. If a check with the same ID is already stored, write access to
/// the stored check is required as well.
///
/// `service` is the instance that is registered in the same request, if any.
pub(super) fn check_write_permissions(
    store: &Store,
    scope: &Scope,
    node: &NodeName,
    check: &HealthCheck,
    service: Option<&NodeService>,
) -> Required {
    let subject_permission = |check: &HealthCheck| {
        if check.service_id.is_empty() {
            return node_write_permission(scope, node);
        }
        let registered = service.filter(|service| {
            service.namespace == check.namespace
                && fold_case(service.effective_id()) == fold_case(&check.service_id)
        });
        let instance = registered.or_else(|| {
            let key = service_key(scope, node, &check.namespace, &check.service_id);
            store.services.get(&key).map(|row| &**row)
        });
        let name = instance.map_or(&check.service_name, |service| &service.service);
        service_write_permission(scope, &check.namespace, name)
    };
    let mut required = Vec::new();
    if !check.service_id.is_empty() {
        required.extend(id_lookup_permission(scope, node, &check.namespace));
    }
    required.push(subject_permission(check));
    if ReservedCheckId::requires_node_write(check.effective_id(), &check.service_id) {
        required.push(node_write_permission(scope, node));
    }
    // Node checks are stored in the default namespace, regardless of the request.
    let is_moved = check.service_id.is_empty() && &*check.namespace != DEFAULT;
    for namespace in std::iter::once(&*check.namespace).chain(is_moved.then_some(DEFAULT)) {
        let stored = store.checks.get(&check_key(scope, node, namespace, check.effective_id()));
        if let Some(stored) = stored {
            // Either permission suffices to replace the stored check, because `node:write` covers
            // all checks on the node.
            required.push(Required::Any(vec![
                node_write_permission(scope, node),
                subject_permission(stored),
            ]));
        }
    }
    Required::All(required)
}

/// Returns the permission to check before one that depends on a stored instance, whose denial would
/// reveal the instance to another team. In `default/default`, clients expect Consul's denials.
pub(super) fn id_lookup_permission(
    scope: &Scope,
    node: &NodeName,
    namespace: &Str,
) -> Option<Required> {
    if matches!((&*scope.partition, &**namespace), (DEFAULT, DEFAULT) | ("", _) | (_, "")) {
        return None;
    }
    let tenancy = Tenancy { partition: scope.partition.clone(), namespace: namespace.clone() };
    let any = Permission { resource: Resource::Service, access: Write, names: Names::Any, tenancy };
    Some(Required::Any(vec![node_write_permission(scope, node), Required::Permission(any)]))
}

/// Returns the permissions required to deregister: write access to either the service or the node,
/// because `node:write` covers everything on the node.
fn deregister_permissions(deregistration: &Deregistration, store: &Store) -> Required {
    let Deregistration { scope, node, namespace, service_id, check_id } = deregistration;
    let node_write = node_write_permission(scope, node);
    // Without IDs the node is removed, even if a check or an instance has an empty ID.
    if service_id.is_empty() && check_id.is_empty() {
        return node_write;
    }
    let check = store.checks.get(&check_key(scope, node, namespace, check_id));
    let check_service_id = check.map(|check| &check.service_id).filter(|_| service_id.is_empty());
    match service_row(store, scope, node, namespace, check_service_id.unwrap_or(service_id)) {
        Some(service) => Required::Any(vec![
            node_write,
            service_write_permission(scope, namespace, &service.service),
        ]),
        None => node_write,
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
