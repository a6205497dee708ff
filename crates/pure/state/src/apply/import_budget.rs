//! Limits the bytes stored per peer, so that no peer can exhaust memory or disk.

use model::CheckServiceNode;

use super::transaction::Transaction;
use crate::{ApplyError, ImportedService, Key, Store, import_state::ImportState};

/// Maximum approximate size of the rows imported from one peer, in bytes.
pub const MAX_PEER_BYTES: u64 = 512 * 1024 * 1024;

/// Returns the total bytes charged to a peering. Used when a stream starts.
pub(super) fn imported_bytes(store: &Store, id: &str) -> u64 {
    store.import_bytes.range(&Key::of(&[id])).map(|(_, row)| *row.value).sum()
}

/// Charges a service, or one part of it, to the peer's budget, replacing its previous charge.
pub(super) fn charge_service(
    tx: &mut Transaction<'_>,
    id: &str,
    service: &ImportedService,
) -> Result<(), ApplyError> {
    let part = service.from.as_ref().map_or(("", ""), |(node, id)| (&**node, &**id));
    let name = service.name.to_lowercase();
    let key = Key::of(&[id, &service.namespace, &name, part.0, part.1]);
    // The first part, or a whole service, replaces the charges of all parts.
    let replaced = match service.from {
        None => Key::of(&[id, &service.namespace, &name]),
        Some(_) => key.clone(),
    };
    let bytes: usize = service.instances.iter().map(CheckServiceNode::approximate_bytes).sum();
    let bytes = u64::try_from(bytes).unwrap_or(u64::MAX);
    let old = charges(tx.store, &replaced);
    if old == [(key.clone(), bytes)] {
        return Ok(());
    }
    let freed = remove_charges(tx, old);
    let total = adjust_total(tx, id, freed, bytes);
    if total > MAX_PEER_BYTES {
        return Err(ApplyError::PeerTooLarge { bytes: total, limit: MAX_PEER_BYTES });
    }
    if bytes > 0 {
        tx.put(|store| &mut store.import_bytes, key, bytes);
    }
    Ok(())
}

/// Releases the charges of a removed service.
pub(super) fn release_service(tx: &mut Transaction<'_>, id: &str, namespace: &str, name: &str) {
    let charges = charges(tx.store, &Key::of(&[id, namespace, name]));
    let freed = remove_charges(tx, charges);
    adjust_total(tx, id, freed, 0);
}

/// Releases all charges of a peering.
pub(super) fn release_peering(tx: &mut Transaction<'_>, id: &str) {
    let charges = charges(tx.store, &Key::of(&[id]));
    remove_charges(tx, charges);
}

fn charges(store: &Store, prefix: &Key) -> Vec<(Key, u64)> {
    let rows = store.import_bytes.range(prefix);
    rows.map(|(key, row)| (key.clone(), *row.value)).collect()
}

/// Removes charge rows and returns the bytes freed.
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
        let next = ImportState { epoch: import.epoch, bytes };
        tx.put(|store| &mut store.imports, key, next);
    }
    bytes
}
