//! The cost of registrations, and of the catalog operations of a transaction.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
};

use model::{
    HealthCheck, Node, NodeName, NodeService, Scope, ServiceKind, Str, TxnOperation,
    catalog::{NODE_MAINTENANCE, Registration, SERF_HEALTH, SERVICE_MAINTENANCE_PREFIX},
    json_size::json_size,
    tenancy::DEFAULT,
    txn::CatalogVerb::{Cas, Set},
};

use super::{
    config,
    tally::{Product, Tally},
};
use crate::{
    Command, Key, Store,
    keys::{check_key, fold_case, instance_checks_prefix, node_key, service_key},
};

/// Size up to which repeated data costs no more than the row that repeats it, in bytes.
const SMALL_BYTES: usize = 2_048;
/// Number of repetitions that stays far below the default limit for any data of one log entry.
const FEW: usize = 16;
/// Number of keys with its node's name that a check has while it is deleted.
const KEYS_PER_CHECK: usize = 7;
/// Size of a node check's status and output that never counts, in bytes. It covers the output that
/// an agent keeps by default.
const FREE_HEALTH_BYTES: usize = 4_352;
/// Size of the field names and numbers in the JSON of a check, in bytes.
const CHECK_BYTES: usize = 220;
/// Memory for one entry of a node's metadata or tagged addresses in an export, in bytes.
const ENTRY_BYTES: usize = 112;

/// An instance of a node: its namespace and lowercase ID.
type InstanceId<'a> = (&'a str, Cow<'a, str>);

/// The rows that one command writes to one node.
struct NodeWrite<'a> {
    scope: Scope,
    name: &'a str,
    node: Option<&'a Node>,
    services: Vec<&'a NodeService>,
    checks: Vec<&'a HealthCheck>,
}

pub(super) fn count_registration(store: &Store, rows: &Registration, tally: &mut Tally) {
    if is_ordinary(store, rows) {
        return;
    }
    let name = &rows.node.node;
    let keeps_node =
        rows.skip_node_update && store.nodes.get(&node_key(&rows.scope, name)).is_some();
    let write = NodeWrite {
        scope: rows.scope.clone(),
        name,
        node: (!keeps_node).then_some(&rows.node),
        services: rows.service.iter().collect(),
        checks: rows.checks.iter().collect(),
    };
    write.count(store, tally);
}

/// Counts as if nothing were deleted, which can only raise the estimate.
pub(super) fn count_txn(store: &Store, operations: &[TxnOperation], tally: &mut Tally) {
    let mut writes = BTreeMap::new();
    for operation in operations {
        let (partition, name): (&Str, &str) = match operation {
            TxnOperation::Node(Set | Cas, node) => (&node.partition, &node.node),
            TxnOperation::Service(Set | Cas, node, service) => (&service.partition, node),
            TxnOperation::Check(Set | Cas, check) => (&check.partition, &check.node),
            _ => continue,
        };
        let write = writes.entry((partition, NodeName::of(name).key())).or_insert_with(|| {
            let scope = Scope::local(partition);
            NodeWrite { scope, name, node: None, services: Vec::new(), checks: Vec::new() }
        });
        match operation {
            TxnOperation::Node(_, node) => write.node = Some(node),
            TxnOperation::Service(_, _, service) => write.services.push(service),
            TxnOperation::Check(_, check) => write.checks.push(check),
            _ => {}
        }
    }
    for write in writes.values() {
        write.count(store, tally);
    }
}

/// Returns a command with only those changes of a registration that alter the status of a stored
/// check. Consul's agents send each change of health with the whole service, so it would otherwise
/// be lost for as long as the service is rejected.
pub fn health_changes(store: &Store, command: &Command) -> Option<Command> {
    let Command::Register(Registration { scope, node, checks, .. }) = command else { return None };
    let mut seen = BTreeSet::new();
    // Of a repeated check, the last one counts.
    let last = checks.iter().rev().filter(|check| seen.insert(check_id(check)));
    let changed = last.filter_map(|check| {
        let (namespace, id) = check_id(check);
        let stored = store.checks.get(&check_key(scope, &node.node, namespace, &id))?;
        let is_changed = stored.service_id == check.service_id
            && stored.status.or_critical() != check.status.or_critical();
        is_changed.then(|| HealthCheck {
            node: check.node.clone(),
            status: check.status.or_critical().into(),
            output: check.output[..check.output.floor_char_boundary(SMALL_BYTES)].into(),
            ..HealthCheck::clone(stored)
        })
    });
    let mut rows = Registration {
        scope: scope.clone(),
        node: node.clone(),
        skip_node_update: true,
        service: None,
        checks: changed.collect(),
    };
    crate::service_copies::omit_from_registration(&mut rows);
    (!rows.checks.is_empty()).then_some(Command::Register(rows))
}

/// Fast path: returns `true` if nothing large is repeated, with two lookups for the service and one
/// for each check that is not its own.
fn is_ordinary(store: &Store, rows: &Registration) -> bool {
    let Registration { scope, node, service, checks, .. } = rows;
    let entries = node.meta.iter().chain(&*node.tagged_addresses);
    let node_bytes =
        entries.map(|(key, value)| key.len() + value.len() + ENTRY_BYTES / 4).sum::<usize>()
            + [&*node.node, &node.address, &node.datacenter].map(str::len).iter().sum::<usize>()
            + node.locality.as_ref().map_or(0, |it| it.region.len() + it.zone.len());
    let has_small_tags = |service: &NodeService| !service.tags.is_large_with(&service.service);
    let is_ordinary_service = |service: &NodeService| {
        has_small_tags(service)
            && service.kind != ServiceKind::TerminatingGateway
            && service.proxy.upstreams.len() <= FEW
            && !repeats_node(store, scope, &node.node, service)
    };
    let is_ordinary_check = |check: &HealthCheck| {
        let HealthCheck { namespace, service_id, .. } = check;
        if service_id.is_empty() {
            let stored =
                store.checks.get(&check_key(scope, &node.node, DEFAULT, check.effective_id()));
            return health_size(check) <= FREE_HEALTH_BYTES
                && stored.is_some_and(|it| {
                    it.service_id.is_empty() && node_check_size(check) <= node_check_size(it)
                });
        }
        let is_own =
            |it: &NodeService| it.effective_id() == service_id && it.namespace == *namespace;
        service.as_ref().is_some_and(is_own) || {
            let stored = store.services.get(&service_key(scope, &node.node, namespace, service_id));
            stored.is_some_and(|stored| has_small_tags(stored))
        }
    };
    node_bytes <= SMALL_BYTES
        && checks.len() <= FEW
        && service.as_ref().is_none_or(is_ordinary_service)
        && checks.iter().all(is_ordinary_check)
}

/// Returns `true` if `service` has many instances on the node, or joins another one there. Each
/// repeats the node's stored checks, whose size no single write bounds.
fn repeats_node(store: &Store, scope: &Scope, node: &str, service: &NodeService) -> bool {
    let siblings = siblings_prefix(scope, node, service);
    match store.services_by_name.range(&siblings).take(FEW + 1).count() {
        0 => false,
        1..=FEW => {
            let key = service_key(scope, node, &service.namespace, service.effective_id());
            store.services.get(&key).is_none_or(|stored| !stored.service.matches(&service.service))
        }
        _ => true,
    }
}

impl<'a> NodeWrite<'a> {
    fn count(&self, store: &Store, tally: &mut Tally) {
        let key_bytes = node_key(&self.scope, self.name).bytes().len();
        let name_bytes = json_size(&self.name);
        let mut instances: BTreeMap<InstanceId<'a>, InstanceWrite<'a>> = BTreeMap::new();
        for service in &self.services {
            let id = (&*service.namespace, fold_case(service.effective_id()));
            instances.entry(id).or_default().rows.push(service);
        }
        let mut seen = BTreeSet::new();
        let mut node_check_growth = 0;
        for check in self.checks.iter().copied() {
            let (namespace, id) = check_id(check);
            let service_id = fold_case(&check.service_id);
            let stored = store.checks.get(&check_key(&self.scope, self.name, namespace, &id));
            let stored = stored.filter(|stored| fold_case(&stored.service_id) == service_id);
            let is_first = seen.insert((namespace, id, service_id.clone()));
            if stored.is_none() || !is_first {
                tally.add(Product::NodeName, 1, KEYS_PER_CHECK * key_bytes + name_bytes);
                if tally.excess().is_some() {
                    return;
                }
            }
            if reports_only_health(check) {
                continue;
            }
            if service_id.is_empty() {
                let size = node_check_size(check);
                node_check_growth += match stored {
                    Some(stored) => {
                        size.saturating_sub(node_check_size(stored)) + output_growth(stored, check)
                    }
                    None => size + health_size(check) + name_bytes,
                };
            } else if stored.is_none() && is_first {
                instances.entry((namespace, service_id)).or_default().added_checks += 1;
            }
        }
        let mut added = Vec::new();
        for ((namespace, id), instance) in &instances {
            if tally.excess().is_some() {
                return;
            }
            let stored = store.services.get(&service_key(&self.scope, self.name, namespace, id));
            let stored = stored.map(|stored| &**stored);
            let checks = instance_checks_prefix(&self.scope, self.name, namespace, id);
            instance.count_checks(store, stored, &checks, tally);
            let Some(service) = instance.rows.last().copied() else { continue };
            config::count_instance(store, &self.scope, stored, service, tally);
            if stored.is_none_or(|stored| !stored.service.matches(&service.service)) {
                added.push(service);
            }
        }
        self.count_node(store, node_check_growth, &added, tally);
    }

    /// Counts the node and its own checks, which a response repeats for each instance of a service.
    fn count_node(
        &self,
        store: &Store,
        check_growth: usize,
        added: &[&NodeService],
        tally: &mut Tally,
    ) {
        if self.node.is_none() && check_growth == 0 && added.is_empty() {
            return;
        }
        let key = node_key(&self.scope, self.name);
        let stored = store.nodes.get(&key).map_or(0, |node| node_size(node));
        let written = self.node.map_or(stored, node_size);
        let checks =
            crate::apply::catalog::instance_check_keys(store, &self.scope, self.name, DEFAULT, "");
        let checks = checks.iter().filter_map(|key| store.checks.get(key));
        let checks = checks.map(|it| node_check_size(it) + health_size(it) + it.node.len());
        let size = written + check_growth + checks.sum::<usize>();
        if size <= SMALL_BYTES {
            return;
        }
        let mut counts: BTreeMap<(&str, Cow<'_, str>), usize> = BTreeMap::new();
        if written + check_growth > stored {
            for (_, row) in store.services.range(&key) {
                *counts.entry((&row.value.namespace, row.value.service.key())).or_default() += 1;
            }
        }
        for service in added {
            let siblings = siblings_prefix(&self.scope, self.name, service);
            let count = || store.services_by_name.range(&siblings).count();
            *counts.entry((&service.namespace, service.service.key())).or_insert_with(count) += 1;
        }
        tally.add(Product::Node, counts.into_values().max().unwrap_or(0), size);
    }
}

/// The changes to one instance.
#[derive(Default)]
struct InstanceWrite<'a> {
    /// Each version that is written, in order.
    rows: Vec<&'a NodeService>,
    added_checks: usize,
}

impl InstanceWrite<'_> {
    /// `checks` is the prefix of the instance's keys in `checks_by_instance`.
    fn count_checks(
        &self,
        store: &Store,
        stored: Option<&NodeService>,
        checks: &Key,
        tally: &mut Tally,
    ) {
        let Some(service) = self.rows.last().copied().or(stored) else { return };
        let keys = || store.checks_by_instance.range(checks).map(|(key, _)| key.bytes().len());
        if self.rows.len() > 1 {
            let touched = keys().map(|length| length + size_of::<crate::Touched>() + 32).sum();
            tally.add(Product::RewrittenChecks, self.rows.len(), touched);
        }
        let is_same = |it: &NodeService| it.service == service.service && it.tags == service.tags;
        if !service.tags.is_large_with(&service.service)
            || self.added_checks == 0 && stored.is_some_and(is_same)
        {
            return;
        }
        let copy_size = |service: &NodeService| json_size(&(&service.service, &service.tags));
        let count = keys().count();
        let before = count.saturating_mul(stored.map_or(0, copy_size));
        let after = (count + self.added_checks).saturating_mul(copy_size(service));
        tally.add_if_raised(Product::Tags, before, after);
    }
}

/// Returns `true` for a check whose creation is itself a change of health. Each node or instance
/// has at most one of each.
fn reports_only_health(check: &HealthCheck) -> bool {
    let id = &**check.effective_id();
    if check.service_id.is_empty() {
        return (id == SERF_HEALTH || id == NODE_MAINTENANCE)
            && node_check_size(check) + health_size(check) <= FREE_HEALTH_BYTES;
    }
    let rest = id.strip_prefix(SERVICE_MAINTENANCE_PREFIX);
    rest.and_then(|rest| rest.strip_prefix(':')) == Some(&*check.service_id)
}

/// Returns the namespace and lowercase ID under which a check is stored.
fn check_id(check: &HealthCheck) -> (&str, Cow<'_, str>) {
    let namespace = if check.service_id.is_empty() { DEFAULT } else { &check.namespace };
    (namespace, fold_case(check.effective_id()))
}

/// Returns the `services_by_name` prefix of the instances of `service`'s name on one node.
fn siblings_prefix(scope: &Scope, node: &str, service: &NodeService) -> Key {
    let node = NodeName::of(node).key();
    Key::of(&[&scope.partition, &scope.peer, &service.namespace, &service.service.key(), &node])
}

fn node_size(node: &Node) -> usize {
    let Node { node, address, datacenter, tagged_addresses, meta, locality, .. } = node;
    json_size(&(node, address, datacenter, &**tagged_addresses, &**meta, locality))
        + ENTRY_BYTES * (tagged_addresses.len() + meta.len())
}

/// Returns the size of a node's check without its node's name and its health.
fn node_check_size(check: &HealthCheck) -> usize {
    let HealthCheck { name, notes, service_name, kind, interval, timeout, .. } = check;
    let texts: [&str; 7] =
        [check.effective_id(), name, notes, service_name, kind, interval, timeout];
    let text_bytes = texts.map(str::len).iter().sum::<usize>();
    // Fast path: an agent's check is short, and has neither a definition nor tags.
    if text_bytes <= SMALL_BYTES / 8 && check.definition.is_empty() && check.service_tags.is_empty()
    {
        return CHECK_BYTES + text_bytes;
    }
    CHECK_BYTES + json_size(&(texts, &check.definition, &check.service_tags))
}

fn output_growth(stored: &HealthCheck, check: &HealthCheck) -> usize {
    health_size(check).saturating_sub(health_size(stored).max(FREE_HEALTH_BYTES))
}

fn health_size(check: &HealthCheck) -> usize {
    check.status.as_str().len() + check.output.len()
}
