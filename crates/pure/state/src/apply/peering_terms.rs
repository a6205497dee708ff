//! Writes the terms for peers.

use model::peering::{PeeringTerms, PeriodStatus, referenced_group};

use super::{
    peering_history::{self, Event},
    shares,
    transaction::{Transaction, cas_matches},
};
use crate::{ApplyError, Key, Reply, Store, keys::peering_key};

/// Number of names with terms from which [`check_capacity`] rejects more. It bounds the table,
/// because terms outlive their peerings.
pub(super) const MAX_ROWS: usize = 10_000;

pub(super) fn put(
    tx: &mut Transaction<'_>,
    terms: &PeeringTerms,
    cas: Option<u64>,
) -> Result<Reply, ApplyError> {
    tx.store.require_partition(&terms.partition)?;
    let key = peering_key(&terms.partition, &terms.name);
    let stored = tx.store.peering_terms.get(&key).map(|stored| stored.modify_index);
    if !cas_matches(cas, stored) {
        return Ok(Reply::Bool(false));
    }
    if terms.is_empty() {
        if let Some(row) = tx.store.peerings.get(&key).cloned()
            && let Some(written) = stored
        {
            peering_history::record_at(tx, &row.peering.id, Event::TermsLifted, written);
        }
        tx.remove(|store| &mut store.peering_terms, &key);
        return Ok(Reply::Bool(true));
    }
    if let PeriodStatus::Overdue(end) = terms.period().status(tx.now()) {
        return Err(ApplyError::PeeringTerms(format!(
            "the end date {end} has passed; set a later one or unset it, with consul peering \
             terms set -ends"
        )));
    }
    if stored.is_none() {
        check_capacity(tx.store, &key, terms)?;
    }
    // A restore can drop these terms with their partition. The next must not treat them as lifted.
    if let Some(row) = tx.store.peerings.get(&key).cloned() {
        peering_history::forget(tx, &row.peering.id, Event::TermsLifted);
    }
    tx.put_row(|store| &mut store.peering_terms, key, terms.clone());
    Ok(Reply::Bool(true))
}

/// Checks that a name without terms may get some. An eviction would grant access, so a full table
/// instead grows for a partition that is below its equal share, and for a suspension that takes
/// effect now.
///
/// Terms outlive a peering, so suspensions may exceed the limit only by two rows for each live
/// peering of the partition: its own, and its group's.
fn check_capacity(store: &Store, key: &Key, terms: &PeeringTerms) -> Result<(), ApplyError> {
    if store.peering_terms.rows.len() < MAX_ROWS {
        return Ok(());
    }
    if !shares::are_enabled(store) {
        return Err(ApplyError::PeeringTerms(format!(
            "{MAX_ROWS} peers have terms, which is the maximum; delete those of former peers"
        )));
    }
    let partition = &terms.partition;
    let has_peering = match referenced_group(&terms.name) {
        Some(group) => {
            store.peer_group_members.range(&Key::of(&[partition, group])).next().is_some()
        }
        None => store.peerings.get(key).is_some_and(|row| row.peering.state.is_live()),
    };
    let used = store.peering_terms.range(&Key::of(&[partition])).count();
    let share = shares::equal_share(store, MAX_ROWS);
    let prefix = Key::of(&[partition]);
    let live = store.peerings.range(&prefix).filter(|(_, it)| it.value.peering.state.is_live());
    if used < share || (terms.suspended && has_peering && used < MAX_ROWS + 2 * live.count()) {
        return Ok(());
    }
    Err(ApplyError::PeeringTerms(format!(
        "{MAX_ROWS} peers have terms, which is the maximum, and the partition {partition:?} has \
         {used} with a share of {share}; delete those of former peers"
    )))
}

/// Carries the terms of `running` over to a restored store, so that an older snapshot does not
/// lift a suspension. A name without running terms gets those of the snapshot.
pub(super) fn keep(tx: &mut Transaction<'_>, running: &Store) {
    for (key, row) in running.peering_terms.rows.iter() {
        if tx.store.has_partition(&row.value.partition) {
            let terms = PeeringTerms::clone(&row.value);
            tx.put_row(|store| &mut store.peering_terms, key.clone(), terms);
        }
    }
}

pub(super) fn remove_partition(tx: &mut Transaction<'_>, partition: &str) {
    let prefix = Key::of(&[partition]);
    let keys: Vec<Key> =
        tx.store.peering_terms.range(&prefix).map(|(key, _)| key.clone()).collect();
    for key in &keys {
        tx.remove(|store| &mut store.peering_terms, key);
    }
}
