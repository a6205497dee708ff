//! Writes the autopilot configuration.

use model::AutopilotConfig;

use super::transaction::{Transaction, cas_matches};
use crate::{Key, Reply};

pub(super) fn put(tx: &mut Transaction<'_>, config: &AutopilotConfig, cas: Option<u64>) -> Reply {
    let key = Key::of(&[]);
    let stored = tx.store.autopilot.get(&key).map(|stored| stored.modify_index);
    if !cas_matches(cas, stored) {
        return Reply::Bool(false);
    }
    tx.put_row(|store| &mut store.autopilot, key, config.clone());
    Reply::Bool(true)
}
