//! Computes Proconsul's decisions with the functions that a server calls after signature
//! verification.

use auth::{Attributes, Binding, Jwt, Method, apply_binding_rules, check_binding_rule};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use model::acl::{AuthMethod, BindingRule};
use serde_json::{Value, json};

use super::{
    Decisions,
    grammar::{
        Corpus, EXISTING_NAMES, NESTED_POLICY, mapping_method_config, token_claims,
        token_method_configs,
    },
};

const NOW: i64 = 1_800_000_000;
const PROVIDER: &str = "https://provider.example";

fn parse_method(config: &Value) -> Method {
    let method = json!({"Name": "m", "Type": "jwt", "Config": config});
    Method::parse_strict(&serde_json::from_value::<AuthMethod>(method).unwrap()).unwrap()
}

fn claims_to_attributes(method: &Method, claims: &Value) -> Option<Attributes> {
    let Method::Jwt(settings) = method else { panic!("{method:?}") };
    let encode_segment = |value: &Value| URL_SAFE_NO_PAD.encode(value.to_string());
    let jwt = format!("{}.{}.", encode_segment(&json!({"alg": "EdDSA"})), encode_segment(claims));
    settings.identify(&Jwt::parse(&jwt).ok()?, NOW).ok()
}

/// Builds a binding rule, or returns `None` if a server would reject it.
fn try_build_rule(method: &Method, kind: &str, name: &str, selector: &str) -> Option<BindingRule> {
    let rule = json!({"ID": "", "AuthMethod": "m", "BindType": kind, "BindName": name, "Selector": selector});
    let rule = serde_json::from_value(rule).unwrap();
    check_binding_rule(&rule, method.blank_attributes()).is_ok().then_some(rule)
}

/// Returns the identity, role or policy name that `rule` binds for `caller`. Nonexistent roles and
/// policies are ignored, as they are by a server.
fn bound_name(rule: Option<&BindingRule>, caller: Option<&Attributes>) -> Option<String> {
    let Binding { grants, roles } = apply_binding_rules([rule?], caller?, &"dc1".into()).ok()?;
    let services = grants.service_identities.iter().map(|identity| &*identity.service_name);
    let nodes = grants.node_identities.iter().map(|identity| &*identity.node_name);
    let links = roles.iter().chain(&grants.policies).map(|link| &*link.name);
    let links = links.filter(|name| EXISTING_NAMES.contains(name) || *name == NESTED_POLICY);
    services.chain(nodes).chain(links).next().map(str::to_owned)
}

pub(super) fn compute_decisions(corpus: &Corpus) -> Decisions {
    let mapping = parse_method(&mapping_method_config("key"));
    let caller = |claims: &Value| {
        let mut claims = claims.clone();
        claims["iat"] = json!(NOW);
        claims_to_attributes(&mapping, &claims)
    };
    let callers: Vec<Option<Attributes>> = corpus.claims.iter().map(caller).collect();
    let matches = |selector: &String| {
        let Some(rule) = try_build_rule(&mapping, "service", "web", selector) else {
            return String::new();
        };
        let matches =
            callers.iter().map(|caller| bound_name(Some(&rule), caller.as_ref()).is_some());
        matches.map(|matches| if matches { '1' } else { '0' }).collect()
    };
    let names = |(kind, name): &(String, String)| {
        let rule = try_build_rule(&mapping, kind, name, "");
        let names = callers.iter().map(|caller| bound_name(rule.as_ref(), caller.as_ref()));
        names.map(Option::unwrap_or_default).collect()
    };
    let methods: Vec<Method> =
        token_method_configs("key", PROVIDER).iter().map(parse_method).collect();
    let is_valid = |case: &Value| {
        let method = &methods[case["method"].as_u64().unwrap() as usize];
        claims_to_attributes(method, &token_claims(case, PROVIDER, NOW)).is_some()
    };
    Decisions {
        selectors: corpus.selectors.iter().map(matches).collect(),
        names: corpus.names.iter().map(names).collect(),
        tokens: corpus.tokens.iter().map(is_valid).collect(),
    }
}
