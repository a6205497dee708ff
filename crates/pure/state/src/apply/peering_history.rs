//! Records the decisions about peerings that leave no other row, so that a restore can keep them.
//!
//! Comparing the two stores is not enough, because the running one may itself come from an older
//! snapshot. Records do not expire, because a backup can be of any age.

use model::{
    Peering, Secret, Str,
    acl::fingerprint,
    peering::{PeeringSecrets, group_reference, referenced_group},
    tenancy::DEFAULT,
};

use super::{shares, transaction::Transaction};
use crate::{Key, Store, TableId, apply_version::PEERING_HISTORY_VERSION, table::Table};

/// Maximum number of records. The oldest of the partition that has the most is evicted first.
pub(super) const MAX_RECORDS: usize = 10_000;

#[derive(Clone, Copy)]
pub(crate) enum Event<'a> {
    /// The token with this establishment secret was used, replaced or deleted.
    TokenEnded(&'a Secret<String>),
    /// The last of the peer's terms was lifted. The record has their `ModifyIndex`.
    TermsLifted,
    /// Either side deleted the peering.
    Deleted,
    /// The peering left this group, or ended as its member.
    LeftGroup(&'a str),
    /// An operator added the peering to this group. A restore does not count.
    JoinedGroup(&'a str),
}

impl Event<'_> {
    fn key(self, id: &str) -> Key {
        match self {
            Self::TokenEnded(secret) => Key::of(&[id, &fingerprint(secret.expose())]),
            Self::TermsLifted => Key::of(&[id, "terms"]),
            Self::Deleted => Key::of(&[id, "deleted"]),
            Self::LeftGroup(group) => Key::of(&[id, group_reference(group).as_str()]),
            Self::JoinedGroup(group) => Key::of(&[id, &format!("joined {group}")]),
        }
    }
}

pub(super) fn record(tx: &mut Transaction<'_>, id: &str, event: Event<'_>) {
    record_at(tx, id, event, tx.index());
}

pub(super) fn record_at(tx: &mut Transaction<'_>, id: &str, event: Event<'_>, at: u64) {
    if tx.store.apply_version >= PEERING_HISTORY_VERSION {
        let index = tx.index();
        // No query reads the table, so there is nothing to wake.
        tx.store.peering_history.put(index, event.key(id), at);
        let row = tx.store.peering_by_id(id).filter(|row| &*row.peering.partition != DEFAULT);
        if let Some(row) = row.filter(|_| shares::are_enabled(tx.store)) {
            tx.store.history_partitions.put(index, Key::of(&[id]), row.peering.partition.clone());
        }
        trim(tx.store);
    }
}

/// Removes the record of an event that a later decision has reversed.
pub(super) fn forget(tx: &mut Transaction<'_>, id: &str, event: Event<'_>) {
    remove(tx.store, &event.key(id));
}

/// Removes a record, and with a peering's last record its partition.
fn remove(store: &mut Store, key: &Key) {
    store.peering_history.remove_untracked(key);
    let Some(id) = key.head(1).filter(|id| store.history_partitions.get(id).is_some()) else {
        return;
    };
    if store.peering_history.range(&id).next().is_none() {
        store.history_partitions.remove_untracked(&id);
    }
}

/// Returns the partition of a record. It is the default one if the peering has had no event since
/// `PARTITION_SHARES_VERSION`.
pub(crate) fn partition_of<'s>(store: &'s Store, record: &Key) -> &'s str {
    let partitions = &store.history_partitions;
    // Fast path: build no key if only the default partition has records.
    if partitions.rows.is_empty() {
        return DEFAULT;
    }
    record.head(1).and_then(|id| partitions.get(&id)).map_or(DEFAULT, |partition| partition)
}

/// Records the end of the peering's unused token, if it has one.
pub(super) fn end_token(tx: &mut Transaction<'_>, id: &str) {
    if let Some(secret) = tx.store.peering_secrets(id).and_then(|it| it.establishment.clone()) {
        record(tx, id, Event::TokenEnded(&secret));
    }
}

/// Returns the index at which `event` last happened to the peering.
pub(crate) fn index_of(store: &Store, id: &str, event: Event<'_>) -> Option<u64> {
    store.peering_history.get(&event.key(id)).map(|index| **index)
}

/// Returns the group that a peering had when it ended, or `None` if it is live.
pub(crate) fn final_group(store: &Store, peering: &Peering) -> Option<Str> {
    let id: &str = &peering.id;
    let ended = index_of(store, id, Event::Deleted).filter(|_| !peering.state.is_live())?;
    let prefix = Key::of(&[id]);
    let mut records = store.peering_history.range(&prefix).filter(|(_, row)| *row.value == ended);
    records.find_map(|(key, _)| referenced_group(key.parts().last()?).map(Str::from))
}

fn trim(store: &mut Store) {
    let rows = &store.peering_history.rows;
    let excess = rows.len().saturating_sub(MAX_RECORDS);
    if excess == 0 {
        return;
    }
    // Before `PARTITION_SHARES_VERSION`, no record has a partition, so the oldest are evicted.
    let records = rows.iter().map(|(key, row)| (partition_of(store, key), Some(*row.value), key));
    for key in &shares::select_evicted(records, excess) {
        remove(store, key);
    }
}

/// Adds the records of `running` to a restored store, and removes the tokens and terms that they
/// have ended.
pub(super) fn keep(tx: &mut Transaction<'_>, running: &Store) {
    let peerings = tx.store.peerings.clone();
    for (key, row) in peerings.rows.iter() {
        let id: &str = &row.value.peering.id;
        if let Some(stored) = tx.store.peering_secrets(id)
            && let Some(token) = &stored.establishment
            && index_of(running, id, Event::TokenEnded(token)).is_some()
        {
            let mut secrets = PeeringSecrets::clone(&stored);
            secrets.establishment = None;
            secrets.expires_at = None;
            tx.put(|store| &mut store.secrets, Key::of(&[id]), secrets);
        }
        // Other terms from before the last restore may be those of another cluster, whose indexes
        // are not comparable. They stay, because dropping them grants access.
        if let Some(lifted) = index_of(running, id, Event::TermsLifted)
            && let Some(written) = tx.store.peering_terms.get(key).map(|terms| terms.modify_index)
            && (written == lifted || (running.base..lifted).contains(&written))
        {
            tx.remove(|store| &mut store.peering_terms, key);
        }
    }
    let index = tx.index();
    for (key, row) in running.peering_history.rows.iter() {
        tx.store.peering_history.put(index, key.clone(), *row.value);
    }
    if !shares::are_enabled(tx.store) {
        // A server of an earlier release drops this table, and all must agree.
        tx.store.history_partitions = Table::new(TableId::HistoryPartitions);
    }
    for (id, row) in running.history_partitions.rows.iter() {
        tx.store.history_partitions.put(index, id.clone(), row.value.clone());
    }
    trim(tx.store);
}
