//! Intentions as RBAC rules, which decide as `mesh::authorize` and `mesh::request::Authorizer` do.
//!
//! Intentions are an ordered list in which the first match decides, whereas RBAC policies are an
//! unordered set in which any match allows. So each intention that can allow becomes a policy that
//! excludes the callers of the earlier ones, and the default policy becomes a last wildcard
//! intention. A caller that no policy names, such as one from an unknown trust domain, is denied.

mod caller;
mod enforcement;
mod grants;
mod permission;
mod removed;

use std::collections::{BTreeMap, BTreeSet};

use mesh::{
    DefaultPolicy, Rule, Trust,
    jwt::Provider,
    plan::{Authorization, RequiredName},
};
use model::Str;

use self::{
    caller::{Callers, Pattern},
    grants::Grant,
};
pub(super) use self::{grants::Grants, removed::Removed};
use super::{cel, jwt, matcher, older, output::Output};
use crate::{
    proto::{
        Any, ConfigSource, ExtensionConfigSource, Filter, HttpRbac, Message, NetworkRbac,
        Permission, Policy, Principal, Rbac, TypedExtensionConfig, principal::Identifier,
    },
    release::Release,
    resource::{ResourceType, Version},
};

/// Name of the policy by which Envoy's reports tell a removed host from a denied caller.
const REMOVED_HOSTS: &str = "consul-removed-hosts";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Layer {
    /// Decides connections. An intention with permissions or a JWT denies them.
    Network,
    /// Decides requests, whose caller a mesh gateway may name.
    Http,
}

/// The decision of an intention about its callers.
#[derive(Clone, Copy)]
enum Verdict<'a> {
    Allow,
    Deny,
    ByRequest(&'a Rule),
}

impl Layer {
    /// Returns the start of the layer's extension names. An extension cannot change its type while
    /// a draining filter chain uses it, so the layers share no name.
    const fn prefix(self) -> &'static str {
        match self {
            Self::Network => "intentions/tcp/",
            Self::Http => "intentions/http/",
        }
    }

    /// Returns the filter's configuration, which denies `removed` whatever `rules` allow.
    fn pack(self, mut rules: Rbac, removed: Option<Principal>, envoy: Release) -> Any {
        let adapted = |mut rules: Rbac| {
            older::adapt_rules(&mut rules, envoy);
            rules
        };
        match self {
            Self::Network => {
                if let Some(removed) = removed {
                    rules = as_denials(rules, removed);
                }
                let rules = Some(adapted(rules));
                let config =
                    NetworkRbac { rules, stat_prefix: "connect_authz".into(), matcher: None };
                Any::pack("envoy.extensions.filters.network.rbac.v3.RBAC", &config)
            }
            Self::Http => {
                let denial = removed.map(|removed| {
                    let hosts = policy(permission::any(), vec![removed]);
                    let policies = [(REMOVED_HOSTS.into(), hosts)].into();
                    adapted(Rbac { policies, denies: true })
                });
                let config = HttpRbac { rules: denial, shadow_rules: Some(adapted(rules)) };
                Any::pack(enforcement::HTTP_FILTER_TYPE, &config)
            }
        }
    }
}

/// Returns rules that deny `removed`, and every caller that `allowing` does not allow outright. The
/// network filter has only one set of rules, and logs a policy's name only if that policy denies.
fn as_denials(allowing: Rbac, removed: Principal) -> Rbac {
    let is_outright = |it: &Policy| it.condition.is_none() && it.permissions == [permission::any()];
    let outright = allowing.policies.into_values().filter(is_outright);
    let allowed: Vec<_> = outright.flat_map(|it| it.principals).collect();
    if allowed.is_empty() {
        return Rbac::default();
    }
    let others = caller::not(caller::combine(Identifier::OrIds, allowed));
    // Envoy logs the first match in the order of names, and `none` if no allowing policy matches.
    let policies = [(REMOVED_HOSTS, removed), ("none", others)]
        .map(|(name, callers)| (name.to_owned(), policy(permission::any(), vec![callers])));
    Rbac { policies: policies.into(), denies: true }
}

/// Adds the rules as an extension. Returns its name, and the filters that enforce its current
/// version.
pub(super) fn filters(
    destination: &str,
    rules: Rbac,
    removed: &Removed<'_>,
    layer: Layer,
    output: &mut Output,
) -> (Str, Vec<Filter>) {
    let base = format!("{}{destination}", layer.prefix());
    let config = layer.pack(rules, removed.principal(), output.envoy);
    let name = output.add_shared(ResourceType::Extension, &base, |name| TypedExtensionConfig {
        name: name.into(),
        typed_config: Some(config.clone()),
    });
    let source = ExtensionConfigSource {
        config_source: Some(ConfigSource::aggregated()),
        // Denies everything until the extension arrives, and after its removal.
        default_config: Some(layer.pack(Rbac::default(), None, output.envoy)),
        type_urls: vec![config.type_url],
    };
    let discovered =
        Filter { name: name.to_string(), typed_config: None, config_discovery: Some(source) };
    let enforcing = (layer == Layer::Http).then(enforcement::filter);
    (name, [discovered].into_iter().chain(enforcing).collect())
}

/// Returns rules that deny a certificate with IDs in several trust domains, or with one of the
/// characters `forbidden` in an ID. They also deny a peer's certificate with any DNS name, because
/// only the local CA is known not to sign one that spells an ID.
pub(super) fn ambiguous_certificates(trust: &Trust, forbidden: &str) -> Rbac {
    let bundles = trust.inbound_bundles();
    let domains = bundles.iter().map(|bundle| bundle.trust_domain.to_ascii_lowercase()).collect();
    let ambiguous = policy(permission::any(), caller::ambiguous(&domains, forbidden));
    let peers = vec![caller::not(caller::in_domain(&trust.local.trust_domain))];
    let condition = Some(cel::caller_has_dns_name());
    let with_dns_name = Policy { condition, ..policy(permission::any(), peers) };
    let policies = [("ambiguous".into(), ambiguous), ("dns-name".into(), with_dns_name)].into();
    Rbac { policies, denies: true }
}

/// Returns rules that deny the callers of each origin unless they send a required name.
pub(super) fn other_server_names(required: &[RequiredName]) -> Rbac {
    let policies =
        required.iter().map(|RequiredName { trust_domain, partition, suffixes, .. }| {
            let callers = vec![caller::in_partition(trust_domain, partition)];
            let denial = policy(permission::other_server_name(suffixes), callers);
            (format!("{trust_domain}/{partition}"), denial)
        });
    Rbac { policies: policies.collect(), denies: true }
}

/// Returns the rules of a mesh gateway's chain, whose callers the next proxy authorizes.
pub(super) fn any_caller() -> Rbac {
    let any =
        policy(permission::any(), vec![Principal { identifier: Some(Identifier::Any(true)) }]);
    Rbac { policies: [("any-caller".into(), any)].into(), denies: false }
}

/// Adds an extension that denies everything, if [`filters`] could have given `name`.
pub(super) fn add_denial(name: &str, output: &mut Output) {
    let layers = [Layer::Network, Layer::Http];
    if let Some(layer) = layers.into_iter().find(|layer| name.starts_with(layer.prefix())) {
        let typed_config = Some(layer.pack(Rbac::default(), None, output.envoy));
        let extension = TypedExtensionConfig { name: name.into(), typed_config };
        output.add(ResourceType::Extension, &name.into(), &extension);
    }
}

/// Translates the intentions of a filter chain that accepts the certificates in `trust`.
pub(super) fn rules(
    authorization: &Authorization,
    trust: &Trust,
    layer: Layer,
    output: &mut Output,
) -> (Rbac, Grants) {
    let gateway_partition = &*authorization.destination.tenancy.partition;
    let callers = Callers::new(trust, (layer == Layer::Http).then_some(gateway_partition));
    let default_allows = |pattern: &Pattern| match authorization.default {
        DefaultPolicy::Explicit(allows) => allows,
        DefaultPolicy::Implied(allows) => allows && !pattern.is_peer(),
    };

    // List the callers of each intention in precedence order, followed by the default policy.
    let mut intentions = Vec::new();
    for rule in &authorization.rules {
        let verdict = verdict(rule, layer, output);
        intentions.extend(callers.of_rule(rule).into_iter().map(|pattern| (pattern, verdict)));
    }
    let defaults = callers.of_each_cluster().into_iter().filter(default_allows);
    intentions.extend(defaults.map(|pattern| (pattern, Verdict::Allow)));

    let mut policies = BTreeMap::new();
    let mut allowed = Vec::new();
    let mut allowed_with_exceptions = Vec::new();
    let mut seen = BTreeSet::new();
    let mut grants = Grants::default();
    // The earlier patterns whose callers are not allowed outright.
    let mut restricted: Vec<&Pattern> = Vec::new();
    for (pattern, verdict) in &intentions {
        // Skip an intention if an earlier one already matches all of its callers.
        if pattern.covering().any(|wider| seen.contains(&wider)) {
            continue;
        }
        seen.insert(pattern.clone());
        // A wildcard must exclude the callers that earlier intentions restrict. An exact pattern
        // has no such exceptions, because any overlap would have skipped it above.
        let exceptions = || {
            if pattern.is_exact() {
                Vec::new()
            } else {
                restricted.iter().copied().filter(|other| other.overlaps(pattern)).collect()
            }
        };
        let mut grant = Grant::Nothing;
        match verdict {
            Verdict::Allow => {
                grant = Grant::Everything;
                match &exceptions()[..] {
                    [] => allowed.push(pattern),
                    others => {
                        allowed_with_exceptions.push(callers.principal_except(pattern, others))
                    }
                }
            }
            Verdict::Deny => restricted.push(pattern),
            Verdict::ByRequest(rule) => {
                let providers = &authorization.jwt_providers;
                let own = request_policies(rule, default_allows(pattern), providers);
                if !own.is_empty() {
                    let encoded: Vec<u8> = own.iter().flat_map(Message::encode_to_vec).collect();
                    grant = Grant::Requests(Version::of(&encoded));
                }
                for policy in own {
                    let principals = vec![callers.principal_except(pattern, &exceptions())];
                    let name = format!("consul-intentions-layer7-{}", policies.len());
                    policies.insert(name, Policy { principals, ..policy });
                }
                restricted.push(pattern);
            }
        }
        grants.insert(pattern.clone(), grant);
    }

    // All callers that are allowed without L7 permissions share one policy.
    let mut principals = callers.principals(&allowed);
    principals.append(&mut allowed_with_exceptions);
    if !principals.is_empty() {
        policies.insert("consul-intentions-layer4".into(), policy(permission::any(), principals));
    }
    if layer == Layer::Http
        && let Some(guard) = jwt::payloads_are_verified(&authorization.jwt_providers)
    {
        for Policy { condition, .. } in policies.values_mut() {
            let all = condition.take().into_iter().chain([guard.clone()]);
            *condition = cel::join(cel::AND, all.collect());
        }
    }
    (Rbac { policies, denies: false }, grants)
}

/// Returns the policies of an intention that decides requests, without their principals. A policy
/// has one condition, so each JWT requirement needs its own.
fn request_policies(rule: &Rule, default_allows: bool, providers: &[Provider]) -> Vec<Policy> {
    let groups = match &rule.source.permissions[..] {
        [] => vec![(None, permission::any())],
        permissions => permission::allowed_by_jwt(permissions, default_allows),
    };
    let policies = groups.into_iter().map(|(own, requests)| {
        let required: Vec<_> = rule.jwt.iter().chain(own).collect();
        Policy { condition: jwt::condition(&required, providers), ..policy(requests, Vec::new()) }
    });
    policies.collect()
}

fn policy(permission: Permission, principals: Vec<Principal>) -> Policy {
    Policy { permissions: vec![permission], principals, condition: None }
}

fn verdict<'a>(rule: &'a Rule, layer: Layer, output: &mut Output) -> Verdict<'a> {
    if layer == Layer::Network || !rule.decides_requests() {
        return if rule.allows() { Verdict::Allow } else { Verdict::Deny };
    }
    let patterns = permission::patterns(&rule.source.permissions);
    match rule.permissions_problem().or_else(|| matcher::latin1_problem(patterns, output.envoy)) {
        None => Verdict::ByRequest(rule),
        Some(problem) => {
            output.warn(format!("the intention {rule} denies every request: {problem}"));
            Verdict::Deny
        }
    }
}
