//! Writes the membership of peer groups. Only a live peering is a member.

use std::sync::Arc;

use model::{PeerName, Peering, Str, peering::PeeringTerms};

use super::{
    former_groups,
    peering_history::{self, Event},
    transaction::Transaction,
};
use crate::{
    Key, Reply, Store, TableId, apply_version::PEER_GROUPS_VERSION, keys::peering_key, table::Table,
};

pub(super) fn put(
    tx: &mut Transaction<'_>,
    partition: &str,
    name: &str,
    group: Option<&Str>,
) -> Reply {
    let row = tx.store.peerings.get(&peering_key(partition, name)).cloned();
    let Some(row) = row.filter(|row| row.peering.state.is_live()) else {
        return Reply::Bool(false);
    };
    set(tx, &row.peering, group);
    former_groups::forget(tx, &peering_key(partition, name));
    if let Some(group) = group {
        peering_history::record(tx, &row.peering.id, Event::JoinedGroup(group));
    }
    Reply::Bool(true)
}

/// Adds a peering that was just written to `group`. Without one, it stays in its current group.
pub(super) fn join(tx: &mut Transaction<'_>, peering: &Peering, group: Option<&Str>) {
    former_groups::forget(tx, &peering_key(&peering.partition, &peering.name));
    if group.is_some() {
        put(tx, &peering.partition, &peering.name, group);
    }
}

/// Ends the membership of a peering that is about to be deleted or terminated, and records it.
pub(super) fn end(tx: &mut Transaction<'_>, peering: &Peering) {
    let key = peering_key(&peering.partition, &peering.name);
    // A peering that was terminated before `FORMER_GROUPS_VERSION` has only its history.
    let group = stored(tx.store, &key).or_else(|| peering_history::final_group(tx.store, peering));
    set(tx, peering, None);
    if let Some(group) = group {
        former_groups::record(tx, key, group);
    }
}

fn set(tx: &mut Transaction<'_>, peering: &Peering, group: Option<&Str>) {
    if let Some(left) = write_rows(tx, &peering.partition, &peering.name, group) {
        peering_history::record(tx, &peering.id, Event::LeftGroup(&left));
    }
    if let Some(group) = group {
        peering_history::forget(tx, &peering.id, Event::LeftGroup(group));
    }
}

/// Returns the group that the peer has left, if any.
fn write_rows(
    tx: &mut Transaction<'_>,
    partition: &str,
    name: &PeerName,
    group: Option<&Str>,
) -> Option<Str> {
    let key = peering_key(partition, name);
    let before = stored(tx.store, &key);
    if before.as_ref() == group {
        return None;
    }
    let member_key = |group: &str| Key::of(&[partition, group, &name.key()]);
    if let Some(left) = before.as_deref() {
        tx.remove(|store| &mut store.peer_group_members, &member_key(left));
    }
    if let Some(group) = group {
        tx.put(|store| &mut store.peer_group_members, member_key(group), Arc::new(name.clone()));
        tx.put(|store| &mut store.peer_groups, key, Arc::new(group.clone()));
    } else {
        tx.remove(|store| &mut store.peer_groups, &key);
    }
    before
}

fn stored(store: &Store, key: &Key) -> Option<Str> {
    store.peer_groups.get(key).map(|group| (**group).clone())
}

/// Returns a copy of `store` in which `name`, which needs no peering, is a member of `group`.
pub fn preview(store: &Store, partition: &str, name: &PeerName, group: &Str) -> Store {
    let mut copy = store.clone();
    write_rows(&mut Transaction::new(&mut copy), partition, name, Some(group));
    copy
}

/// Carries the membership of `running` over to a restored store. A peering without a running group
/// gets that of the snapshot, unless it has left it. The histories must have been merged.
pub(super) fn keep(tx: &mut Transaction<'_>, running: &Store) {
    if tx.store.apply_version < PEER_GROUPS_VERSION {
        // A server of an earlier release drops these tables, and all must agree.
        tx.store.peer_groups = Table::new(TableId::PeerGroups);
        tx.store.peer_group_members = Table::new(TableId::PeerGroupMembers);
        return;
    }
    let peerings = tx.store.peerings.clone();
    for (key, row) in peerings.rows.iter().filter(|(_, row)| row.value.peering.state.is_live()) {
        let peering = &row.value.peering;
        let current = running.peerings.get(key).filter(|it| it.peering.id == peering.id);
        // A peering that no restore brought needs no record, which may have been evicted.
        let is_original = current.is_some_and(|it| it.peering.create_index > running.base);
        let archived = stored(tx.store, key);
        let saved = archived.clone().filter(|group| {
            let left = peering_history::index_of(running, &peering.id, Event::LeftGroup(group));
            !is_original && left.is_none()
        });
        // The running group may come from an older snapshot than this one.
        let own = stored(running, key).filter(|group| {
            let left = peering_history::index_of(tx.store, &peering.id, Event::LeftGroup(group));
            let joined = peering_history::index_of(running, &peering.id, Event::JoinedGroup(group));
            current.is_some() && left <= joined
        });
        let group = own.or(saved);
        set(tx, peering, group.as_ref());
        // A returning peering has its own exports again, but not its group's terms and denials.
        let is_returning = current.is_none_or(|it| !it.peering.state.is_live());
        if is_returning && archived.is_some() && group.is_none() {
            suspend(tx, key, peering);
        }
    }
}

fn suspend(tx: &mut Transaction<'_>, key: &Key, peering: &Peering) {
    let mut terms = tx.store.peering_terms.get(key).map_or_else(
        || PeeringTerms::new(peering.partition.clone(), peering.name.folded()),
        |terms| PeeringTerms::clone(terms),
    );
    terms.suspended = true;
    tx.put_row(|store| &mut store.peering_terms, key.clone(), terms);
}
