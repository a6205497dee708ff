//! Writes the record of changes.
//!
//! Changes are derived from the rows that a command wrote, so a write without effect records
//! nothing, and a cascade records each object. Most are found by comparing the store with its
//! rollback copy. Registrations have no such copy, so the catalog's handlers note theirs.

mod rows;

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use model::{
    HealthCheck, NodeService, Scope, Str, TxnOperation,
    catalog::{NODE_MAINTENANCE, SERVICE_MAINTENANCE_PREFIX},
    change::{Action, Change, ChangeLog, ObjectKind},
    tenancy::DEFAULT,
};

use super::transaction::Transaction;
use crate::{Command, Key, Store, TableId, apply_version::CHANGES_VERSION, keys::service_key};

/// Maximum number of changes. With names of maximum length, they take less than 5 MB.
pub(super) const MAX_CHANGES: usize = 3_000;
/// Maximum number of changes of one kind in one partition.
pub(super) const MAX_OF_KIND: usize = 500;

/// Returns `true` if the cluster's apply version has the record.
pub const fn is_recording(store: &Store) -> bool {
    store.apply_version >= CHANGES_VERSION
}

/// Returns `false` if `command` records nothing, so that its log entry needs no accessor.
pub fn needs_accessor(store: &Store, command: &Command) -> bool {
    let is_gateway = |key: Key| store.services.get(&key).is_some_and(|it| it.kind.is_gateway());
    match command {
        _ if !is_recording(store) => false,
        Command::Register(write) => {
            write.service.as_ref().is_some_and(|service| service.kind.is_gateway())
                || write.checks.iter().any(|check| is_maintenance(&check.check_id))
        }
        Command::Deregister(it) if !it.service_id.is_empty() => {
            is_gateway(service_key(&it.scope, &it.node, &it.namespace, &it.service_id))
        }
        Command::Deregister(it) => it.check_id.is_empty() || is_maintenance(&it.check_id),
        Command::Txn(operations) => operations.iter().any(|operation| match operation {
            TxnOperation::Kv(..) | TxnOperation::DestroySession(..) => false,
            TxnOperation::Check(_, check) => is_maintenance(&check.check_id),
            TxnOperation::Node(..) | TxnOperation::Service(..) => true,
        }),
        Command::CoordinatesPut(_) => false,
        _ => !command.validates_before_writing(),
    }
}

fn is_maintenance(check_id: &str) -> bool {
    check_id == NODE_MAINTENANCE || check_id.starts_with(SERVICE_MAINTENANCE_PREFIX)
}

/// Notes the change of an instance, if it is a local gateway.
pub(super) fn note_instance(
    tx: &mut Transaction<'_>,
    scope: &Scope,
    node: &str,
    before: Option<&NodeService>,
    after: Option<&NodeService>,
) {
    let gateways = [before, after].map(|it| it.filter(|service| service.kind.is_gateway()));
    let (gateway, action) = match gateways {
        [None, None] => return,
        [None, Some(gateway)] => (gateway, Action::Added),
        [Some(_), Some(gateway)] => (gateway, Action::Updated),
        [Some(gateway), None] => (gateway, Action::Removed),
    };
    if scope.is_local() {
        let change = Change::new(ObjectKind::Gateway, &gateway.service, action)
            .within(&scope.partition, &gateway.namespace)
            .on_node(node);
        tx.noted.push(Change { subkind: gateway.kind.as_str().into(), ..change });
    }
}

/// Notes the creation or deletion of a check, if it stands for local maintenance.
pub(super) fn note_check(
    tx: &mut Transaction<'_>,
    scope: &Scope,
    check: &HealthCheck,
    action: Action,
) {
    if is_maintenance(&check.check_id) && scope.is_local() {
        let (namespace, name) = if check.service_id.is_empty() {
            ("", "")
        } else {
            (&*check.namespace, check.service_name.as_str())
        };
        let change = Change::new(ObjectKind::Maintenance, name, action);
        tx.noted.push(change.within(&scope.partition, namespace).on_node(&check.node));
    }
}

/// Records the changes of an accepted command. `before` is its rollback copy, if it needs one.
pub(super) fn record(
    tx: &mut Transaction<'_>,
    command: &Command,
    before: Option<&Store>,
    accessor: Option<&Str>,
) {
    if !is_recording(tx.store) || (before.is_none() && tx.noted.is_empty()) {
        return;
    }
    let mut changes: BTreeSet<Change> = std::mem::take(&mut tx.noted).into_iter().collect();
    let of_cluster = |action| Change::new(ObjectKind::Cluster, "", action);
    match (command, before) {
        (Command::Restore { parts: 1.., .. }, _) => {
            changes = BTreeSet::from([of_cluster(Action::Restored)]);
        }
        // A new cluster starts at version 1, and raising that is no upgrade.
        (Command::RaiseApplyVersion { version }, Some(before)) => {
            let is_upgrade = (2..*version).contains(&before.apply_version);
            changes = is_upgrade.then(|| of_cluster(Action::Upgraded)).into_iter().collect();
        }
        (Command::TenancyCleanup { .. }, Some(before)) => {
            changes.clear();
            forget_tenancies(tx, before);
        }
        (_, Some(before)) => {
            forget_tenancies(tx, before);
            let after: &Store = tx.store;
            changes.extend(
                tx.touched.iter().filter_map(|it| rows::change(command, before, after, it)),
            );
        }
        (_, None) => {}
    }
    if !changes.is_empty() {
        append(tx, changes, accessor);
    }
}

/// Drops the changes within each partition or namespace that was removed or created, so that the
/// next owner of its name cannot read them. Creation counts because a restore also removes names.
fn forget_tenancies(tx: &mut Transaction<'_>, before: &Store) {
    let after: &Store = tx.store;
    let replaced = tx.touched.iter().filter(|row| {
        let exists = |store: &Store| match row.table {
            TableId::Partitions => store.partitions.get(&row.key).is_some(),
            TableId::Namespaces => store.namespaces.get(&row.key).is_some(),
            _ => false,
        };
        exists(before) != exists(after)
    });
    let tenancies: Vec<Vec<String>> = replaced.map(|row| row.key.parts()).collect();
    // The default partition and the default namespaces exist even without a row.
    for parts in tenancies.iter().filter(|it| it.last().is_some_and(|name| name != DEFAULT)) {
        let Some(partition) = parts.first() else { continue };
        let is_kept = |it: &Arc<Change>| parts.get(1).is_some_and(|name| **name != *it.namespace);
        let table = tx.store.changes.clone();
        for (key, row) in table.range(&Key::of(&[partition])) {
            let mut log = ChangeLog::clone(&row.value);
            log.changes.retain(is_kept);
            if log.changes.len() < row.value.changes.len() {
                put(tx, key.clone(), log);
            }
        }
    }
}

pub(super) fn append(tx: &mut Transaction<'_>, changes: BTreeSet<Change>, accessor: Option<&Str>) {
    let mut logs: BTreeMap<Key, ChangeLog> = BTreeMap::new();
    for change in changes {
        let accessor = accessor.cloned().unwrap_or_default();
        let mut change = Change { index: tx.index(), time: tx.now(), accessor, ..change };
        change.truncate();
        let key = Key::of(&[&change.partition, change.kind.as_str()]);
        let log = logs.entry(key).or_insert_with_key(|key| stored(tx.store, key));
        log.changes.push(Arc::new(change));
    }
    for (key, mut log) in logs {
        let excess = log.changes.len().saturating_sub(MAX_OF_KIND);
        evict(&mut log, excess);
        put(tx, key, log);
    }
    for _ in MAX_CHANGES..count(tx.store) {
        let Some(key) = largest_share(tx.store) else { break };
        let mut log = stored(tx.store, &key);
        evict(&mut log, 1);
        put(tx, key, log);
    }
}

fn stored(store: &Store, key: &Key) -> ChangeLog {
    store.changes.get(key).map(|log| ChangeLog::clone(log)).unwrap_or_default()
}

fn evict(log: &mut ChangeLog, count: usize) {
    let count = count.min(log.changes.len());
    let newest = log.changes.drain(..count).map(|change| change.time).max();
    log.evicted_until = log.evicted_until.max(newest);
    log.changes.shrink_to_fit();
}

fn put(tx: &mut Transaction<'_>, key: Key, log: ChangeLog) {
    if log.changes.is_empty() {
        tx.remove(|store| &mut store.changes, &key);
    } else {
        tx.put(|store| &mut store.changes, key, log);
    }
}

/// Returns the key of the largest kind in the largest partition. Among equals, it has the oldest
/// change. A flood therefore evicts only from shares that are at least as large as its own.
fn largest_share(store: &Store) -> Option<Key> {
    let logs = || {
        store.changes.rows.iter().filter_map(|(key, row)| {
            row.value.changes.first().map(|oldest| (key, oldest, row.value.changes.len()))
        })
    };
    let mut totals: BTreeMap<&str, usize> = BTreeMap::new();
    for (_, oldest, count) in logs() {
        *totals.entry(&*oldest.partition).or_default() += count;
    }
    let largest = logs().max_by_key(|(_, oldest, count)| {
        (totals.get(&*oldest.partition).copied(), *count, Reverse(oldest.index))
    });
    largest.map(|(key, ..)| key.clone())
}

pub(crate) fn count(store: &Store) -> usize {
    store.changes.rows.values().map(|row| row.value.changes.len()).sum()
}

/// Estimates the memory of the record, in bytes.
pub(crate) fn bytes(store: &Store) -> usize {
    const ROW_BYTES: usize = 160;
    const ALLOCATION_BYTES: usize = 24;
    let size = |change: &Arc<Change>| {
        let Change { subkind, partition, namespace, name, node, accessor, .. } = &**change;
        let names = [subkind, partition, namespace, name, node, accessor];
        let names: usize = names.iter().map(|text| ALLOCATION_BYTES + text.len()).sum();
        ALLOCATION_BYTES + size_of::<Change>() + names
    };
    let logs = store.changes.rows.iter().map(|(key, row)| {
        ROW_BYTES + key.bytes().len() + row.value.changes.iter().map(size).sum::<usize>()
    });
    logs.sum()
}
