//! The hosts that peers have removed. A peer's list lives as long as its trust bundle.

use model::{Str, join::DeniedHost};

use super::{peering::require_epoch, transaction::Transaction};
use crate::{ApplyError, Key, Reply, Store, keys::peering_key};

/// Returns the stored list of the peering `id`.
pub fn stored<'s>(store: &'s Store, id: &str) -> &'s [DeniedHost] {
    let key = store.peerings_by_id.get(&Key::of(&[id]));
    let hosts = key.and_then(|key| store.peer_removals.get(key));
    hosts.map(|hosts| hosts.as_slice()).unwrap_or_default()
}

pub(super) fn put(
    tx: &mut Transaction<'_>,
    id: &Str,
    epoch: u64,
    hosts: &[DeniedHost],
) -> Result<Reply, ApplyError> {
    let row = require_epoch(tx.store, id, epoch)?;
    let key = peering_key(&row.peering.partition, &row.peering.name);
    if hosts.is_empty() {
        tx.remove(|store| &mut store.peer_removals, &key);
    } else {
        tx.put(|store| &mut store.peer_removals, key, hosts.to_vec());
    }
    Ok(Reply::Done)
}

/// Carries the lists of `running` over to the peers of an archive that is being restored. A peer
/// that is disconnected would otherwise get back the hosts that it has removed since the snapshot.
pub(super) fn keep(tx: &mut Transaction<'_>, running: &Store) {
    let bundles = tx.store.trust_bundles.clone();
    for (key, hosts) in running.peer_removals.rows.iter() {
        let both = bundles.get(key).zip(running.trust_bundles.get(key));
        if both.is_some_and(|(archived, current)| archived.trust_domain == current.trust_domain) {
            tx.put(|store| &mut store.peer_removals, key.clone(), hosts.value.clone());
        }
    }
}
