//! Writes KV entries and manages their locks.

use std::sync::Arc;

use model::{KvEntry, Str, Tenancy};

use super::{
    tenancy,
    transaction::{RowChange, Transaction, cas_matches},
};
use crate::{
    ApplyError, Key, Reply, Store, TableId, Touched,
    apply_version::{LOCK_TOMBSTONES_VERSION, PREFIX_TOMBSTONE_VERSION},
    keys::{kv_key, kv_prefix, lock_key, session_key, session_prefix_of_lock},
};

pub(super) fn put(
    tx: &mut Transaction<'_>,
    entry: &KvEntry,
    cas: Option<u64>,
) -> Result<Reply, ApplyError> {
    let tenancy = entry.tenancy();
    tenancy::require_tenancy(tx.store, &tenancy)?;
    let stored = tx.store.kv.get(&kv_key(&tenancy, &entry.key));
    if !cas_matches(cas, stored.map(|row| row.modify_index)) {
        return Ok(Reply::Bool(false));
    }
    // A plain write preserves the lock.
    let (lock_index, session) =
        stored.map(|row| (row.lock_index, row.session.clone())).unwrap_or_default();
    put_entry(tx, KvEntry { lock_index, session, ..entry.clone() });
    Ok(Reply::Bool(true))
}

/// Writes a key and locks it for the entry's session. Replies `Bool(false)` if another session
/// holds the lock or a lock delay is in effect.
pub(super) fn acquire(tx: &mut Transaction<'_>, entry: &KvEntry) -> Result<Reply, ApplyError> {
    let tenancy = entry.tenancy();
    tenancy::require_tenancy(tx.store, &tenancy)?;
    if entry.session.is_empty() {
        return Err(ApplyError::MissingSession);
    }
    let key = kv_key(&tenancy, &entry.key);
    if has_lock_delay(tx.store, &key) {
        return Ok(Reply::Bool(false));
    }
    let session = tx.store.sessions.get(&session_key(&tenancy, &entry.session));
    let session = session.ok_or_else(|| ApplyError::UnknownSession(entry.session.clone()))?;
    let id = session.id.clone();
    let stored = tx.store.kv.get(&key);
    let lock_index = match stored {
        Some(row) if row.session == id => row.lock_index,
        Some(row) if !row.session.is_empty() => return Ok(Reply::Bool(false)),
        stored => stored.map_or(0, |row| row.lock_index) + 1,
    };
    tx.store.lock_delays.remove_untracked(&key);
    put_entry(tx, KvEntry { lock_index, session: id, ..entry.clone() });
    Ok(Reply::Bool(true))
}

/// Writes a key and unlocks it. Replies `Bool(false)` if the entry's session does not hold the
/// lock.
pub(super) fn release(tx: &mut Transaction<'_>, entry: &KvEntry) -> Result<Reply, ApplyError> {
    let tenancy = entry.tenancy();
    tenancy::require_tenancy(tx.store, &tenancy)?;
    if entry.session.is_empty() {
        return Err(ApplyError::MissingSession);
    }
    let stored = tx.store.kv.get(&kv_key(&tenancy, &entry.key));
    let held = stored.filter(|row| row.session.eq_ignore_ascii_case(&entry.session));
    let Some(lock_index) = held.map(|row| row.lock_index) else {
        return Ok(Reply::Bool(false));
    };
    put_entry(tx, KvEntry { lock_index, session: "".into(), ..entry.clone() });
    Ok(Reply::Bool(true))
}

pub(super) fn delete(
    tx: &mut Transaction<'_>,
    tenancy: &Tenancy,
    key: &Str,
    cas: Option<u64>,
    recurse: bool,
) -> Result<Reply, ApplyError> {
    if recurse {
        remove_entries(tx, &kv_prefix(tenancy, key));
        return Ok(Reply::Bool(true));
    }
    let key = kv_key(tenancy, key);
    let stored = tx.store.kv.get(&key).map(|row| row.modify_index);
    if cas.is_some() && stored.is_some() && !cas_matches(cas, stored) {
        return Ok(Reply::Bool(false));
    }
    remove_entry(tx, &key);
    Ok(Reply::Bool(true))
}

/// Returns `true` if a lock delay is in effect for the key.
pub(super) fn has_lock_delay(store: &Store, key: &Key) -> bool {
    store.lock_delays.get(key).is_some_and(|until| **until > store.now)
}

/// Writes an entry, including its session, and updates the index of locks by session.
pub(super) fn put_entry(tx: &mut Transaction<'_>, entry: KvEntry) {
    let key = kv_key(&entry.tenancy(), &entry.key);
    let written = tx.put_row(|store| &mut store.kv, key, entry);
    let Some(RowChange { before, after }) = written else { return };
    let [old, new] = [before.as_deref(), Some(&*after)].map(|entry| entry.and_then(lock_key));
    if old == new {
        return;
    }
    if let Some(old) = old {
        remove_lock(tx, old);
    }
    if let Some(new) = new {
        tx.put(|store| &mut store.locks, new, ());
    }
}

/// Removes a row from the index of locks, and leaves at most one tombstone for each session.
fn remove_lock(tx: &mut Transaction<'_>, lock: Key) {
    let has_tombstones = tx.store.apply_version >= LOCK_TOMBSTONES_VERSION;
    match session_prefix_of_lock(&lock).filter(|_| has_tombstones) {
        Some(session) => tx.store.locks.remove_from_group(tx.store.index, &lock, &session),
        None => tx.store.locks.remove_untracked(&lock),
    }
    tx.touched.push(Touched { table: TableId::Locks, key: lock });
}

pub(super) fn remove_entry(tx: &mut Transaction<'_>, key: &Key) -> Option<Arc<KvEntry>> {
    let removed = tx.remove(|store| &mut store.kv, key)?;
    if let Some(lock) = lock_key(&removed) {
        remove_lock(tx, lock);
    }
    Some(removed)
}

fn remove_entries(tx: &mut Transaction<'_>, prefix: &Key) {
    if tx.store.apply_version < PREFIX_TOMBSTONE_VERSION {
        let keys: Vec<Key> = tx.store.kv.range(prefix).map(|(key, _)| key.clone()).collect();
        keys.iter().for_each(|key| drop(remove_entry(tx, key)));
        return;
    }
    if !tx.store.locks.rows.is_empty() {
        let locked: Vec<Key> =
            tx.store.kv.range(prefix).filter_map(|(_, row)| lock_key(&row.value)).collect();
        locked.into_iter().for_each(|lock| remove_lock(tx, lock));
    }
    let index = tx.index();
    let keys = tx.store.kv.remove_below(index, prefix);
    tx.touched.extend(keys.into_iter().map(|key| Touched { table: TableId::Kv, key }));
}
