//! Evaluates the intentions of a destination for one source, and finds the near misses.

use std::collections::BTreeSet;

use mesh::{DefaultPolicy, Rule, decide, rules, rules_for};
use model::{
    acl::{Access::Read, Permission, Resource},
    config_entry::{Action, IntentionPermission},
    intention::{Caller, DERIVED_DENIAL, Service, matches_name},
};
use state::{Reader, query::IntentionsTo};
use syntax::spelling::closest;

use super::facts::{Access, Verdict};
use crate::{authorization, groups};

/// Maximum number of near misses, and of L7 permissions, that are listed.
const MAX_LINES: usize = 8;

/// Decides as the proxies do. `service:read` on the destination entitles a token to the verdict, as
/// in `consul intention check`, but the evidence needs `intention:read`.
pub(super) fn read(
    reader: &Reader<'_>,
    source: &Caller,
    destination: &Service,
    default: DefaultPolicy,
) -> Access {
    let mut access = evaluate(reader, source, destination, default);
    let Service { name, tenancy } = destination;
    let required = Permission::named(Resource::Intention, Read, tenancy, name.as_shared());
    if reader.missing_permission(&required).is_some() {
        access.group = None;
        access.evidence =
            vec![format!("The intentions are unknown: needs intention:read on {name}.")];
    }
    access
}

/// Returns `true` if no intention allows any call. The default policy is taken to deny, so the
/// result is meaningful only for calls that a proxy has denied.
pub(crate) fn is_forbidden(reader: &Reader<'_>, source: &Caller, destination: &Service) -> bool {
    let store = Reader::new(reader.store());
    !evaluate(&store, source, destination, DefaultPolicy::Explicit(false)).verdict.admits()
}

/// Returns `true` if an intention names `source`, and denies all of its calls.
pub(crate) fn is_denied_by_name(
    reader: &Reader<'_>,
    source: &Caller,
    destination: &Service,
) -> bool {
    let store = Reader::new(reader.store());
    evaluate(&store, source, destination, DefaultPolicy::Explicit(false)).denies_by_name()
}

impl Access {
    pub(super) const fn denies_by_name(&self) -> bool {
        matches!(self.verdict, Verdict::Denied) && !self.is_wildcard_denial
    }
}

fn evaluate(
    reader: &Reader<'_>,
    source: &Caller,
    destination: &Service,
    default: DefaultPolicy,
) -> Access {
    let all = rules_for(reader, destination);
    let allows_by_default = decide(&[], source, default).allowed;
    let rule = all.iter().find(|rule| rule.matches_caller(source));
    let verdict = Verdict::under_policy(authorization::Verdict::of(rule), allows_by_default);
    let Some(rule) = rule else {
        let evidence =
            if verdict.admits() { Vec::new() } else { near_misses(reader, source, destination) };
        return Access {
            verdict,
            needs_jwt: false,
            is_wildcard_denial: false,
            group: None,
            evidence,
        };
    };
    let permissions = &rule.source.permissions;
    let mut evidence = vec![format!("Intention: {rule}")];
    if &*rule.source.description == DERIVED_DENIAL {
        evidence.push(format!("{DERIVED_DENIAL}."));
    }
    let required = rule.jwt.iter().filter(|_| verdict == Verdict::PerRequest);
    evidence
        .extend(required.map(|jwt| format!("The entry requires {}.", mesh::jwt::describe(jwt))));
    evidence.extend(permissions.iter().take(MAX_LINES).map(describe_permission));
    if permissions.len() > MAX_LINES {
        evidence.push(format!("and {} more permissions", permissions.len() - MAX_LINES));
    }
    if let Some(index) = rule.catch_all_permission() {
        evidence.push(format!("Permissions[{index}] matches every request that reaches it."));
    } else if !permissions.is_empty() {
        let effect = if allows_by_default { "allowed" } else { "denied" };
        evidence.push(format!("Any other request is {effect}."));
    }
    if verdict == Verdict::Denied {
        evidence.extend(near_misses(reader, source, destination));
    }
    let needs_jwt = verdict == Verdict::PerRequest && authorization::needs_jwt(rule);
    let group = groups::of_source(reader, &rule.tenancy, &rule.destination, &rule.source);
    let is_wildcard_denial = !verdict.admits() && rule.source.name.is_wildcard();
    Access { verdict, needs_jwt, is_wildcard_denial, group, evidence }
}

fn near_misses(reader: &Reader<'_>, source: &Caller, destination: &Service) -> Vec<String> {
    let entries = reader.query(&IntentionsTo { services: vec![destination.clone()] });
    let readable = rules(entries.iter().map(|entry| &**entry), destination);
    let granting = readable.iter().filter(|rule| rule.source.action != Some(Action::Deny));
    let own_group = groups::of_peer(reader, &destination.tenancy.partition, &source.peer);
    let describe = |rule: &Rule| {
        let difference = difference(rule, source)?;
        let Some(group) = groups::of_source(reader, &rule.tenancy, &rule.destination, &rule.source)
        else {
            return Some(format!("Near miss: {rule} {difference}."));
        };
        let is_member = own_group.as_ref() == Some(&group);
        let mut written = rule.clone();
        written.source.peer = group;
        if rule.source.peer.matches(&source.peer) {
            return Some(format!("Near miss: {written} {difference}."));
        }
        (!is_member)
            .then(|| format!("Near miss: {written} names a group that the source is not in."))
    };
    // A group's intention has one rule for each member.
    let mut seen = BTreeSet::new();
    granting.filter_map(describe).filter(|it| seen.insert(it.clone())).take(MAX_LINES).collect()
}

/// Returns the one respect in which `rule` misses `source`, or `None` if there are several.
fn difference(rule: &Rule, source: &Caller) -> Option<String> {
    let Caller { peer, service } = Caller::from_source(&rule.source, &rule.tenancy);
    let is_same_name = matches_name(&service.name, &source.service.name);
    let is_same_peer = peer.matches(&source.peer);
    match (is_same_name, is_same_peer, service.tenancy_matches(&source.service)) {
        (true, true, true) => Some("has a lower precedence".to_owned()),
        (true, true, false) => Some("names another namespace or partition".to_owned()),
        (true, false, _) if peer.is_local() => {
            Some("lacks Peer, so it matches only local services".to_owned())
        }
        (true, false, _) if source.peer.is_local() => {
            Some(format!("names peer {peer}, but the source is local"))
        }
        (true, false, _) => Some(format!("names peer {peer}, not {}", source.peer)),
        (false, true, true) => closest(&source.service.name, [&*service.name])
            .map(|name| format!("names the source {name}, not {}", source.service.name)),
        (false, _, _) => None,
    }
}

/// Describes an L7 permission without the values of its headers, which may be secrets.
fn describe_permission(permission: &IntentionPermission) -> String {
    let mut conditions = Vec::new();
    if let Some(http) = &permission.http {
        if !http.methods.is_empty() {
            conditions.push(format!("method {}", http.methods.join(" or ")));
        }
        let paths = [
            ("path", &http.path_exact),
            ("path prefix", &http.path_prefix),
            ("path regex", &http.path_regex),
        ];
        let paths = paths.into_iter().filter(|(_, path)| !path.is_empty());
        conditions.extend(paths.map(|(kind, path)| format!("{kind} {path}")));
        conditions.extend(http.header.iter().map(|header| format!("header {}", header.name)));
    }
    // Only an allow permission requires its JWT. A denial applies with or without one.
    let jwt = permission.jwt.iter().filter(|_| permission.action == Some(Action::Allow));
    conditions.extend(jwt.filter(|it| !it.providers.is_empty()).map(mesh::jwt::describe));
    let effect = if permission.action == Some(Action::Allow) { "Allows" } else { "Denies" };
    if conditions.is_empty() {
        format!("{effect} every request.")
    } else {
        format!("{effect} requests with {}", conditions.join(", "))
    }
}
