//! Replaces the intention sources that name a sameness group with one source per member.

use std::{cmp::Reverse, collections::BTreeSet};

use super::Caller;
use crate::{
    Str,
    config_entry::{Action, Entries, GroupMember, ServiceIntentions, Source},
    tenancy::default_name,
};

/// Returns a copy of `entry` with only peer and partition sources, or `None` if it names no group.
/// A source that names a member directly overrides the group's source of the same name.
///
/// A group can be missing only after a restore. Its sources then allow nothing, and those that
/// restrict access deny all of `possible_members`.
pub fn expand_groups(
    entry: &ServiceIntentions,
    entries: &impl Entries,
    possible_members: impl Fn() -> Vec<GroupMember>,
) -> Option<ServiceIntentions> {
    if entry.sources.iter().all(|source| source.sameness_group.is_empty()) {
        return None;
    }
    let (mut sources, mut grouped): (Vec<Source>, Vec<Source>) =
        entry.sources.iter().cloned().partition(|source| source.sameness_group.is_empty());
    let caller = |source: &Source| {
        let mut caller = Caller::from_source(source, &entry.tenancy);
        caller.peer = caller.peer.unicode_key().into();
        caller.service.name = caller.service.name.folded();
        caller
    };
    let mut callers: BTreeSet<Caller> = sources.iter().map(caller).collect();
    // If two of these sources yield the same caller, the more restrictive one must come first.
    grouped.sort_by_key(|source| match source.action {
        Some(Action::Deny) => 0,
        None => 1,
        Some(Action::Allow) => 2,
    });
    for mut source in grouped {
        let group = std::mem::take(&mut source.sameness_group);
        let members = match entries.sameness_group(entry.tenancy.partition(), &group) {
            Some(group) => group.all_members(),
            None if source.action == Some(Action::Allow) => continue,
            None => {
                source.action = Some(Action::Deny);
                source.permissions.clear();
                possible_members()
            }
        };
        let expanded = members.into_iter().map(|member| for_member(&source, member, entry));
        sources.extend(expanded.filter(|source| callers.insert(caller(source))));
    }
    sources.sort_by_key(|source| Reverse(source.precedence));
    Some(ServiceIntentions { sources, ..entry.clone() })
}

/// Builds a member's source, in the normalized form that omits implied names.
fn for_member(source: &Source, member: GroupMember, entry: &ServiceIntentions) -> Source {
    let GroupMember { partition, peer } = member;
    if !peer.is_local() {
        return Source { peer, partition, ..source.clone() };
    }
    let unless = |name: Str, implied: &Str| if name == *implied { Str::default() } else { name };
    let namespace =
        if source.namespace.is_empty() { default_name() } else { source.namespace.clone() };
    Source {
        peer,
        partition: unless(partition, entry.tenancy.partition()),
        namespace: unless(namespace, entry.tenancy.namespace()),
        ..source.clone()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use serde_json::{Value, json};

    use super::*;
    use crate::{
        ConfigEntry, config_entry::EntryKind, intention::tests::entry_in,
        mesh::central_config::CachedEntries,
    };

    fn expand(sources: &Value) -> Vec<String> {
        let mut group = ConfigEntry::decode(&json!({
            "Kind": "sameness-group", "Name": "shops", "IncludeLocal": true,
            "Members": [{"Peer": "east"}, {"Peer": "west"}],
        }))
        .unwrap();
        group.normalize().unwrap();
        let entries: CachedEntries = [Arc::new(group)].into_iter().collect();
        let entry = entry_in("team", "db", sources);
        let entry = ServiceIntentions::of(&entry).unwrap();
        let possible = || ["east", "north"].map(|peer| GroupMember::peer(&peer.into())).into();
        let expanded = expand_groups(entry, &entries, possible).unwrap();
        let describe = |source: &Source| {
            let Caller { peer, service } = Caller::from_source(source, &entry.tenancy);
            let namespace = service.tenancy.namespace;
            let action = source.action.unwrap();
            format!("{peer}/{namespace}/{} {action:?}", service.name)
        };
        expanded.sources.iter().map(describe).collect()
    }

    #[test]
    fn direct_source_overrides_its_group() {
        let sources = json!([
            {"Name": "web", "SamenessGroup": "shops", "Action": "deny"},
            {"Name": "web", "Peer": "west", "Action": "allow"},
        ]);
        assert_eq!(
            expand(&sources),
            ["west/default/web Allow", "/default/web Deny", "east/default/web Deny"]
        );
    }

    #[test]
    fn unknown_group_allows_nothing_and_denies_every_possible_member() {
        let permissions = json!([{"Action": "allow", "HTTP": {"Methods": ["GET"]}}]);
        let sources = json!([
            {"Name": "web", "SamenessGroup": "gone", "Action": "allow"},
            {"Name": "api", "SamenessGroup": "gone", "Permissions": permissions},
        ]);
        assert_eq!(expand(&sources), ["east/default/api Deny", "north/default/api Deny"]);
    }
}
