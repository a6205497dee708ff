//! Saves the versions of config entries that commands replace.
//!
//! Like the record of changes, the history is derived from the rows that a command wrote, so it
//! covers every command that changes an entry.

use std::collections::BTreeSet;

use model::{
    ConfigEntry, Str, Tenancy,
    config_entry::history::{MAX_VERSIONS, SavedVersion, SavedVersions, is_saved_kind},
};

use super::{config_rows, shares, transaction::Transaction};
use crate::{
    Command, Key, Reply, Store, TableId, apply_version::CONFIG_HISTORY_VERSION, keys::config_key,
    msgpack,
};

/// Maximum size of the whole history, in bytes.
pub(super) const MAX_BYTES: u64 = 16 << 20;
/// Capacity that an eviction frees beyond the excess, so that few writes need one.
const HEADROOM_BYTES: u64 = MAX_BYTES / 64;
/// Charge for a version beyond its key and its encoded entry. It also bounds the number of rows.
const OVERHEAD_BYTES: u64 = 1024;

pub(crate) const fn is_recording(store: &Store) -> bool {
    store.apply_version >= CONFIG_HISTORY_VERSION
}

/// Saves what an accepted command replaced, and erases the history of the tenancies that it
/// deleted. `before` is its rollback copy, which every command that can change an entry has.
pub(super) fn record(tx: &mut Transaction<'_>, command: &Command, before: Option<&Store>) {
    let Some(before) = before.filter(|before| is_recording(before)) else { return };
    if matches!(command, Command::Restore { .. }) {
        return;
    }
    let mut entries = BTreeSet::new();
    let mut tenancies = BTreeSet::new();
    for row in &tx.touched {
        match row.table {
            TableId::Config => entries.insert(row.key.clone()),
            TableId::Partitions | TableId::Namespaces => tenancies.insert(row.key.clone()),
            _ => false,
        };
    }
    for tenancy in tenancies {
        if is_being_deleted(tx.store, &tenancy) {
            let table = tx.store.config_history.clone();
            for (key, _) in table.range(&tenancy) {
                put(tx, key, SavedVersions::default());
            }
        }
    }
    let mut has_grown = false;
    for key in &entries {
        // The cleanup of a deleted tenancy must not start a new history.
        if !is_being_deleted(before, key) {
            has_grown |= save(tx, before, key);
        }
    }
    if has_grown {
        trim(tx);
    }
}

/// Returns `true` if `key` starts with a partition or namespace that is marked for deletion.
fn is_being_deleted(store: &Store, key: &Key) -> bool {
    let partition = key.head(1).and_then(|key| store.partitions.get(&key));
    let namespace = key.head(2).and_then(|key| store.namespaces.get(&key));
    partition.is_some_and(|it| it.deleted_at.is_some())
        || namespace.is_some_and(|it| it.deleted_at.is_some())
}

/// Saves the version of an entry in `before`, and returns `true`, if the command changed it.
fn save(tx: &mut Transaction<'_>, before: &Store, key: &Key) -> bool {
    let old = before.config.get(key);
    let is_changed = match (old, tx.store.config.get(key)) {
        (None, None) => false,
        (Some(entry), _) if !is_saved_kind(entry.kind()) => false,
        (Some(old), Some(new)) => !config_rows::is_same_apart_from_status(old, new),
        _ => true,
    };
    if !is_changed {
        return false;
    }
    let saved = before.config_history.get(key).map(|it| &**it);
    let Some(replaced) = SavedVersion::current(saved, old.cloned()) else { return false };
    let bytes = charge(key, replaced.entry.as_deref());
    let mut versions = saved.map(|it| it.versions.clone()).unwrap_or_default();
    versions.push(SavedVersion { bytes, ..replaced });
    while versions.iter().filter(|it| it.entry.is_some()).count() > MAX_VERSIONS {
        versions.remove(0);
    }
    let saved = SavedVersions { versions, index: tx.index(), time: tx.now() };
    put(tx, key, saved);
    true
}

/// Returns the charge for a version, in bytes. All servers must evict alike, so a change to the
/// encoded size of an existing entry needs an apply version.
pub(super) fn charge(key: &Key, entry: Option<&ConfigEntry>) -> u64 {
    let encoded = entry.and_then(|entry| msgpack::write(Vec::new(), entry).ok());
    OVERHEAD_BYTES + (key.bytes().len() + encoded.map_or(0, |bytes| bytes.len())) as u64
}

fn put(tx: &mut Transaction<'_>, key: &Key, mut saved: SavedVersions) {
    let deletions = saved.versions.iter().take_while(|it| it.entry.is_none()).count();
    saved.versions.drain(..deletions);
    if saved.versions.is_empty() {
        tx.remove(|store| &mut store.config_history, key);
    } else {
        tx.put(|store| &mut store.config_history, key.clone(), saved);
    }
}

/// Evicts the versions that were replaced first, from the partitions that hold the most bytes.
fn trim(tx: &mut Transaction<'_>) {
    let (_, bytes) = size(tx.store);
    if bytes <= MAX_BYTES {
        return;
    }
    let table = tx.store.config_history.clone();
    let versions = table.rows.iter().flat_map(|(key, row)| {
        let saved = &row.value;
        let replaced_at = saved.versions.iter().skip(1).map(|it| it.index).chain([saved.index]);
        saved.versions.iter().zip(replaced_at).map(move |(version, replaced_at)| {
            (key.head(1), (replaced_at, key, version.index), version.bytes)
        })
    });
    let excess = bytes - MAX_BYTES + HEADROOM_BYTES;
    for (_, key, index) in shares::select_evicted_bytes(versions, excess) {
        if let Some(saved) = tx.store.config_history.get(key) {
            let mut saved = SavedVersions::clone(saved);
            saved.versions.retain(|version| version.index > index);
            put(tx, key, saved);
        }
    }
}

pub(super) fn purge(tx: &mut Transaction<'_>, tenancy: &Tenancy, kind: &str, name: &Str) -> Reply {
    let key = config_key(tenancy, kind, name);
    Reply::Bool(tx.remove(|store| &mut store.config_history, &key).is_some())
}

/// Returns the number of saved versions and their charge in bytes.
pub(crate) fn size(store: &Store) -> (usize, u64) {
    let versions = store.config_history.rows.values().flat_map(|row| &row.value.versions);
    versions.fold((0, 0), |(count, bytes), version| (count + 1, bytes + version.bytes))
}
