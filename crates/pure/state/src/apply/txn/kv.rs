//! Transaction operations on KV entries.

use std::sync::Arc;

use model::{KvEntry, TxnResult, txn::KvVerb};

use super::OperationResult;
use crate::{
    ApplyError, Reply,
    apply::{kv, transaction::Transaction},
    keys::{kv_key, kv_prefix},
};

pub(super) fn apply(tx: &mut Transaction<'_>, verb: KvVerb, entry: &KvEntry) -> OperationResult {
    let tenancy = entry.tenancy();
    let name = &entry.key;
    let key = kv_key(&tenancy, name);
    let stored = || tx.store.kv.get(&key).cloned();
    match verb {
        KvVerb::Get => {
            let found = stored().ok_or_else(|| format!("key {name:?} doesn't exist"))?;
            return Ok(vec![TxnResult::Kv(found)]);
        }
        KvVerb::GetOrEmpty => {
            let empty = || Arc::new(KvEntry { value: Vec::new(), ..entry.clone() });
            return Ok(vec![TxnResult::Kv(stored().unwrap_or_else(empty))]);
        }
        KvVerb::GetTree => {
            let tree = kv_prefix(&tenancy, name);
            let rows = tx.store.kv.range(&tree);
            return Ok(rows.map(|(_, row)| TxnResult::Kv(row.value.clone())).collect());
        }
        KvVerb::CheckNotExists if stored().is_some() => {
            return Err(format!("key {name:?} exists"));
        }
        KvVerb::CheckNotExists => return Ok(Vec::new()),
        KvVerb::CheckIndex => check_index(entry, stored().as_deref())?,
        KvVerb::CheckSession => check_session(entry, stored().as_deref())?,
        KvVerb::Lock if kv::has_lock_delay(tx.store, &key) => {
            return Err(format!("failed to lock key {name:?} due to lock delay"));
        }
        KvVerb::Set
        | KvVerb::Cas
        | KvVerb::Lock
        | KvVerb::Unlock
        | KvVerb::Delete
        | KvVerb::DeleteTree
        | KvVerb::DeleteCas => write(tx, verb, entry)?,
    }
    // Write verbs and `check-*` verbs return the KV entry without its value.
    let row_after = tx.store.kv.get(&key);
    let without_value = row_after.map(|row| KvEntry { value: Vec::new(), ..KvEntry::clone(row) });
    Ok(without_value.map(|row| TxnResult::Kv(Arc::new(row))).into_iter().collect())
}

fn write(tx: &mut Transaction<'_>, verb: KvVerb, entry: &KvEntry) -> Result<(), String> {
    let tenancy = entry.tenancy();
    let name = &entry.key;
    let index = entry.modify_index;
    let (reply, problem) = match verb {
        KvVerb::Cas => (kv::put(tx, entry, Some(index)), "set key {}, index is stale"),
        KvVerb::Lock => (kv::acquire(tx, entry), "lock key {}, lock is already held"),
        KvVerb::Unlock => (
            kv::release(tx, entry),
            "unlock key {}, lock isn't held, or is held by another session",
        ),
        KvVerb::DeleteCas => {
            (kv::delete(tx, &tenancy, name, Some(index), false), "delete key {}, index is stale")
        }
        KvVerb::Delete => (kv::delete(tx, &tenancy, name, None, false), ""),
        KvVerb::DeleteTree => (kv::delete(tx, &tenancy, name, None, true), ""),
        _ => (kv::put(tx, entry, None), ""),
    };
    match reply {
        Ok(Reply::Bool(false)) => {
            Err(format!("failed to {}", problem.replace("{}", &format!("{name:?}"))))
        }
        Ok(_) => Ok(()),
        Err(error) => Err(ApplyError::to_string(&error)),
    }
}

fn check_index(expected: &KvEntry, stored: Option<&KvEntry>) -> Result<(), String> {
    let name = &expected.key;
    let index = expected.modify_index;
    match stored.map(|row| row.modify_index) {
        None => Err(format!("failed to check index, key {name:?} doesn't exist")),
        Some(found) if found != index => Err(format!(
            "failed index check for key {name:?}, current modify index {found} != {index}"
        )),
        Some(_) => Ok(()),
    }
}

fn check_session(expected: &KvEntry, stored: Option<&KvEntry>) -> Result<(), String> {
    let name = &expected.key;
    let session = &expected.session;
    match stored.map(|row| &row.session) {
        None => Err(format!("failed to check session, key {name:?} doesn't exist")),
        Some(found) if found != session => Err(format!(
            "failed session check for key {name:?}, current session {found:?} != {session:?}"
        )),
        Some(_) => Ok(()),
    }
}
