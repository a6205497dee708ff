//! Writes the agent CA.

use model::agent_ca::{AgentCa, AgentCaChange};

use super::transaction::Transaction;
use crate::{Key, Reply};

pub(super) fn apply(tx: &mut Transaction<'_>, change: &AgentCaChange) -> Reply {
    let next = change.apply_to(crate::query::agent_ca(tx.store));
    let is_applied = next.is_some();
    if let Some(next) = next {
        put(tx, next);
    }
    Reply::Bool(is_applied)
}

pub(super) fn put(tx: &mut Transaction<'_>, ca: AgentCa) {
    tx.put(|store| &mut store.agent_ca, Key::of(&[]), ca);
}
