//! The fixed per-peer limit of [`crate::Command::ReplaceImported`]. It protects a cluster until its
//! apply version has import quotas.

use model::CheckServiceNode;

use super::transaction::Transaction;
use crate::{ApplyError, ImportedService, Key, Store, import_state::ImportState};

/// Maximum approximate size of the rows imported from one peer, in bytes.
pub const MAX_PEER_BYTES: u64 = 512 * 1024 * 1024;

/// Returns the total size of the data imported through peering `id`, in bytes. Used to initialize
/// the running total when a stream starts.
pub(super) fn imported_bytes(store: &Store, id: &str) -> u64 {
    store.import_bytes.range(&Key::of(&[id])).map(|(_, row)| *row.value).sum()
}

/// Records the size of an imported service, or of one part of a split service, replacing the size
/// recorded earlier. Fails if the peer's total would exceed `MAX_PEER_BYTES`.
pub(super) fn charge_service(
    tx: &mut Transaction<'_>,
    id: &str,
    service: &ImportedService,
) -> Result<(), ApplyError> {
    let part = service.from.as_ref().map_or(("", ""), |(node, id)| (&**node, &**id));
    let name = service.name.key();
    let key = Key::of(&[id, &service.namespace, &name, part.0, part.1]);
    // A whole service, or the first part of a split service, replaces the recorded sizes of all its
    // parts. A later part replaces only its own.
    let replaced = match service.from {
        None => Key::of(&[id, &service.namespace, &name]),
        Some(_) => key.clone(),
    };
    let bytes: usize = service.instances.iter().map(CheckServiceNode::approximate_bytes).sum();
    let bytes = u64::try_from(bytes).unwrap_or(u64::MAX);
    let old_charges = charges(tx.store, &replaced);
    if old_charges == [(key.clone(), bytes)] {
        return Ok(());
    }
    let freed = remove_charges(tx, old_charges);
    let total = adjust_total(tx, id, freed, bytes);
    if total > MAX_PEER_BYTES {
        return Err(ApplyError::PeerTooLarge { bytes: total, limit: MAX_PEER_BYTES });
    }
    if bytes > 0 {
        tx.put(|store| &mut store.import_bytes, key, bytes);
    }
    Ok(())
}

/// Subtracts the recorded size of a removed service from the peering's total.
pub(super) fn release_service(tx: &mut Transaction<'_>, id: &str, namespace: &str, name: &str) {
    let charges = charges(tx.store, &Key::of(&[id, namespace, name]));
    let freed = remove_charges(tx, charges);
    adjust_total(tx, id, freed, 0);
}

/// Removes the recorded sizes of all services imported through a peering.
pub(super) fn release_peering(tx: &mut Transaction<'_>, id: &str) {
    let charges = charges(tx.store, &Key::of(&[id]));
    remove_charges(tx, charges);
}

fn charges(store: &Store, prefix: &Key) -> Vec<(Key, u64)> {
    let rows = store.import_bytes.range(prefix);
    rows.map(|(key, row)| (key.clone(), *row.value)).collect()
}

/// Removes `rows` from the `import_bytes` table and returns the sum of their sizes, in bytes.
fn remove_charges(tx: &mut Transaction<'_>, rows: Vec<(Key, u64)>) -> u64 {
    for (key, _) in &rows {
        tx.remove(|store| &mut store.import_bytes, key);
    }
    rows.iter().map(|(_, bytes)| bytes).sum()
}

/// Adjusts a peering's total bytes and returns the new total.
fn adjust_total(tx: &mut Transaction<'_>, id: &str, freed: u64, added: u64) -> u64 {
    let key = Key::of(&[id]);
    let Some(import) = tx.store.imports.get(&key) else { return added };
    let bytes = import.bytes.saturating_sub(freed).saturating_add(added);
    if bytes != import.bytes {
        let next = ImportState { bytes, ..**import };
        tx.put(|store| &mut store.imports, key, next);
    }
    bytes
}
