//! Keeps the names of deregistered nodes until `cluster remove`. Otherwise a host with the gossip
//! key could report that an agent has left, and then obtain its identity with a join token.

use model::{Node, join::JoinedHost};

use super::{agent_ca, hosts, shares, transaction::Transaction};
use crate::{Key, Store, apply_version::REMOVALS_VERSION};

/// Maximum number of reserved names. The oldest of the partition that has the most are released.
pub(super) const MAX_RESERVED_NAMES: usize = 10_000;
/// Number of names that are released at once, so that not every deregistration sorts the table.
const RELEASE_BATCH_SIZE: usize = 100;

/// Returns `true` for a local node with an ID. Only those can be deregistered through gossip, so
/// the names of other nodes need no reservation.
fn may_have_agent(node: &Node) -> bool {
    node.peer_name.is_local() && !node.id.is_empty()
}

pub(super) fn reserve(tx: &mut Transaction<'_>, key: Key, removed: &Node) {
    if !may_have_agent(removed) {
        return;
    }
    if let Some(host) = tx.store.joined_hosts.get(&key).filter(|host| host.id.is_some()) {
        // The host's row reserves the name. It keeps what a later removal needs to know.
        let node_id = removed.id.clone();
        let host =
            JoinedHost { node_id, address: removed.address.clone(), ..JoinedHost::clone(host) };
        hosts::put_row(tx, key, host);
    } else if agent_ca::stored(tx.store).is_some() {
        tx.put(|store| &mut store.reserved_names, key, ());
        release_oldest(tx);
    }
}

pub(super) fn release_oldest(tx: &mut Transaction<'_>) {
    let excess = tx.store.reserved_names.rows.len().saturating_sub(MAX_RESERVED_NAMES);
    if excess == 0 || tx.store.apply_version < REMOVALS_VERSION {
        return;
    }
    let is_shared = shares::are_enabled(tx.store);
    let rows = tx.store.reserved_names.rows.iter();
    let names = rows.map(|(key, row)| (key.head(1).filter(|_| is_shared), Some(row.index), key));
    for key in &shares::select_evicted(names, excess.max(RELEASE_BATCH_SIZE)) {
        tx.remove(|store| &mut store.reserved_names, key);
    }
}

/// Reserves the node names that `running` uses or reserves in the restored store that is about to
/// replace it.
pub(super) fn keep(tx: &mut Transaction<'_>, running: &Store) {
    let nodes = running.nodes.rows.iter().filter(|(_, row)| may_have_agent(&row.value));
    for key in nodes.map(|(key, _)| key).chain(running.reserved_names.rows.keys()) {
        tx.put(|store| &mut store.reserved_names, key.clone(), ());
    }
}
