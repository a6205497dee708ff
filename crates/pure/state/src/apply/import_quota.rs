//! Writes the import quotas. Lowering a quota removes no imported data.

use model::import_quota::ImportQuotaConfig;

use super::transaction::{Transaction, cas_matches};
use crate::{Key, Reply};

pub(super) fn put(tx: &mut Transaction<'_>, config: &ImportQuotaConfig, cas: Option<u64>) -> Reply {
    let key = Key::of(&[]);
    let stored = tx.store.import_quota.get(&key).map(|stored| stored.modify_index);
    if !cas_matches(cas, stored) {
        return Reply::Bool(false);
    }
    tx.put_row(|store| &mut store.import_quota, key, config.clone());
    Reply::Bool(true)
}
