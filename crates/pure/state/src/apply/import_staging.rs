//! Holds the parts of a large patch until its last log entry publishes them. No query reads the
//! staged parts, so writing them wakes no blocking query and leaves no tombstone.

use std::sync::Arc;

use super::import_merge;
use crate::{
    ApplyError, Key, Store,
    import_state::{StagedPart, StagedUpdate, key_order::KeyOrder, prepared::PreparedPatch},
    service_patch::ServicePatch,
};

/// Maximum size of one staged update, in bytes. It is independent of the quotas, because a peering
/// that exceeds them must still be able to change the health of every instance.
pub(super) const MAX_UPDATE_BYTES: u64 = 512 << 20;
/// Maximum size of the staged updates of all peerings, in bytes.
pub(super) const MAX_TOTAL_BYTES: u64 = 2 * MAX_UPDATE_BYTES;
/// Minimum charge for a part, which bounds the number of parts.
const MIN_PART_BYTES: u64 = 64 << 10;
/// Time without a new part after which an update counts as abandoned, in milliseconds.
pub(super) const IDLE_TIMEOUT_MS: u64 = 10 * 60 * 1_000;

pub(super) fn put_part(
    store: &mut Store,
    id: &str,
    part: u32,
    patch: &ServicePatch,
    mut prepared: PreparedPatch,
) -> Result<(), ApplyError> {
    discard_abandoned(store);
    let mut update = if part == 0 {
        discard(store, id);
        StagedUpdate::default()
    } else {
        take(store, id, part, patch)?
    };
    update.bytes += (patch.approximate_bytes() as u64).max(MIN_PART_BYTES);
    if update.bytes > MAX_UPDATE_BYTES {
        return Err(ApplyError::ImportStagingFull { limit: MAX_UPDATE_BYTES });
    }
    let others: u64 = store.staged_imports.rows.values().map(|row| row.value.bytes).sum();
    if others + update.bytes > MAX_TOTAL_BYTES {
        return Err(ApplyError::ImportStagingFull { limit: MAX_TOTAL_BYTES });
    }
    let order = update.parts.last().map_or_else(|| Some(KeyOrder::default()), |it| it.take_order());
    let order = order.and_then(|order| import_merge::stage(store, order, &mut prepared.upserts));
    let staged =
        StagedPart::new(patch, Some(prepared), order).ok_or(ApplyError::ImportIncomplete)?;
    update.parts.push(Arc::new(staged));
    update.staged_at = store.now;
    store.staged_imports.put(store.index, Key::of(&[id]), update);
    Ok(())
}

/// Removes the peering's staged update, which must have `parts` parts of the service of `next`.
pub(super) fn take(
    store: &mut Store,
    id: &str,
    parts: u32,
    next: &ServicePatch,
) -> Result<StagedUpdate, ApplyError> {
    let update = store.staged_imports.get(&Key::of(&[id])).filter(|update| {
        update.parts.len() == parts as usize
            && update.parts.first().is_some_and(|first| first.is_continued_by(next))
    });
    let update = update.cloned().ok_or(ApplyError::ImportIncomplete)?;
    discard(store, id);
    Ok(Arc::unwrap_or_clone(update))
}

pub(super) fn discard(store: &mut Store, id: &str) {
    store.staged_imports.remove_untracked(&Key::of(&[id]));
}

/// Discards the updates of streams that ended and were not replaced, so that they do not hold the
/// capacity of other peerings.
pub(super) fn discard_abandoned(store: &mut Store) {
    for (key, row) in &store.staged_imports.rows.clone() {
        if store.now.saturating_sub(row.value.staged_at) >= IDLE_TIMEOUT_MS {
            store.staged_imports.remove_untracked(key);
        }
    }
}
