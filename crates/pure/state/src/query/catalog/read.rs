//! Table access for catalog queries. A query for a service depends on its [`InstanceGroup`], so it
//! wakes only for changes to that service.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
    iter::Peekable,
    sync::Arc,
};

use model::{
    CheckServiceNode, CheckStatus, HealthCheck, Node, NodeService, Scope, ServiceName, Str,
    tenancy::{DEFAULT, namespace_matches},
};

use crate::{
    Dependency, Key, Reader, TableId,
    feed::InstanceGroup,
    keys::{
        check_key_from_instance_index, check_key_from_status_index, fold_case, name_prefix,
        namespace_prefix, node_id_prefix, node_key, node_key_from_id_index, scope_prefix,
        service_key_from_name_index, status_prefix,
    },
    query::filter::AclFilter,
    service_query::ServiceQuery,
    tunnel_check::{self, checked_instance},
};

/// Minimum length of a node ID prefix in a lookup, in characters.
const MIN_ID_PREFIX_LEN: usize = 2;

impl Reader<'_> {
    /// Returns one instance with its node, without ACL filtering. Records dependencies on only
    /// those two rows.
    pub fn node_with_service(
        &self,
        scope: &Scope,
        node: &str,
        namespace: &str,
        id: &str,
    ) -> Option<(Arc<Node>, Arc<NodeService>)> {
        let key = crate::keys::service_key(scope, node, namespace, id);
        let service = self.get(&self.store.services, &key)?.clone();
        Some((self.get(&self.store.nodes, &node_key(scope, node))?.clone(), service))
    }

    /// Returns the matching instances, ordered by node name and service ID.
    pub(crate) fn service_instances(&self, query: &ServiceQuery) -> Vec<CheckServiceNode> {
        let mut instances = query.group().read(self);
        instances.retain(|instance| query.matches_tags(&instance.service));
        instances
    }

    /// Returns the instance with this key in `services`, as it is stored.
    pub(crate) fn instance(&self, key: &Key) -> Option<CheckServiceNode> {
        let service = self.get(&self.store.services, key)?.clone();
        let node_key = node_key_from_instance(key)?;
        let node = self.get(&self.store.nodes, &node_key)?.clone();
        // In `checks_by_instance`, the keys of an instance's checks start with the instance's key,
        // and node checks have an empty service ID.
        let mut checks = checks_with_prefix(self, &node_key.extended(&[DEFAULT, ""]));
        checks.extend(checks_with_prefix(self, key));
        Some(CheckServiceNode { node, service, checks: sort_checks(checks) })
    }

    /// Returns the sidecars and Connect-native instances of a service that the reader may see,
    /// without their checks, so that a change of health triggers no dependency.
    pub fn mesh_registrations(
        &self,
        scope: &Scope,
        namespace: &str,
        name: &str,
    ) -> Vec<CheckServiceNode> {
        let prefix = name_prefix(scope, namespace, name);
        let dependency =
            Dependency { table: TableId::MeshRegistrations, key: prefix.clone(), exact: true };
        let rows: Vec<CheckServiceNode> = self.with_dependency(dependency, |reader| {
            let registration = |key: &Key| {
                let key = service_key_from_name_index(key)?;
                let service = reader.get(&reader.store.services, &key)?.clone();
                let node = reader.get(&reader.store.nodes, &node_key_from_instance(&key)?)?.clone();
                Some(CheckServiceNode { node, service, checks: Vec::new() })
            };
            let keys = reader.range(&reader.store.services_by_destination, &prefix).into_iter();
            keys.filter_map(|(key, _)| registration(key)).collect()
        });
        match AclFilter::from_reader(self) {
            Some(acl) => acl.retain_visible(rows),
            None => rows,
        }
    }
}

/// Returns all instances of a scope, ordered by node name, namespace and service ID. Records
/// dependencies on whole key ranges rather than on individual rows.
pub(super) fn all_instances(
    reader: &Reader<'_>,
    scope: &Scope,
    namespace: &str,
) -> Vec<CheckServiceNode> {
    let prefix = scope_prefix(scope);
    let nodes = reader.range(&reader.store.nodes, &prefix);
    // All three tables are sorted by node, so one merge pass joins them.
    let mut services = reader.range(&reader.store.services, &prefix).into_iter().peekable();
    let mut checks = reader.range(&reader.store.checks, &prefix).into_iter().peekable();
    let mut instances = Vec::with_capacity(services.len());
    for (key, node) in nodes {
        let checks_by_instance = NodeCheckIndex::new(rows_under(&mut checks, key));
        let tunnel_check = tunnel_check::of_node(reader, key, node);
        let node_checks: Vec<&Arc<HealthCheck>> =
            checks_by_instance.for_instance(DEFAULT, "").chain(&tunnel_check).collect();
        for service in rows_under(&mut services, key) {
            if !namespace_matches(namespace, &service.namespace) {
                continue;
            }
            let all = node_checks
                .iter()
                .copied()
                .chain(checks_by_instance.for_instance(&service.namespace, &service.id));
            let checks = sort_checks(all.cloned().collect());
            let node = node.clone();
            let service = service.clone();
            instances.push(CheckServiceNode { node, service, checks });
        }
    }
    instances
}

pub(super) fn nodes(reader: &Reader<'_>, scope: &Scope) -> Vec<Arc<Node>> {
    let rows = reader.range(&reader.store.nodes, &scope_prefix(scope));
    rows.into_iter().map(|(_, row)| row.clone()).collect()
}

pub(super) fn node_with_services(
    reader: &Reader<'_>,
    scope: &Scope,
    namespace: &str,
    node: &str,
) -> Option<(Arc<Node>, Vec<Arc<NodeService>>)> {
    let key = node_key(scope, node);
    let row = reader.get(&reader.store.nodes, &key)?.clone();
    let services = reader.range(&reader.store.services, &key).into_iter().map(|(_, row)| row);
    let services =
        services.filter(|service| namespace_matches(namespace, &service.namespace)).cloned();
    Some((row, services.collect()))
}

/// Looks up a node by name, then by ID prefix. An ambiguous prefix matches nothing.
pub(super) fn node_by_name_or_id(
    reader: &Reader<'_>,
    scope: &Scope,
    namespace: &str,
    node: &str,
) -> Option<(Arc<Node>, Vec<Arc<NodeService>>)> {
    let named = node_with_services(reader, scope, namespace, node);
    if named.is_some() || node.len() < MIN_ID_PREFIX_LEN {
        return named;
    }
    let matches = reader.range(&reader.store.nodes_by_id, &node_id_prefix(scope, node));
    let [(key, _)] = matches[..] else { return None };
    let found = reader.get(&reader.store.nodes, &node_key_from_id_index(key)?)?;
    node_with_services(reader, scope, namespace, &found.node)
}

pub(super) fn awaited_nodes(reader: &Reader<'_>, partition: &str) -> Vec<Arc<Node>> {
    let rows = reader.range(&reader.store.awaited_nodes, &scope_prefix(&Scope::local(partition)));
    rows.into_iter().filter_map(|(key, _)| reader.get(&reader.store.nodes, key).cloned()).collect()
}

pub(super) fn service_names(
    reader: &Reader<'_>,
    scope: &Scope,
    namespace: &str,
) -> BTreeMap<ServiceName, Vec<Str>> {
    let mut names: BTreeMap<ServiceName, BTreeSet<Str>> = BTreeMap::new();
    for (_, service) in reader.range(&reader.store.services, &scope_prefix(scope)) {
        if namespace_matches(namespace, &service.namespace) {
            names.entry(service.service.clone()).or_default().extend(service.tags.iter().cloned());
        }
    }
    names.into_iter().map(|(name, tags)| (name, tags.into_iter().collect())).collect()
}

/// Returns the name of each service as its first instance spells it.
pub(super) fn first_spellings(
    reader: &Reader<'_>,
    scope: &Scope,
    namespace: &str,
) -> BTreeSet<ServiceName> {
    let store = reader.store;
    let prefix = namespace_prefix(scope, namespace);
    reader.watch(&store.services_by_name, &prefix);
    let keys = store.services_by_name.groups(&prefix, 4).filter_map(service_key_from_name_index);
    keys.filter_map(|key| Some(store.services.get(&key)?.service.clone())).collect()
}

pub(super) fn checks_of_node(
    reader: &Reader<'_>,
    scope: &Scope,
    namespace: &str,
    node: &str,
) -> Vec<Arc<HealthCheck>> {
    let key = node_key(scope, node);
    let rows = reader.range(&reader.store.checks, &key).into_iter().map(|(_, row)| row);
    let stored = rows.filter(|check| is_in_namespace(check, namespace)).cloned();
    stored.chain(tunnel_checks(reader, &key)).collect()
}

pub(super) fn checks_of_service(
    reader: &Reader<'_>,
    scope: &Scope,
    namespace: &str,
    service: &str,
) -> Vec<Arc<HealthCheck>> {
    let dependency = InstanceGroup::named(scope, namespace, service).dependency();
    reader.with_dependency(dependency, |reader| {
        reader
            .range(&reader.store.services_by_name, &name_prefix(scope, namespace, service))
            .into_iter()
            .filter_map(|(key, _)| service_key_from_name_index(key))
            .flat_map(|key| reader.range(&reader.store.checks_by_instance, &key))
            .filter_map(|(key, _)| {
                reader.get(&reader.store.checks, &check_key_from_instance_index(key)?).cloned()
            })
            .collect()
    })
}

pub(super) fn checks_in_state(
    reader: &Reader<'_>,
    scope: &Scope,
    namespace: &str,
    state: &str,
) -> Vec<Arc<HealthCheck>> {
    let checks: Vec<&Arc<HealthCheck>> = match state {
        "any" => {
            let all = reader.range(&reader.store.checks, &scope_prefix(scope));
            all.into_iter().map(|(_, check)| check).collect()
        }
        state => reader
            .range(&reader.store.checks_by_status, &status_prefix(scope, state))
            .into_iter()
            .filter_map(|(key, _)| {
                reader.get(&reader.store.checks, &check_key_from_status_index(key)?)
            })
            .collect(),
    };
    let mut checks: Vec<Arc<HealthCheck>> =
        checks.into_iter().filter(|check| is_in_namespace(check, namespace)).cloned().collect();
    if ["any", CheckStatus::Critical.as_str()].contains(&state) {
        checks.extend(tunnel_checks(reader, &scope_prefix(scope)));
    }
    checks
}

/// Returns the checks for a missing tunnel of the nodes whose keys begin with `prefix`.
fn tunnel_checks(reader: &Reader<'_>, prefix: &Key) -> Vec<Arc<HealthCheck>> {
    if tunnel_check::missing_since(reader, prefix).is_none() {
        return Vec::new();
    }
    let nodes = reader.range(&reader.store.nodes, prefix).into_iter();
    nodes.filter_map(|(key, node)| tunnel_check::of_node(reader, key, node)).collect()
}

pub(super) fn imported_instances(
    reader: &Reader<'_>,
    partition: &str,
    namespace: &str,
    peer: &str,
) -> Option<Vec<CheckServiceNode>> {
    reader.peering(partition, peer)?;
    let scope = Scope::peer(partition, peer);
    let prefix = namespace_prefix(&scope, namespace);
    let dependency = Dependency { table: TableId::NamedGroups, key: prefix.clone(), exact: false };
    Some(reader.with_dependency(dependency, |reader| {
        let keys = reader.range(&reader.store.services_by_name, &prefix).into_iter();
        keys.filter_map(|(key, _)| checked_instance(reader, &service_key_from_name_index(key)?))
            .collect()
    }))
}

fn checks_with_prefix(reader: &Reader<'_>, prefix: &Key) -> Vec<Arc<HealthCheck>> {
    reader
        .range(&reader.store.checks_by_instance, prefix)
        .into_iter()
        .filter_map(|(key, _)| check_key_from_instance_index(key))
        .filter_map(|key| reader.get(&reader.store.checks, &key).cloned())
        .collect()
}

/// The checks of one node, sorted by lowercase service ID and namespace. Node checks have an empty
/// service ID.
struct NodeCheckIndex<'r>(Vec<(InstanceId<'r>, &'r Arc<HealthCheck>)>);

type InstanceId<'r> = (Cow<'r, str>, &'r str);

impl<'r> NodeCheckIndex<'r> {
    fn new(checks: impl Iterator<Item = &'r Arc<HealthCheck>>) -> Self {
        let keyed = checks.map(|check| ((fold_case(&check.service_id), &*check.namespace), check));
        let mut checks: Vec<_> = keyed.collect();
        checks.sort_by(|(a, _), (b, _)| a.cmp(b));
        Self(checks)
    }

    fn for_instance(
        &self,
        namespace: &str,
        id: &str,
    ) -> impl Iterator<Item = &'r Arc<HealthCheck>> {
        let target = (fold_case(id), namespace);
        let first = self.0.partition_point(|(instance, _)| *instance < target);
        let found = self.0.iter().skip(first).take_while(move |(instance, _)| *instance == target);
        found.map(|(_, check)| *check)
    }
}

/// Returns `true` if the check is in `namespace`. Node-level checks appear in all namespaces.
fn is_in_namespace(check: &HealthCheck, namespace: &str) -> bool {
    check.service_id.is_empty() || namespace_matches(namespace, &check.namespace)
}

/// Advances a sorted iterator to the rows with the key prefix `node`, and yields them.
fn rows_under<'r, V: 'r>(
    rows: &mut Peekable<impl Iterator<Item = (&'r Key, &'r Arc<V>)>>,
    node: &Key,
) -> impl Iterator<Item = &'r Arc<V>> {
    while rows.next_if(|(key, _)| *key < node).is_some() {}
    std::iter::from_fn(move || rows.next_if(|(key, _)| key.starts_with(node)).map(|(_, row)| row))
}

fn sort_checks(mut checks: Vec<Arc<HealthCheck>>) -> Vec<Arc<HealthCheck>> {
    checks.sort_by(|a, b| a.check_id.cmp(&b.check_id));
    checks
}

/// Extracts the node key from an instance key.
fn node_key_from_instance(instance: &Key) -> Option<Key> {
    instance.pick::<5>(&[0, 1, 2])
}
