//! Replaces the intention sources that name a sameness group or a peer group with one source per
//! member.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use super::{Caller, WILDCARD, matches_pattern};
use crate::{
    PeerName, Str, Tenancy,
    config_entry::{Action, Entries, GroupMember, ServiceIntentions, Source},
    peering::referenced_group,
    tenancy::default_name,
};

/// Difference in precedence between a named destination and `*`, for the same source.
const DESTINATION_PRECEDENCE: u8 = 3;

/// Description of a denial that the expansion adds, and that no stored entry has.
pub const DERIVED_DENIAL: &str = "From the peer's denial for the destination *";

/// A source that names a peer directly, with its case-folded caller.
type OwnSource<'e> = (Caller, &'e Source);

/// Returns a copy of `entry` with only peer and partition sources, or `None` if it names no group.
/// A source that names a member directly overrides the group's source of the same name. A peer
/// group grants nothing that the member's own sources restrict, even with wildcards, so `entries`
/// must include the intentions for the destination `*`.
///
/// A sameness group can be missing only after a restore. Its sources then allow nothing, and those
/// that restrict access deny all of `possible_members`.
pub fn expand_groups(
    entry: &ServiceIntentions,
    entries: &impl Entries,
    peer_group_members: impl Fn(&str) -> Vec<PeerName>,
    possible_members: impl Fn() -> Vec<GroupMember>,
) -> Option<ServiceIntentions> {
    if entry.sources.iter().all(is_direct) {
        return None;
    }
    let (mut sources, mut grouped): (Vec<Source>, Vec<Source>) =
        entry.sources.iter().cloned().partition(is_direct);
    let caller = |source: &Source| folded_caller(source, entry);
    let mut callers: BTreeSet<Caller> = sources.iter().map(caller).collect();
    let mut own_by_peer = None;
    // If two of these sources yield the same caller, the more restrictive one must come first.
    grouped.sort_by_key(|source| match source.action {
        Some(Action::Deny) => 0,
        None => 1,
        Some(Action::Allow) => 2,
    });
    for mut source in grouped {
        if let Some(group) = referenced_group(&source.peer.folded()) {
            // A legacy ID must identify one source.
            source.legacy_id = Str::default();
            let by_peer = own_by_peer.get_or_insert_with(|| own_sources(entry, entries));
            for peer in peer_group_members(group) {
                let member = Source { peer, ..source.clone() };
                let pattern = caller(&member);
                let own = by_peer.get(&pattern.peer).map(Vec::as_slice).unwrap_or_default();
                let expanded = with_own_restrictions(member, &pattern, own).into_iter();
                sources.extend(expanded.filter(|source| callers.insert(caller(source))));
            }
            continue;
        }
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

fn is_direct(source: &Source) -> bool {
    source.sameness_group.is_empty() && referenced_group(&source.peer.key()).is_none()
}

fn folded_caller(source: &Source, entry: &ServiceIntentions) -> Caller {
    let mut caller = Caller::from_source(source, &entry.tenancy);
    caller.peer = caller.peer.unicode_key().into();
    caller.service.name = caller.service.name.folded();
    caller
}

/// Returns each peer's own sources that apply to the destination of `entry`.
fn own_sources<'e>(
    entry: &'e ServiceIntentions,
    entries: &'e impl Entries,
) -> BTreeMap<PeerName, Vec<OwnSource<'e>>> {
    let mut applicable = vec![entry];
    if &*entry.name != WILDCARD {
        let all = Tenancy::all_namespaces(entry.tenancy.partition());
        let home = Tenancy { namespace: entry.tenancy.namespace().clone(), ..all.clone() };
        for tenancy in [home, all] {
            applicable.extend(entries.entry_as::<ServiceIntentions>(&tenancy, WILDCARD));
        }
    }
    let mut by_peer: BTreeMap<PeerName, Vec<OwnSource<'e>>> = BTreeMap::new();
    for source in applicable.into_iter().flat_map(|it| &it.sources) {
        if !source.peer.is_local() {
            let caller = folded_caller(source, entry);
            by_peer.entry(caller.peer.clone()).or_default().push((caller, source));
        }
    }
    by_peer
}

/// Returns the sources that a member gets for a source of its peer group: that source, unless its
/// own restrict all of `pattern`, and copies of the denials that it would outrank. Omitted L7
/// permissions still apply to the callers that the member's own sources allow for `*`.
fn with_own_restrictions(member: Source, pattern: &Caller, own: &[OwnSource<'_>]) -> Vec<Source> {
    if member.action == Some(Action::Deny) {
        return vec![member];
    }
    let is_omitted =
        deciding_source(own, pattern).is_some_and(|it| it.action != Some(Action::Allow));
    if is_omitted && member.action == Some(Action::Allow) {
        return Vec::new();
    }
    let mut sources = Vec::new();
    for (caller, source) in own {
        // Only a source for the destination `*` is both narrower and of lower precedence.
        let is_narrower = caller != pattern && covers(pattern, caller);
        let is_outranked = is_narrower && source.precedence < member.precedence;
        if !is_outranked || deciding_source(own, caller) != Some(*source) {
            continue;
        }
        let copy = Source {
            name: source.name.clone(),
            namespace: source.namespace.clone(),
            precedence: source.precedence.saturating_add(DESTINATION_PRECEDENCE),
            ..member.clone()
        };
        if source.action == Some(Action::Deny) {
            sources.push(Source {
                action: source.action,
                permissions: Vec::new(),
                description: DERIVED_DENIAL.into(),
                ..copy
            });
        } else if is_omitted {
            sources.push(copy);
        }
    }
    sources.extend((!is_omitted).then_some(member));
    sources
}

fn deciding_source<'e>(own: &[OwnSource<'e>], caller: &Caller) -> Option<&'e Source> {
    let covering = own.iter().filter(|it| covers(&it.0, caller)).map(|it| it.1);
    covering.max_by_key(|source| (source.precedence, source.action != Some(Action::Allow)))
}

fn covers(pattern: &Caller, caller: &Caller) -> bool {
    pattern.service.tenancy_matches(&caller.service)
        && matches_pattern(&pattern.service.name, &caller.service.name)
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
        expand_beside(sources, None)
    }

    fn expand_beside(sources: &Value, other: Option<ConfigEntry>) -> Vec<String> {
        let mut group = ConfigEntry::decode(&json!({
            "Kind": "sameness-group", "Name": "shops", "IncludeLocal": true,
            "Members": [{"Peer": "east"}, {"Peer": "west"}],
        }))
        .unwrap();
        group.normalize().unwrap();
        let entries: CachedEntries = other.into_iter().chain([group]).map(Arc::new).collect();
        let entry = entry_in("team", "db", sources);
        let entry = ServiceIntentions::of(&entry).unwrap();
        let possible = || ["east", "north"].map(|peer| GroupMember::peer(&peer.into())).into();
        let members = |group: &str| match group {
            "gold" => vec![PeerName::from("east"), PeerName::from("north")],
            _ => Vec::new(),
        };
        let expanded = expand_groups(entry, &entries, members, possible).unwrap();
        let describe = |source: &Source| {
            let Caller { peer, service } = Caller::from_source(source, &entry.tenancy);
            let namespace = service.tenancy.namespace;
            let action = source.action.map_or_else(|| "L7".to_owned(), |it| format!("{it:?}"));
            format!("{peer}/{namespace}/{} {action}", service.name)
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
    fn own_source_overrides_a_peer_group_but_no_wildcard_lifts_a_denial() {
        for (shared, name, own, expected) in [
            ("deny", "web", "allow", vec!["east/default/web Allow"]),
            ("allow", "web", "deny", vec!["east/default/web Deny"]),
            ("allow", "*", "deny", vec!["east/default/* Deny"]),
            ("deny", "*", "allow", vec!["east/default/web Deny", "east/default/* Allow"]),
        ] {
            let mut sources = expand(&json!([
                {"Name": "web", "Peer": "Group:Gold", "Action": shared},
                {"Name": "web", "Peer": "group:empty", "Action": "deny"},
                {"Name": name, "Peer": "east", "Action": own},
            ]));
            assert_eq!(sources.len(), expected.len() + 1, "{sources:?}");
            sources.retain(|source| !source.starts_with("north/"));
            assert_eq!(sources, expected);
        }
    }

    #[test]
    fn own_denial_for_all_destinations_overrides_a_peer_group() {
        for (granted, denied, expected) in [
            ("web", "*", vec![]),
            ("web", "WEB", vec![]),
            ("*", "*", vec![]),
            ("*", "web", vec!["east/default/web Deny", "east/default/* Allow"]),
            ("web", "api", vec!["east/default/web Allow"]),
        ] {
            let grant = json!([{"Name": granted, "Peer": "group:gold", "Action": "allow"}]);
            let denial = json!([{"Name": denied, "Peer": "east", "Action": "deny"}]);
            let mut sources = expand_beside(&grant, Some(entry_in("team", "*", &denial)));
            assert_eq!(sources.pop(), Some(format!("north/default/{granted} Allow")));
            assert_eq!(sources, expected);
        }
    }

    #[test]
    fn own_denial_does_not_lift_the_l7_permissions_of_a_peer_group() {
        let permissions = json!([{"Action": "allow", "HTTP": {"Methods": ["GET"]}}]);
        let shared = json!([{"Name": "*", "Peer": "group:gold", "Permissions": permissions}]);
        let own = json!([
            {"Name": "*", "Peer": "east", "Action": "deny"},
            {"Name": "web", "Peer": "east", "Action": "allow"},
        ]);
        let sources = expand_beside(&shared, Some(entry_in("team", "*", &own)));
        assert_eq!(sources, ["east/default/web L7", "north/default/* L7"]);
    }

    #[test]
    fn denial_wins_between_a_peer_group_and_a_sameness_group() {
        for [first, second] in [["allow", "deny"], ["deny", "allow"]] {
            let mut sources = expand(&json!([
                {"Name": "web", "Peer": "group:gold", "Action": first},
                {"Name": "web", "SamenessGroup": "shops", "Action": second},
            ]));
            sources.retain(|source| source.starts_with("east/"));
            assert_eq!(sources, ["east/default/web Deny"]);
        }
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
