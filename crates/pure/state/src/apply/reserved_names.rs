//! Keeps the names of deregistered nodes until `cluster remove`. Otherwise a host with the gossip
//! key could report that an agent has left, and then obtain its identity with a join token.

use model::Node;

use super::{agent_ca, transaction::Transaction};
use crate::{Key, Store};

/// Returns `true` for a local node with an ID. Only those can be deregistered through gossip, so
/// the names of other nodes need no reservation.
fn may_have_agent(node: &Node) -> bool {
    node.peer_name.is_local() && !node.id.is_empty()
}

pub(super) fn reserve(tx: &mut Transaction<'_>, key: Key, removed: &Node) {
    if may_have_agent(removed) && agent_ca::stored(tx.store).is_some() {
        tx.put(|store| &mut store.reserved_names, key, ());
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
