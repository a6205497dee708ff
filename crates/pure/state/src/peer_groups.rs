//! Reads the membership of peer groups, regardless of ACLs. A group's name has no prefix here.
//!
//! A read for one peer depends only on that peer's row and on the group's terms, so a change of
//! another member does not wake it.

use std::sync::Arc;

use model::{
    ConfigEntry, PeerName, Str,
    config_entry::Action,
    peering::{PeeringTerms, group_reference, referenced_group},
};

use crate::{Key, Reader, Store, keys::peering_key};

pub fn group_of(reader: &Reader<'_>, partition: &str, peer: &str) -> Option<Str> {
    let row = reader.get(&reader.store.peer_groups, &peering_key(partition, peer))?;
    Some(Str::clone(row))
}

/// Returns the sorted members of a group, including suspended ones.
pub fn members(reader: &Reader<'_>, partition: &str, group: &str) -> Vec<PeerName> {
    let rows = reader.range(&reader.store.peer_group_members, &Key::of(&[partition, group]));
    rows.into_iter().map(|(_, name)| (**name).clone()).collect()
}

/// Returns the members of `group:NAME`, and any other name itself.
pub fn expand(reader: &Reader<'_>, partition: &str, name: &PeerName) -> Vec<PeerName> {
    match referenced_group(name) {
        Some(group) => members(reader, partition, group),
        None => vec![name.clone()],
    }
}

/// Returns the terms stored for a peer or for `group:NAME`. An edit starts from these, and
/// [`Reader::peering_terms`] returns those in effect.
pub fn own_terms(reader: &Reader<'_>, partition: &str, name: &str) -> Option<Arc<PeeringTerms>> {
    reader.get(&reader.store.peering_terms, &peering_key(partition, name)).cloned()
}

/// Returns the terms of a peer's group.
pub fn group_terms(reader: &Reader<'_>, partition: &str, peer: &str) -> Option<Arc<PeeringTerms>> {
    own_terms(reader, partition, &group_reference(&group_of(reader, partition, peer)?))
}

/// Returns `true` if an export, an intention or terms name the group.
pub fn is_named(reader: &Reader<'_>, partition: &str, group: &str) -> bool {
    let name = group_reference(group);
    if own_terms(reader, partition, &name).is_some() {
        return true;
    }
    let entries = reader.range(&reader.store.config, &Key::of(&[partition]));
    entries.into_iter().any(|(_, entry)| match &**entry {
        ConfigEntry::ExportedServices(entry) => {
            entry.services.iter().flat_map(|it| &it.consumers).any(|it| it.peer == name)
        }
        ConfigEntry::ServiceIntentions(entry) => {
            entry.sources.iter().any(|source| source.peer.matches(&name))
        }
        _ => false,
    })
}

/// Returns `true` if the group has terms, or an intention that does not simply allow its calls.
pub fn restricts(reader: &Reader<'_>, partition: &str, group: &str) -> bool {
    let name = group_reference(group);
    if own_terms(reader, partition, &name).is_some() {
        return true;
    }
    let entries = reader.range(&reader.store.config, &Key::of(&[partition]));
    entries.into_iter().any(|(_, entry)| {
        let ConfigEntry::ServiceIntentions(entry) = &**entry else { return false };
        let mut sources = entry.sources.iter().filter(|source| source.peer.matches(&name));
        sources.any(|source| source.action != Some(Action::Allow) || entry.jwt.is_some())
    })
}

/// Returns `true` if the store has rows that need [`crate::PEER_GROUPS_VERSION`].
pub fn are_in_use(store: &Store) -> bool {
    !store.peer_groups.rows.is_empty()
        || store.peering_terms.rows.values().any(|row| referenced_group(&row.value.name).is_some())
}
