//! Key layouts of the tables. As in Consul, node, instance and check names are case-insensitive:
//! keys hold them in lowercase, rows in their original casing.

mod prepared_query;
mod session;

use std::borrow::Cow;

use model::{
    ConfigEntry, HealthCheck, NodeName, NodeService, PeerName, Scope, ServiceKind, ServiceName,
    Tenancy,
    join::Removal,
    tenancy::{ALL_NAMESPACES, DEFAULT},
};

pub(crate) use prepared_query::{
    QueryKeys, query_key, query_key_from_session_index, query_name_key, session_queries_prefix,
};
pub use session::session_key;
pub(crate) use session::{
    SessionKeys, check_sessions_prefix, kv_key_from_lock_index, lock_key, node_sessions_prefix,
    session_key_from_check_index, session_key_from_node_index, session_keys, session_locks_prefix,
    session_prefix, session_prefix_of_lock,
};

use crate::Key;

/// Lowercases an ID or a name for use in a key. Services, nodes and peers have their own `key`.
pub(crate) fn fold_case(name: &str) -> Cow<'_, str> {
    if name.bytes().all(|byte| byte.is_ascii() && !byte.is_ascii_uppercase()) {
        name.into()
    } else {
        name.to_lowercase().into()
    }
}

/// Returns the prefix of all keys in a scope.
pub(crate) fn scope_prefix(scope: &Scope) -> Key {
    Key::of(&[&scope.partition, &scope.peer])
}

/// Returns the key prefix of one namespace, for tables whose third key part is the namespace. For
/// the wildcard namespace, returns the prefix of the whole scope.
pub(crate) fn namespace_prefix(scope: &Scope, namespace: &str) -> Key {
    match namespace {
        ALL_NAMESPACES => scope_prefix(scope),
        namespace => Key::of(&[&scope.partition, &scope.peer, namespace]),
    }
}

/// Returns a node's key, which is also the prefix of its instances and checks.
pub(crate) fn node_key(scope: &Scope, node: &str) -> Key {
    Key::of(&[&scope.partition, &scope.peer, &NodeName::of(node).key()])
}

/// Returns the key of a removed host's record, which starts with the key of its node.
pub(crate) fn removal_key(removal: &Removal) -> Key {
    let node = node_key(&Scope::local(&removal.partition), &removal.node);
    node.extended(&[&removal.host.to_string()])
}

/// Returns a node's key in `nodes_by_id`, or `None` if `id` does not have the length of a UUID.
/// Peers may send any text as an ID.
pub(crate) fn node_id_key(scope: &Scope, id: &str, node: &str) -> Option<Key> {
    (id.len() == 36).then(|| {
        Key::of(&[&scope.partition, &scope.peer, &fold_case(id), &NodeName::of(node).key()])
    })
}

/// Returns the `nodes_by_id` prefix of all nodes whose IDs start with `start`.
pub(crate) fn node_id_prefix(scope: &Scope, start: &str) -> Key {
    Key::with_partial(&[&scope.partition, &scope.peer], &fold_case(start))
}

/// Converts a `nodes_by_id` key to the node's key.
pub(crate) fn node_key_from_id_index(index: &Key) -> Option<Key> {
    index.pick::<4>(&[0, 1, 3])
}

pub(crate) fn service_key(scope: &Scope, node: &str, namespace: &str, id: &str) -> Key {
    Key::of(&[&scope.partition, &scope.peer, &NodeName::of(node).key(), namespace, &fold_case(id)])
}

pub(crate) fn check_key(scope: &Scope, node: &str, namespace: &str, check_id: &str) -> Key {
    Key::of(&[
        &scope.partition,
        &scope.peer,
        &NodeName::of(node).key(),
        namespace,
        &fold_case(check_id),
    ])
}

/// Returns the key of a node's coordinate in one network segment. If `segment` is `None`, returns
/// the prefix of the node's coordinates in all segments.
pub(crate) fn coordinate_key(scope: &Scope, node: &str, segment: Option<&str>) -> Key {
    let partition = &scope.partition;
    let peer = &scope.peer;
    let node = NodeName::of(node).key();
    match segment {
        Some(segment) => Key::of(&[partition, peer, &node, &fold_case(segment)]),
        None => Key::of(&[partition, peer, &node]),
    }
}

/// Returns the index prefix of an instance's checks, or of the node-level checks if `service_id` is
/// empty.
pub(crate) fn instance_checks_prefix(
    scope: &Scope,
    node: &str,
    namespace: &str,
    service_id: &str,
) -> Key {
    Key::of(&[
        &scope.partition,
        &scope.peer,
        &NodeName::of(node).key(),
        namespace,
        &fold_case(service_id),
    ])
}

/// Returns a check's key in `checks_by_instance`.
pub(crate) fn instance_check_key(scope: &Scope, node: &str, check: &HealthCheck) -> Key {
    let namespace = &check.namespace;
    let id = fold_case(&check.service_id);
    let (partition, peer): (&str, &str) = (&scope.partition, &scope.peer);
    Key::of(&[
        partition,
        peer,
        &NodeName::of(node).key(),
        namespace,
        &id,
        &fold_case(&check.check_id),
    ])
}

/// Converts a `checks_by_instance` key to the check's key.
pub(crate) fn check_key_from_instance_index(index: &Key) -> Option<Key> {
    index.pick::<6>(&[0, 1, 2, 3, 5])
}

/// Returns a check's key in `checks_by_status`.
pub(crate) fn status_key(scope: &Scope, node: &str, check: &HealthCheck) -> Key {
    let (partition, peer): (&str, &str) = (&scope.partition, &scope.peer);
    let id = fold_case(&check.check_id);
    Key::of(&[
        partition,
        peer,
        check.status.as_str(),
        &NodeName::of(node).key(),
        &check.namespace,
        &id,
    ])
}

/// Returns the index prefix of all checks with a status.
pub(crate) fn status_prefix(scope: &Scope, status: &str) -> Key {
    Key::of(&[&scope.partition, &scope.peer, status])
}

/// Converts a `checks_by_status` key to the check's key.
pub(crate) fn check_key_from_status_index(index: &Key) -> Option<Key> {
    index.pick::<6>(&[0, 1, 3, 4, 5])
}

/// Returns the prefix of a service's instances in the by-name and by-destination indexes.
pub(crate) fn name_prefix(scope: &Scope, namespace: &str, name: &str) -> Key {
    Key::of(&[&scope.partition, &scope.peer, namespace, &ServiceName::of(name).key()])
}

/// Returns an instance's key in `services_by_name`. `node` and `id` must be lowercase.
pub(crate) fn instance_key(
    scope: &Scope,
    namespace: &str,
    name: &str,
    node: &str,
    id: &str,
) -> Key {
    Key::of(&[&scope.partition, &scope.peer, namespace, &ServiceName::of(name).key(), node, id])
}

/// Returns the `services_by_kind` prefix of all instances of the given kind.
pub(crate) fn kind_prefix(scope: &Scope, kind: &ServiceKind) -> Key {
    Key::of(&[&scope.partition, &scope.peer, kind.as_str()])
}

/// Converts a `services_by_name` or `services_by_destination` key to the instance's key.
pub(crate) fn service_key_from_name_index(index: &Key) -> Option<Key> {
    index.pick::<6>(&[0, 1, 4, 2, 5])
}

/// Converts a `services_by_kind` key to the instance's key.
pub(crate) fn service_key_from_kind_index(index: &Key) -> Option<Key> {
    index.pick::<7>(&[0, 1, 5, 3, 6])
}

/// Keys of an instance in the secondary indexes.
pub(crate) struct IndexKeys {
    pub(crate) by_name: Key,
    pub(crate) by_destination: Option<Key>,
    pub(crate) by_kind: Option<Key>,
}

/// Returns the service for which an instance accepts mesh connections.
pub(crate) fn mesh_destination(service: &NodeService) -> Option<&ServiceName> {
    match service.kind {
        ServiceKind::ConnectProxy => Some(&service.proxy.destination_service_name),
        _ if service.connect.native => Some(&service.service),
        _ => None,
    }
}

pub(crate) fn index_keys(scope: &Scope, node: &str, service: &NodeService) -> IndexKeys {
    let (partition, peer): (&str, &str) = (&scope.partition, &scope.peer);
    let namespace: &str = &service.namespace;
    let name = service.service.key();
    let node = NodeName::of(node).key();
    let id = fold_case(&service.id);
    let target = mesh_destination(service);
    IndexKeys {
        by_name: Key::of(&[partition, peer, namespace, &name, &node, &id]),
        by_destination: target
            .map(|target| Key::of(&[partition, peer, namespace, &target.key(), &node, &id])),
        by_kind: (!service.kind.is_typical()).then(|| {
            Key::of(&[partition, peer, service.kind.as_str(), namespace, &name, &node, &id])
        }),
    }
}

pub(crate) fn kv_key(tenancy: &Tenancy, key: &str) -> Key {
    Key::of(&[&tenancy.partition, &tenancy.namespace, key])
}

/// Returns the row prefix of all KV entries whose key starts with `prefix`.
pub(crate) fn kv_prefix(tenancy: &Tenancy, prefix: &str) -> Key {
    Key::with_partial(&[&tenancy.partition, &tenancy.namespace], prefix)
}

/// Returns a config entry's key. Names are case-insensitive. Partition-wide kinds always use the
/// default namespace.
pub(crate) fn config_key(tenancy: &Tenancy, kind: &str, name: &str) -> Key {
    Key::of(&[&tenancy.partition, key_namespace(tenancy, kind), kind, &ServiceName::of(name).key()])
}

/// Returns the key prefix of the config entries of `kind` in a namespace. For [`ALL_NAMESPACES`],
/// returns the prefix of all config entries in the partition, regardless of kind.
pub(crate) fn config_prefix(tenancy: &Tenancy, kind: &str) -> Key {
    match key_namespace(tenancy, kind) {
        ALL_NAMESPACES => Key::of(&[&tenancy.partition]),
        namespace => Key::of(&[&tenancy.partition, namespace, kind]),
    }
}

fn key_namespace<'t>(tenancy: &'t Tenancy, kind: &str) -> &'t str {
    if ConfigEntry::is_shared_kind(kind) { DEFAULT } else { &tenancy.namespace }
}

pub(crate) fn service_export_key(tenancy: &Tenancy, name: &str) -> Key {
    Key::of(&[&tenancy.partition, &tenancy.namespace, &fold_case(name)])
}

/// Returns the key of an ACL object, given its ID or lowercase name.
pub(crate) fn acl_key(tenancy: &Tenancy, id: &str) -> Key {
    Key::of(&[&tenancy.partition, &tenancy.namespace, id])
}

/// Returns the key prefix of the ACL objects in a namespace. For [`ALL_NAMESPACES`], returns the
/// prefix of the whole partition.
pub(crate) fn acl_prefix(tenancy: &Tenancy) -> Key {
    match &*tenancy.namespace {
        ALL_NAMESPACES => Key::of(&[&tenancy.partition]),
        namespace => Key::of(&[&tenancy.partition, namespace]),
    }
}

/// Returns the key of a peering and of its trust bundle. Names are case-insensitive, as in Consul.
pub(crate) fn peering_key(partition: &str, name: &str) -> Key {
    Key::of(&[partition, &PeerName::of(name).key()])
}
