//! Invariants between sameness groups and the entries that refer to them.

use std::collections::BTreeSet;

use super::links::entry_service_id;
use crate::{
    ConfigEntry,
    config_entry::{
        Entries, EntryKind, InvalidEntry, SamenessGroup, ServiceIntentions, ServiceResolver, reject,
    },
    mesh::discovery_chain::ServiceId,
};

/// Rejects an entry that refers to a missing group. A denial for such a group would otherwise have
/// no defined meaning. The references of `stored` are not checked again.
pub(super) fn check_groups_exist(
    entry: &ConfigEntry,
    stored: Option<&ConfigEntry>,
    entries: &impl Entries,
) -> Result<(), InvalidEntry> {
    let partition = entry.tenancy().partition();
    let known: BTreeSet<_> = stored.into_iter().flat_map(ConfigEntry::referenced_groups).collect();
    let mut names = entry.referenced_groups().into_iter().filter(|name| !known.contains(name));
    let missing = names.find(|name| entries.sameness_group(partition, name).is_none());
    missing.map_or(Ok(()), |name| {
        reject(format!("sameness group {:?} does not exist; write it first", &**name))
    })
}

/// Rejects the deletion of a group that intentions or resolvers refer to.
pub(super) fn check_group_is_unused(
    entries: &impl Entries,
    partition: &str,
    name: &str,
) -> Result<(), InvalidEntry> {
    let kinds = [ServiceIntentions::KIND, ServiceResolver::KIND].into_iter();
    let user = kinds.flat_map(|kind| referrers(entries, kind, partition, name)).next();
    user.map_or(Ok(()), |user| {
        reject(format!(
            "cannot delete sameness group {name:?}, because {} {:?} refers to it; change that entry first",
            user.kind(),
            entry_service_id(user).to_string()
        ))
    })
}

/// Rejects a group that shares a member with another group, as Consul does. A caller therefore
/// matches at most one group, and at most one group has `DefaultForFailover`. The members of
/// `stored` are not checked again.
pub(super) fn check_members_are_unique(
    group: &SamenessGroup,
    stored: Option<&SamenessGroup>,
    entries: &impl Entries,
) -> Result<(), InvalidEntry> {
    let known = stored.map(SamenessGroup::all_members).unwrap_or_default();
    let mut members = group.all_members();
    members.retain(|member| !known.contains(member));
    let others = entries.sameness_groups(group.tenancy.partition());
    for other in others.into_iter().filter(|other| other.name != group.name) {
        let shared = other.all_members().into_iter().find(|member| members.contains(member));
        if let Some(shared) = shared {
            let kind = if shared.peer.is_local() { "partition" } else { "peer" };
            return reject(format!(
                "{kind} \"{}{}\" is already a member of sameness group {:?}; a member can be in only one group",
                shared.partition, shared.peer, &*other.name
            ));
        }
    }
    Ok(())
}

/// Returns `true` if `group` keeps the first member of `stored` and adds none. Every chain then
/// keeps its primary target, and gains no other.
pub(super) fn only_removes_fallbacks(group: &SamenessGroup, stored: &SamenessGroup) -> bool {
    let members = group.all_members();
    let known = stored.all_members();
    members.first() == known.first() && members.iter().all(|member| known.contains(member))
}

/// Returns the services whose resolvers refer to `group`.
pub(super) fn dependent_chains(group: &SamenessGroup, entries: &impl Entries) -> Vec<ServiceId> {
    let partition = group.tenancy.partition();
    let resolvers = referrers(entries, ServiceResolver::KIND, partition, &group.name);
    resolvers.into_iter().map(entry_service_id).collect()
}

fn referrers<'e>(
    entries: &'e impl Entries,
    kind: &str,
    partition: &str,
    name: &str,
) -> Vec<&'e ConfigEntry> {
    let mut found = entries.entries(kind);
    found.retain(|entry| {
        **entry.tenancy().partition() == *partition
            && entry.referenced_groups().iter().any(|group| group.eq_ignore_ascii_case(name))
    });
    found
}
