//! Rewrites a service's intentions so that Consul's agent does not allow a call that
//! [`InboundPolicy`] denies. Intentions that mean the same to both pass unchanged.

use std::collections::{BTreeMap, BTreeSet};

use model::{
    PeerName, Scope, ServiceName, Str, Tenancy,
    acl::{Access::Read, Permission, Required, Resource},
    config_entry::{Action, Entries, EntryTenancy, HttpPermission, IntentionPermission, Source},
    intention::{Caller, Service},
    tenancy::DEFAULT,
};
use serde::{Deserialize, Serialize};
use state::Reader;

use super::capabilities::Capabilities;
use crate::{authorize::DefaultPolicy, callers::InboundPolicy, plan::Protocol, rule::Rule};

/// A precedence that is lower than that of any stored intention, including wildcards.
pub(super) const BELOW_WILDCARDS: u8 = 0;

/// The part of Consul's agent that evaluates the intentions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Enforcer {
    Envoy(Capabilities),
    /// `/v1/agent/connect/authorize`, which sees neither requests nor peers.
    Authorize,
}

/// Query for the intentions that Consul's agent enforces for a service, in the servers' order.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct EnforcedIntentions {
    pub service: ServiceName,
    /// The servers' policy. The agent does not report its own.
    pub default: DefaultPolicy,
    pub enforcer: Enforcer,
}

agent_query!(EnforcedIntentions => Vec<Rule>, filtered: false, rows: Vec::len);

impl EnforcedIntentions {
    fn permissions(&self) -> Required {
        Permission::named(Resource::Intention, Read, &Tenancy::default(), self.service.as_shared())
    }

    pub(super) fn read(&self, reader: &Reader<'_>) -> Vec<Rule> {
        let service = Service::in_default_tenancy(&self.service);
        let policy = InboundPolicy::read(reader, &service);
        let peers = policy.trust.map(|trust| trust.callers).unwrap_or_default();
        let clusters = [PeerName::local()].into_iter().chain(peers.iter().cloned());
        if policy.jwt_problem.is_some() || self.skips_extension(reader) {
            return clusters.map(deny_all).collect();
        }
        let verifies_jwt = policy.requires_jwt && self.verifies_jwt(reader);
        let mut rules: Vec<Rule> = Vec::new();
        // The position of the first rule for each peer and case-folded source name.
        let mut first = BTreeMap::new();
        for mut rule in policy.rules {
            if !Caller::from_source(&rule.source, &rule.tenancy).service.tenancy_matches(&service) {
                continue;
            }
            rule.source.namespace = Str::default();
            rule.source.partition = Str::default();
            // The agent ignores a rule unless its peer is spelled as in the trust bundle.
            if let Some(peer) = peers.iter().find(|peer| peer.matches(&rule.source.peer)) {
                rule.source.peer = peer.clone();
            }
            self.restrict(&mut rule, verifies_jwt);

            // When it configures Envoy, Consul's agent lets a rule take effect although a wildcard
            // or another spelling of its source precedes it. Copy the earlier rule's verdict into
            // this rule, so that the outcome is the same whichever applies.
            let key = |name| (rule.source.peer.clone(), name);
            let own = *first.entry(key(rule.source.name.folded())).or_insert(rules.len());
            let deciding = first.get(&key("*".into())).map_or(own, |wildcard| own.min(*wildcard));
            if let Some(earlier) = rules.get(deciding) {
                rule.source.action = earlier.source.action;
                rule.source.permissions.clone_from(&earlier.source.permissions);
                rule.jwt.clone_from(&earlier.jwt);
            }
            let spellings = other_spellings(reader, &rule);
            rules.push(rule);
            rules.extend(spellings);
        }
        rules.extend(clusters.filter(|peer| self.states_denial(peer)).map(deny_all));
        rank_jwt_rules_last(&mut rules);
        rules
    }

    /// Returns `true` if the agent would leave out an Envoy extension that may guard the service.
    fn skips_extension(&self, reader: &Reader<'_>) -> bool {
        let Enforcer::Envoy(agent) = self.enforcer else { return false };
        let global = reader.proxy_defaults(DEFAULT).map(|it| &it.envoy_extensions);
        let own = reader.service_defaults(&Tenancy::default(), &self.service);
        let lists = global.into_iter().chain(own.map(|it| &it.envoy_extensions));
        lists.flatten().any(|extension| agent.skips_protective(extension))
    }

    /// Returns `true` if the callers from `peer` need an explicit rule that denies them, because
    /// the servers' default denies them and the agent's own default might not.
    fn states_denial(&self, peer: &PeerName) -> bool {
        match (self.enforcer, self.default) {
            (Enforcer::Envoy(_), DefaultPolicy::Implied(allows)) => !allows || !peer.is_local(),
            (Enforcer::Authorize, DefaultPolicy::Implied(_)) => false,
            (_, DefaultPolicy::Explicit(allows)) => !allows,
        }
    }

    /// Returns `false` if the agent would ignore JWT requirements. It does so on a TCP listener,
    /// and under a default of allow, where it renders only the rules that deny.
    fn verifies_jwt(&self, reader: &Reader<'_>) -> bool {
        let proxies = reader.mesh_registrations(&Scope::default(), DEFAULT, &self.service);
        let mut protocols =
            proxies.iter().filter_map(|it| it.service.proxy.config.get("protocol")?.as_str());
        matches!(self.enforcer, Enforcer::Envoy(agent) if agent.jwt)
            && !self.default.allows()
            && protocols.all(|name| name.is_empty() || Protocol::from_name(name).is_http())
    }

    fn restrict(&self, rule: &mut Rule, verifies_jwt: bool) {
        let conditions = rule.source.permissions.iter().filter_map(|it| it.http.as_ref());
        let mut headers = conditions.flat_map(|http| &http.header);
        let ignores_header = matches!(self.enforcer, Enforcer::Envoy(agent) if !agent.loose_headers)
            && headers.any(|header| header.ignore_case || !header.contains.is_empty());
        if ignores_header || !verifies_jwt && rule.jwt_requirements().next().is_some() {
            rule.source.action = Some(Action::Deny);
            rule.source.permissions.clear();
        }
        // Drop the JWT requirement of a rule that denies. Otherwise Consul's agent would deny only
        // the callers that present the JWT.
        if rule.source.action == Some(Action::Deny) {
            rule.jwt = None;
        }
        if !rule.source.permissions.is_empty()
            && self.enforcer != Enforcer::Authorize
            && self.states_denial(&rule.source.peer)
        {
            // Append a permission that denies the requests that no earlier one matches. It has no
            // conditions, so it matches all of them.
            let http = Some(HttpPermission::default());
            let action = Some(Action::Deny);
            rule.source.permissions.push(IntentionPermission { action, http, jwt: None });
        }
    }
}

/// Ranks the rules that require a JWT below a wildcard that denies, so that they fail closed
/// whatever the default policy of Consul's agent is.
///
/// An agent that denies by default discards the wildcard and verifies the JWT. An agent that allows
/// by default ignores the JWT requirement, but applies the higher-ranking wildcard and denies the
/// source.
fn rank_jwt_rules_last(rules: &mut [Rule]) {
    let mut wildcards = BTreeMap::new();
    for Rule { source, .. } in rules.iter().filter(|rule| rule.source.name.is_wildcard()) {
        wildcards.entry(source.peer.clone()).or_insert(source.action);
    }
    for rule in rules {
        if rule.jwt_requirements().next().is_some()
            && wildcards.get(&rule.source.peer) == Some(&Some(Action::Deny))
        {
            rule.source.precedence = BELOW_WILDCARDS;
        }
    }
}

/// Copies a restrictive rule for each other known spelling of its source, because the agent
/// compares names exactly.
fn other_spellings(reader: &Reader<'_>, rule: &Rule) -> Vec<Rule> {
    let Source { name, peer, .. } = &rule.source;
    if rule.allows() || name.is_wildcard() {
        return Vec::new();
    }
    let mut names = BTreeSet::from([name.folded()]);
    if peer.is_local() {
        for instance in reader.mesh_registrations(&Scope::default(), DEFAULT, name) {
            names.insert(instance.service.service.clone());
            names.insert(instance.service.proxy.destination_service_name.clone());
        }
    }
    names.retain(|other| other != name && other.matches(name));
    let copy = |name| Rule { source: Source { name, ..rule.source.clone() }, ..rule.clone() };
    names.into_iter().map(copy).collect()
}

/// Returns a rule that ranks below every intention and denies the callers of one cluster.
fn deny_all(peer: PeerName) -> Rule {
    let source = Source {
        name: "*".into(),
        action: Some(Action::Deny),
        permissions: Vec::new(),
        precedence: 1,
        legacy_id: Str::default(),
        kind: "consul".into(),
        description: "Default policy of the servers".into(),
        legacy_meta: BTreeMap::new(),
        legacy_create_time: None,
        legacy_update_time: None,
        namespace: Str::default(),
        partition: Str::default(),
        peer,
        sameness_group: Str::default(),
    };
    let tenancy = EntryTenancy::from_tenancy(&Tenancy::default());
    Rule { destination: "*".into(), tenancy, source, jwt: None }
}
