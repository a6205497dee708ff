//! Evaluation of an auth method's namespace rules, which choose the namespace of a login's token.

use model::{
    Namespace, Str, Tenancy,
    acl::{AuthMethod, InvalidObject, NamespaceRule},
    tenancy::DEFAULT,
};

use super::{Attributes, interpolation::interpolate};

/// Returns the tenancy of the caller's token: the namespace of the first matching rule, or else
/// that of the method. The partition is always the method's.
///
/// # Errors
/// Fails on an invalid selector or name. Skipping the rule could place the token in the default
/// namespace, whose roles and policies may grant more.
pub fn token_tenancy(method: &AuthMethod, caller: &Attributes) -> Result<Tenancy, InvalidObject> {
    for (index, rule) in method.namespace_rules.iter().enumerate() {
        let invalid = |reason: String| InvalidObject(describe(index, &reason));
        check_selector(rule, caller).map_err(invalid)?;
        if caller.matches_selector(&rule.selector) {
            let namespace = bound_namespace(rule, caller).map_err(invalid)?;
            return Ok(Tenancy { partition: method.partition.clone(), namespace });
        }
    }
    Ok(method.tenancy())
}

/// Validates the rules against the attributes that the method can provide.
pub(super) fn check_namespace_rules(method: &AuthMethod, blank: Attributes) -> Result<(), String> {
    if !method.namespace_rules.is_empty() && &*method.namespace != DEFAULT {
        return Err("NamespaceRules are valid only in the namespace \"default\"; create the auth \
                    method there"
            .to_owned());
    }
    let caller = blank.with_placeholder_values();
    for (index, rule) in method.namespace_rules.iter().enumerate() {
        let checked = check_selector(rule, &caller).and_then(|()| bound_namespace(rule, &caller));
        checked.map_err(|reason| describe(index, &reason))?;
    }
    Ok(())
}

fn check_selector(rule: &NamespaceRule, caller: &Attributes) -> Result<(), String> {
    caller.check_selector(&rule.selector).map_err(|error| format!("Selector is invalid: {error}"))
}

fn bound_namespace(rule: &NamespaceRule, caller: &Attributes) -> Result<Str, String> {
    let name = interpolate(&rule.bind_namespace, &caller.values)
        .map_err(|reason| format!("BindNamespace: {reason}"))?;
    let namespace = Namespace { name: name.into(), ..Namespace::builtin(DEFAULT) };
    namespace.validate().map_err(|error| format!("BindNamespace: {error}"))?;
    Ok(namespace.name)
}

fn describe(index: usize, reason: &str) -> String {
    format!("NamespaceRules[{index}].{reason}")
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::{ClaimMappings, claims::map_claims};

    fn method(rules: &[(&str, &str)]) -> AuthMethod {
        let mut method = AuthMethod::new(&Tenancy::of_partition("finance"));
        for &(selector, name) in rules {
            let rule = NamespaceRule { selector: selector.into(), bind_namespace: name.into() };
            method.namespace_rules.push(rule);
        }
        method
    }

    fn caller(claims: &Value) -> Attributes {
        let values = [("team".into(), "team".into())].into();
        map_claims(claims, &ClaimMappings { values, lists: Default::default() }).unwrap()
    }

    #[test]
    fn first_matching_rule_chooses_the_namespace() {
        let method =
            method(&[("value.team == ops", "audit"), ("\"team\" in value", "${value.team}")]);
        let chosen = |claims: Value| token_tenancy(&method, &caller(&claims));
        for (claims, expected) in [
            (json!({"team": "ops"}), "finance/audit"),
            (json!({"team": "Billing"}), "finance/billing"),
            (json!({}), "finance/default"),
        ] {
            assert_eq!(chosen(claims).unwrap().to_string(), expected);
        }
        for team in ["*", "hr/billing"] {
            assert!(chosen(json!({"team": team})).is_err(), "{team}");
        }
    }

    #[test]
    fn invalid_rule_is_rejected_and_fails_the_login() {
        let ops = || caller(&json!({"team": "ops"}));
        for rule in [("nope", "a"), ("", ""), ("", "${value.nope}"), ("", "a_${value.team}")] {
            let error = check_namespace_rules(&method(&[rule]), ops()).unwrap_err();
            assert!(error.starts_with("NamespaceRules[0]."), "{error}");
            assert!(token_tenancy(&method(&[rule]), &ops()).is_err(), "{rule:?}");
        }
        let valid = method(&[("", "${value.team}")]);
        assert_eq!(check_namespace_rules(&valid, ops()), Ok(()));
        let namespaced = AuthMethod { namespace: "billing".into(), ..valid };
        assert!(check_namespace_rules(&namespaced, ops()).is_err());
    }
}
