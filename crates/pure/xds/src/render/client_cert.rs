//! A filter that closes the connections of callers whose certificate names more than one identity.
//!
//! Envoy verifies a certificate against the trust domain of its first URI, but an RBAC principal
//! matches any URI or DNS name. Without this filter, a peer's CA could add a local service's URI to
//! a certificate, and a service could request a DNS name that spells another service's URI.

use mesh::Trust;

use super::{older, rbac};
use crate::{
    proto::{
        Any, Empty, FieldMatcher, Filter, Matcher, MatcherList, NetworkRbac, OnMatch, Predicate,
        PredicateList, RbacAction, SinglePredicate, TypedExtensionConfig, ValueMatcher, ValueRegex,
    },
    release::{Feature, Release},
};

/// Pattern for exactly one SPIFFE ID. Envoy joins a certificate's URIs with commas, so a second ID
/// would add a second `//`.
const ONE_ID: &str = r"spiffe:/(?:/[!-.0-~]+)+";
/// Also excludes `"`, `,` and `;`. Envoy writes the URI into `x-forwarded-client-cert` without
/// quotes, so the next proxy would take the service `web,x` for `web`.
const ONE_FORWARDABLE_ID: &str = r"spiffe:/(?:/[!#-+\-.0-:<-~]+)+";

/// Returns the filter. `is_forwarded` is set if the next proxy authorizes the forwarded identity.
pub(super) fn filter(is_forwarded: bool, trust: impl FnOnce() -> Trust, envoy: Release) -> Filter {
    let mut config = NetworkRbac { stat_prefix: "connect_identity".into(), ..Default::default() };
    if envoy.has(Feature::RbacMatcher) {
        config.matcher = Some(one_id(is_forwarded));
    } else {
        // Principals cannot count names. They can still keep each CA to its own trust domain, in
        // which it could sign any ID anyway.
        let forbidden = if is_forwarded { r#"\s",;"# } else { r"\s" };
        let mut rules = rbac::ambiguous_certificates(&trust(), forbidden);
        older::adapt_rules(&mut rules, envoy);
        config.rules = Some(rules);
    }
    let config = Any::pack("envoy.extensions.filters.network.rbac.v3.RBAC", &config);
    Filter::inline("envoy.filters.network.rbac", config)
}

fn one_id(is_forwarded: bool) -> Matcher {
    let regex = if is_forwarded { ONE_FORWARDABLE_ID } else { ONE_ID }.into();
    let safe_regex = Some(ValueRegex { google_re2: Some(Empty {}), regex });
    let has_one_id = field("UriSanInput", ValueMatcher { safe_regex, contains: None });
    let slash = ValueMatcher { safe_regex: None, contains: Some("/".into()) };
    let not_matcher = Some(Box::new(field("DnsSanInput", slash)));
    let both = vec![has_one_id, Predicate { not_matcher, ..Default::default() }];
    let allow = Any::pack("envoy.config.rbac.v3.Action", &RbacAction { name: "one-id".into() });
    let action = TypedExtensionConfig { name: "allow".into(), typed_config: Some(allow) };
    let matchers = vec![FieldMatcher {
        predicate: Some(Predicate {
            and_matcher: Some(PredicateList { predicate: both }),
            ..Default::default()
        }),
        on_match: Some(OnMatch { action: Some(action) }),
    }];
    Matcher { matcher_list: Some(MatcherList { matchers }) }
}

fn field(input: &str, matcher: ValueMatcher) -> Predicate {
    let config =
        Any::pack(&format!("envoy.extensions.matching.common_inputs.ssl.v3.{input}"), &Empty {});
    let input = TypedExtensionConfig { name: input.into(), typed_config: Some(config) };
    let single = SinglePredicate { input: Some(input), value_match: Some(matcher) };
    Predicate { single_predicate: Some(single), ..Default::default() }
}
