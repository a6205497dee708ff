//! Records the decisions about peerings that leave no other row, so that a restore can keep them.
//!
//! Comparing the two stores is not enough, because the running one may itself come from an older
//! snapshot. Records do not expire, because a backup can be of any age.

use model::{
    Secret, Str,
    acl::fingerprint,
    peering::{PeeringSecrets, group_reference, referenced_group},
};

use super::transaction::Transaction;
use crate::{Key, Store, apply_version::PEERING_HISTORY_VERSION};

/// Maximum number of records. The oldest is evicted first.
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
        trim(tx.store);
    }
}

/// Removes the record of an event that a later decision has reversed.
pub(super) fn forget(tx: &mut Transaction<'_>, id: &str, event: Event<'_>) {
    tx.store.peering_history.remove_untracked(&event.key(id));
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

/// Returns the group that a peering had when it ended.
pub(crate) fn final_group(store: &Store, id: &str) -> Option<Str> {
    let ended = index_of(store, id, Event::Deleted)?;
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
    let mut records: Vec<(u64, Key)> =
        rows.iter().map(|(key, row)| (*row.value, key.clone())).collect();
    records.select_nth_unstable(excess);
    for (_, key) in records.iter().take(excess) {
        store.peering_history.remove_untracked(key);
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
    trim(tx.store);
}
