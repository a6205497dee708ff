//! Computes the effective intention decision for each caller of a service, as reported by `consul
//! intention check`.

use std::{collections::BTreeMap, sync::Arc};

use model::{
    ConfigEntry, PeerName, ServiceName, Str, Tenancy,
    acl::{Access, Permission, Resource},
    config_entry::{JwtRequirement, permissions::required_to_read},
    intention::{Caller, Intention, Service, iter_intentions, sort_intentions},
};
use serde::{Deserialize, Serialize};
use state::{Reader, query};
use troubleshoot::authorization::Effect;

use super::Rule;

/// The wildcard for names and namespaces.
const WILDCARD: &str = "*";

/// The intentions that match one destination, with their effect.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Callers {
    /// The intentions that the token may read, highest precedence first.
    pub rows: Vec<CallerRow>,
    /// `true` if the token may see the effective decisions, which requires `service:read`, as the
    /// intention check endpoint does. Otherwise the other boolean fields are `false`.
    pub is_decided: bool,
    /// `true` if some matching intentions were filtered by ACLs.
    pub has_hidden: bool,
    /// `true` if an intention matches every local caller in the destination's namespace.
    pub has_wildcard: bool,
    /// `true` if the service is exported to any peer.
    pub is_exported: bool,
}

/// One intention, with the decision for the callers that it matches.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CallerRow {
    /// The intention as configured.
    pub rule: Rule,
    /// The decision; `None` if the token may not see it.
    pub decision: Option<Decision>,
}

/// Outcome of an intention for the callers that it matches.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Decision {
    /// The intention takes effect.
    Applies,
    /// The intention is overridden by this higher-precedence intention, which matches all of the
    /// same callers.
    OverriddenBy(Box<Rule>),
    /// The callers are denied because the service is not exported to their peer.
    NotExported,
}

impl Callers {
    pub(super) fn read(reader: &Reader<'_>, service: &Service) -> Self {
        let Service { name, tenancy } = service;
        let entries = intention_entries(reader, service);
        let all = matching_intentions(&entries, service);
        let check_permission =
            Permission::named(Resource::Service, Access::Read, tenancy, name.as_shared());
        let is_decided = reader.missing_permission(&check_permission).is_none();
        let peers = importing_peers(reader, service);
        let decision = |intention: &Intention<'_>, overrider: Option<&Intention<'_>>| {
            let peer = &intention.source.peer;
            if !peer.is_local() && !peers.contains(&peer.folded()) {
                return Decision::NotExported;
            }
            overrider.map_or(Decision::Applies, |overrider| {
                // Hide the JWT's providers and claims, because the token may not be allowed to read
                // the overriding entry.
                let rule = Rule::expanded(reader, overrider);
                let jwt = rule.jwt.as_ref().map(|_| JwtRequirement::default());
                Decision::OverriddenBy(Box::new(Rule { jwt, ..rule }))
            })
        };
        let rows: Vec<CallerRow> = all
            .iter()
            .zip(find_overriding_intentions(&all))
            .filter(|(intention, _)| can_read_intentions(reader, &intention.destination()))
            .map(|(intention, overrider)| CallerRow {
                rule: Rule::expanded(reader, intention),
                decision: is_decided.then(|| decision(intention, overrider)),
            })
            .collect();
        if !is_decided {
            return Self { rows, ..Self::default() };
        }
        let wildcard = Service { name: WILDCARD.into(), tenancy: tenancy.clone() };
        Self {
            is_decided,
            has_hidden: rows.len() < all.len(),
            has_wildcard: all.iter().any(|intention| intention.matches_source(&wildcard)),
            is_exported: !peers.is_empty(),
            rows,
        }
    }
}

/// The effective intentions for calls from one peer's services to an exported service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerCallers {
    /// Source name and effect of each intention, highest precedence first. Overridden intentions
    /// are omitted.
    pub rules: Vec<(Str, Effect)>,
    /// `true` if one of the peer's intentions has the source `*/*`. A plain `*` matches only the
    /// peer's default namespace.
    pub covers_all_namespaces: bool,
    /// The sources in `rules` whose intention is that of the peer's group.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub inherited: Vec<Str>,
}

impl PeerCallers {
    /// Reads the effective intentions for callers from `peer`. Returns `None` if ACLs may hide any
    /// of these intentions.
    pub(super) fn read(reader: &Reader<'_>, service: &Service, peer: &str) -> Option<Self> {
        let entries = intention_entries(reader, service);
        let is_from_peer = |intention: &Intention<'_>| intention.source.peer.matches(peer);
        let all = matching_intentions(&entries, service)
            .into_iter()
            .filter(is_from_peer)
            .collect::<Vec<_>>();
        let mut destinations = all.iter().map(Intention::destination).chain([service.clone()]);
        if !destinations.all(|destination| can_read_intentions(reader, &destination)) {
            return None;
        }
        let effective = all
            .iter()
            .zip(find_overriding_intentions(&all))
            .filter(|(_, overrider)| overrider.is_none());
        let mut rules: Vec<(Str, Effect)> = Vec::new();
        let mut inherited = Vec::new();
        let mut has_wildcard = false;
        for rule in effective.map(|(intention, _)| Rule::expanded(reader, intention)) {
            // Show the source `*/*` as plain `*`, unless an earlier intention already has the
            // source `*` in the default namespace.
            let is_wildcard = &*rule.source_namespace == WILDCARD && !has_wildcard;
            let name = if is_wildcard {
                rule.source.as_shared().clone()
            } else {
                rule.source_name().into()
            };
            has_wildcard |= &*name == WILDCARD;
            inherited.extend(rule.inherited_from.is_some().then(|| name.clone()));
            rules.push((name, if rule.allows_only_with_jwt() { Effect::L7 } else { rule.effect }));
        }
        let covers_all_namespaces =
            all.iter().any(|intention| &*intention.source.namespace == WILDCARD);
        Some(Self { rules, covers_all_namespaces, inherited })
    }

    /// Returns the effect of the wildcard intention, or `None` if there is none and the default
    /// policy applies.
    pub(crate) fn wildcard(&self) -> Option<Effect> {
        self.rules.iter().find(|(name, _)| &**name == WILDCARD).map(|(_, effect)| *effect)
    }
}

/// Returns the config entries that may match a destination, not filtered by ACLs.
fn intention_entries(reader: &Reader<'_>, service: &Service) -> Vec<Arc<ConfigEntry>> {
    reader.query_unfiltered(&query::IntentionsTo { services: vec![service.clone()] })
}

fn matching_intentions<'e>(
    entries: &'e [Arc<ConfigEntry>],
    service: &Service,
) -> Vec<Intention<'e>> {
    sort_intentions(
        iter_intentions(entries.iter().map(|entry| &**entry))
            .filter(|intention| intention.matches_destination(service)),
    )
}

fn can_read_intentions(reader: &Reader<'_>, Service { name, tenancy }: &Service) -> bool {
    reader
        .missing_permission(&required_to_read(tenancy, "service-intentions", name.as_shared()))
        .is_none()
}

/// Returns the peers that a service is exported to, not filtered by ACLs.
fn importing_peers(reader: &Reader<'_>, Service { name, tenancy }: &Service) -> Vec<PeerName> {
    let query = query::ExportedServices { partition: tenancy.partition.clone() };
    let all = reader.query_unfiltered(&query);
    all.into_iter()
        .filter(|export| {
            export.namespace == tenancy.namespace && export.service.matches_ascii(name)
        })
        .flat_map(|export| export.consumers.peers)
        .collect()
}

/// Returns, for each intention, the intention that overrides it, if any: the first
/// higher-precedence intention that matches all of the same callers. `sorted` must be in precedence
/// order and apply to a single destination.
fn find_overriding_intentions<'a, 'e>(
    sorted: &'a [Intention<'e>],
) -> Vec<Option<&'a Intention<'e>>> {
    let mut first_index_by_source: BTreeMap<[String; 4], usize> = BTreeMap::new();
    let mut found = Vec::with_capacity(sorted.len());
    for (index, intention) in sorted.iter().enumerate() {
        let Caller { peer, service: Service { name, tenancy } } = intention.caller();
        let Tenancy { partition, namespace } = &tenancy;
        let key = |namespace: &str, name: &str| {
            [&*peer.unicode_key(), partition, namespace, &ServiceName::of(name).key()]
                .map(str::to_owned)
        };
        let patterns = [
            key(namespace, &name),
            key(namespace, WILDCARD),
            key(WILDCARD, &name),
            key(WILDCARD, WILDCARD),
        ];
        let earlier =
            patterns.iter().filter_map(|pattern| first_index_by_source.get(pattern)).min();
        found.push(earlier.and_then(|earlier| sorted.get(*earlier)));
        first_index_by_source.entry(key(namespace, &name)).or_insert(index);
    }
    found
}
