//! Writes the agent CA.

use model::agent_ca::{AgentCa, AgentCaChange};

use super::transaction::Transaction;
use crate::{Key, Reply, Store};

pub(super) fn stored(store: &Store) -> Option<&AgentCa> {
    store.agent_ca.get(&Key::of(&[])).map(|ca| &**ca)
}

pub(super) fn apply(tx: &mut Transaction<'_>, change: &AgentCaChange) -> Reply {
    let next = change.apply_to(stored(tx.store));
    let is_applied = next.is_some();
    if let Some(next) = next {
        put(tx, next);
    }
    Reply::Bool(is_applied)
}

pub(super) fn put(tx: &mut Transaction<'_>, ca: AgentCa) {
    tx.put(|store| &mut store.agent_ca, Key::of(&[]), ca);
}
