//! Reads and writes the gossip keyring of a cluster with an agent CA.

use std::sync::Arc;

use model::{
    join::{Removal, RemovalKind, RemovalOrder},
    keyring::StoredKeyring,
};

use super::{agent_ca, transaction::Transaction};
use crate::{Key, Reader, Reply, Store, apply_version::GOSSIP_KEYRING_VERSION};

/// Returns the keyring, which is empty unless the servers manage it.
pub fn stored(store: &Store) -> Arc<StoredKeyring> {
    store.gossip_keyring.get(&Key::of(&[])).cloned().unwrap_or_default()
}

/// Like [`stored`], and records the dependency.
pub fn read(reader: &Reader<'_>) -> Arc<StoredKeyring> {
    reader.get(&reader.store.gossip_keyring, &Key::of(&[])).cloned().unwrap_or_default()
}

/// Returns `true` if the cluster can keep its keyring in the store.
pub fn is_supported(store: &Store) -> bool {
    store.apply_version >= GOSSIP_KEYRING_VERSION && agent_ca::stored(store).is_some()
}

/// Writes the next revision. A removal since the leader's read makes the write fail, so that a
/// rotation never counts for a host that was removed after its key had been generated.
pub(super) fn put(tx: &mut Transaction<'_>, keyring: &StoredKeyring) -> Reply {
    let is_next = stored(tx.store).revision.checked_add(1) == Some(keyring.revision);
    if is_next {
        tx.put(|store| &mut store.gossip_keyring, Key::of(&[]), keyring.clone());
    }
    Reply::Bool(is_next)
}

/// Excludes a removed host from the gossip pool, and makes a rotation due. A repeated removal does
/// so only if the host may still have the key.
pub(super) fn exclude(
    tx: &mut Transaction<'_>,
    removal: &Removal,
    order: &RemovalOrder,
    is_repeat: bool,
) {
    let Removal { partition, node, node_id, .. } = removal;
    let keyring = stored(tx.store);
    if is_supported(tx.store) && (!is_repeat || keyring.needs_rotation_for(node)) {
        let next = if order.is_confined {
            keyring.without_confined_host(partition, node, node_id)
        } else {
            keyring.without_host(partition, node, node_id, order.kind == RemovalKind::Left)
        };
        put(tx, &next);
    }
}
