//! Caps restored lock delays, which were measured on another cluster's clock.

use super::transaction::Transaction;
use crate::{Key, apply_version::WALL_CLOCK_VERSION};

/// The maximum `LockDelay` of a session, in milliseconds.
const MAX_LOCK_DELAY_MS: u64 = 60_000;

/// Caps every lock delay at [`MAX_LOCK_DELAY_MS`] from now. Otherwise a snapshot taken while the
/// clock was days ahead would block its keys for days.
pub(super) fn limit_lock_delays(tx: &mut Transaction<'_>) {
    if tx.store.apply_version < WALL_CLOCK_VERSION {
        return;
    }
    let index = tx.index();
    let limit = tx.store.now.saturating_add(MAX_LOCK_DELAY_MS);
    let rows = tx.store.lock_delays.rows.iter();
    let over_limit: Vec<Key> =
        rows.filter(|(_, row)| *row.value > limit).map(|(key, _)| key.clone()).collect();
    for key in over_limit {
        tx.store.lock_delays.put(index, key, limit);
    }
}
