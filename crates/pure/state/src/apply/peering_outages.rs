//! Records the peerings whose stream is down, and the services that a working stream cannot update.
//!
//! Stream status is otherwise not replicated. Lookups and plans that fail over need this part of
//! it in the store, because only a write raises their index and wakes their blocking queries.

use std::collections::BTreeSet;

use model::{
    QualifiedName, Str,
    config_entry::{Entries, EntryKind, SamenessGroup, ServiceResolver},
};

use super::transaction::Transaction;
use crate::{Key, Reader, Reply, Store};

pub(super) fn replace(tx: &mut Transaction<'_>, ids: &BTreeSet<Str>) -> Reply {
    let previous = recorded(tx.store);
    for id in previous.difference(ids) {
        tx.remove(|store| &mut store.peering_outages, &Key::of(&[id]));
    }
    for id in ids.difference(&previous) {
        tx.put(|store| &mut store.peering_outages, Key::of(&[id]), ());
    }
    Reply::Done
}

/// Returns the ID of the outage of one service of a peering. An earlier release stores it like the
/// ID of a peering and never reads it, so it needs no apply version.
pub fn service_id(peering_id: &str, service: &QualifiedName) -> Str {
    format!("{peering_id}/{}/{}", service.namespace, service.name.key()).into()
}

/// Returns the IDs that the last [`crate::Command::PeeringOutages`] recorded.
pub fn recorded(store: &Store) -> BTreeSet<Str> {
    let keys = store.peering_outages.rows.keys().filter_map(Key::parts_exact::<1>);
    keys.map(|[id]| id.into()).collect()
}

/// Returns `true` if a sameness group, a resolver or a prepared query could fail over to a peer.
pub fn affect_lookups(store: &Store) -> bool {
    let reader = Reader::new(store);
    store.has_peerings()
        && (!store.prepared_queries.rows.is_empty()
            || !reader.entries(SamenessGroup::KIND).is_empty()
            || reader.all_of_kind::<ServiceResolver>().iter().any(|it| !it.failover.is_empty()))
}
