//! Evaluation of binding rules against a caller's attributes.

use super::{Attributes, interpolation::interpolate};
use model::{
    Str,
    acl::{
        BindingRule, Grants, InvalidObject, Link, NodeIdentity, ServiceIdentity, Template,
        TemplateVariables, TemplatedPolicy, is_valid_identity_name, is_valid_role_name,
        validate_policy_name,
    },
};

/// The grants and roles that a login binds to its token.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Binding {
    /// Identities, templated policies and policies to grant. Policies are referenced by name.
    pub grants: Grants,
    /// Roles to grant, referenced by name.
    pub roles: Vec<Link>,
}

/// Applies every rule whose selector matches `caller`.
///
/// # Errors
/// Fails if interpolation produces an invalid name.
pub fn apply_binding_rules<'r>(
    rules: impl IntoIterator<Item = &'r BindingRule>,
    caller: &Attributes,
    datacenter: &Str,
) -> Result<Binding, InvalidObject> {
    let mut binding = Binding::default();
    let matching = rules.into_iter().filter(|rule| caller.matches_selector(&rule.selector));
    for rule in matching {
        apply_rule(&mut binding, rule, caller, datacenter).map_err(InvalidObject)?;
    }
    Ok(binding)
}

fn apply_rule(
    binding: &mut Binding,
    rule: &BindingRule,
    caller: &Attributes,
    datacenter: &Str,
) -> Result<(), String> {
    let name = |is_valid: fn(&str) -> bool| -> Result<Str, String> {
        let name = interpolate(&rule.bind_name, &caller.values)
            .map_err(|reason| format!("error interpreting template: {reason}"))?;
        if is_valid(&name) { Ok(name.into()) } else { Err(format!("invalid bind name: {name:?}")) }
    };
    let link = |name| Link { id: "".into(), name };
    match &*rule.bind_type {
        "service" => binding.grants.service_identities.push(ServiceIdentity {
            service_name: name(is_valid_identity_name)?,
            datacenters: Vec::new(),
        }),
        "node" => binding.grants.node_identities.push(NodeIdentity {
            node_name: name(is_valid_identity_name)?,
            datacenter: datacenter.clone(),
        }),
        "role" => binding.roles.push(link(name(is_valid_role_name)?)),
        "policy" => {
            // Consul fails the login if the name contains a slash. Do the same, so that a claim
            // cannot select a policy such as `team/admin`.
            let name = name(|name| validate_policy_name(name).is_ok())?;
            if !is_valid_role_name(&name) {
                return Err(format!(
                    "invalid bind name: {name:?}; to bind a policy with '/' in its name, bind a role that links to the policy"
                ));
            }
            binding.grants.policies.push(link(name));
        }
        "templated-policy" => {
            if Template::named(&rule.bind_name).is_none() {
                return Err(format!(
                    "Bind name for templated-policy bind type does not match existing template name: {}",
                    rule.bind_name
                ));
            }
            let variable = match &rule.bind_vars {
                Some(TemplateVariables { name }) => Some(interpolate(name, &caller.values)?),
                None => None,
            };
            let policy = TemplatedPolicy::new(&rule.bind_name, variable.as_deref());
            policy.validate().map_err(|error| error.to_string())?;
            binding.grants.templated_policies.push(policy);
        }
        other => return Err(format!("unknown BindType {other:?}")),
    }
    Ok(())
}

/// Validates a binding rule against the attributes that its auth method can provide.
/// `blank_attributes` holds those attributes with empty values.
pub fn check_binding_rule(
    rule: &BindingRule,
    blank_attributes: Attributes,
) -> Result<(), InvalidObject> {
    let invalid = |reason: String| InvalidObject::err(format!("Invalid Binding Rule: {reason}"));
    if let Err(error) = blank_attributes.check_selector(&rule.selector) {
        return invalid(format!("Selector is invalid: {error}"));
    }
    for (value, field) in [(&rule.bind_type, "BindType"), (&rule.bind_name, "BindName")] {
        if value.is_empty() {
            return invalid(format!("no {field} is set"));
        }
    }
    if rule.bind_vars.is_some() && &*rule.bind_type != "templated-policy" {
        return invalid("BindVars cannot be set when bind type is not templated-policy".to_owned());
    }
    let result = apply_rule(
        &mut Binding::default(),
        rule,
        &blank_attributes.with_placeholder_values(),
        &"dc1".into(),
    );
    result.or_else(|reason| {
        let kind = &rule.bind_type;
        invalid(format!(
            "invalid BindName or BindVars: failed to validate bindType {kind:?}: {reason}"
        ))
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{ClaimMappings, claims::map_claims};
    use model::Tenancy;

    fn rule(kind: &str, name: &str, selector: &str) -> BindingRule {
        BindingRule {
            bind_type: kind.into(),
            bind_name: name.into(),
            selector: selector.into(),
            ..BindingRule::new(&Tenancy::default())
        }
    }

    fn caller_attributes() -> Attributes {
        let rules = ClaimMappings {
            values: [("name".into(), "name".into()), ("age".into(), "age".into())].into(),
            lists: [("groups".into(), "groups".into())].into(),
        };
        let claims = json!({"name": "Web", "age": 42.9, "groups": ["dev", "Ops", 7]});
        map_claims(&claims, &rules).unwrap()
    }

    /// Covers acl/A-52 and acl/A-53 in `tests/inventory/acl.md`.
    #[test]
    fn applies_every_matching_rule() {
        let rules = [
            rule("service", "${value.name}", "value.name==Web and \"dev\" in list.groups"),
            rule("service", "x", "value.name==nobody"),
            rule("role", "dev-role", "list.groups contains \"Ops\""),
            rule("node", "node-${value.age}", ""),
            rule("policy", "global-management", "value.nope==1"),
        ];
        let bound = apply_binding_rules(&rules, &caller_attributes(), &"dc1".into()).unwrap();
        assert_eq!(&*bound.grants.service_identities[0].service_name, "web");
        assert_eq!(bound.grants.service_identities.len(), 1);
        assert_eq!(&*bound.grants.node_identities[0].node_name, "node-42");
        assert_eq!(&*bound.roles[0].name, "dev-role");
        assert_eq!(bound.grants.policies, []);
    }

    /// Covers acl/A-53 in `tests/inventory/acl.md`.
    #[test]
    fn invalid_bind_name_fails_the_login() {
        let rules = [rule("service", "ok", ""), rule("service", "a b", "")];
        let error = apply_binding_rules(&rules, &caller_attributes(), &"dc1".into()).unwrap_err();
        assert_eq!(error.to_string(), "invalid bind name: \"a b\"");
    }

    #[test]
    fn validates_rules_with_fake_attributes() {
        let check = |rule: &BindingRule| check_binding_rule(rule, caller_attributes());
        assert_eq!(check(&rule("service", "${value.name}", "value.nope==1")), Ok(()));
        for (kind, name, selector, expected) in [
            ("", "x", "", "no BindType is set"),
            ("service", "", "", "no BindName is set"),
            ("nope", "x", "", "unknown BindType \"nope\""),
            ("service", "Upper", "", "bindType \"service\": invalid bind name: \"Upper\""),
            ("service", "${value.nope}", "", "unknown variable accessed: value.nope"),
            ("service", "${list.groups}", "", "unknown variable accessed: list.groups"),
            ("service", "x", "nope", "Selector is invalid"),
            ("templated-policy", "nope", "", "does not match existing template name: nope"),
            ("templated-policy", "builtin/service", "", "the variable \"name\" is required"),
        ] {
            let error = check(&rule(kind, name, selector)).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
