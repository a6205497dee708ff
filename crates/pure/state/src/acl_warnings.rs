//! Finds stored ACL objects that are invalid or grant less than they appear to.

use auth::{Method, check_binding_rule};
use model::{
    Tenancy,
    acl::{AuthMethod, BindingRule, Policy},
    sanitize_name,
};

use crate::{Store, keys::acl_key};

/// Maximum length of the reason in a warning, in characters before escaping.
const MAX_REASON_CHARS: usize = 400;

/// Returns one ASCII line for each policy, role, token, auth method, binding rule and namespace
/// with a warning. Parses every policy and selector, so call it only at startup or after a restore.
pub fn acl_warnings(store: &Store) -> Vec<String> {
    let policies = store.acl_policies.rows.values().filter_map(|row| policy_warning(&row.value));
    let roles = store.acl_roles.rows.values().filter_map(|row| {
        let role = &row.value;
        let warning = row.value.grants.warning()?;
        Some(format!("{}: {warning}", describe_object("role", &role.name, &role.tenancy())))
    });
    let tokens = store.acl_tokens.rows.values().filter_map(|row| {
        let token = &row.value;
        let warning = row.value.grants.warning()?;
        Some(format!(
            "{}: {warning}",
            describe_object("token", &token.accessor_id, &token.tenancy())
        ))
    });
    let methods = store.acl_auth_methods.rows.values().filter_map(|row| method_warning(&row.value));
    let rules = store.acl_binding_rules.rows.values();
    let rules = rules.filter_map(|row| binding_rule_warning(store, &row.value));
    let namespaces = store.namespaces.rows.values().filter_map(|row| {
        let namespace = &row.value;
        let problem = escape_reason(&row.value.acl_problem()?);
        let partition = Tenancy::of_partition(&namespace.partition);
        let description = describe_object("namespace", &namespace.name, &partition);
        Some(format!(
            "{description}: some of its default policies or roles have no effect: {problem}"
        ))
    });
    policies.chain(roles).chain(tokens).chain(methods).chain(rules).chain(namespaces).collect()
}

/// Returns a warning if the binding rule fails current validation. Returns `None` without checking
/// the rule if its auth method is missing or invalid.
pub(crate) fn binding_rule_warning(store: &Store, rule: &BindingRule) -> Option<String> {
    let method = acl_key(&rule.tenancy(), &rule.auth_method.to_lowercase());
    let method = Method::parse(store.acl_auth_methods.get(&method)?).ok()?;
    let error = check_binding_rule(rule, method.blank_attributes()).err()?;
    Some(format!(
        "the binding rule {} of {}: it grants nothing and may cause logins to fail until it is updated: {}",
        escape_reason(&rule.id),
        describe_object("auth method", &rule.auth_method, &rule.tenancy()),
        escape_reason(&error.0),
    ))
}

/// Returns a warning if the auth method fails current validation.
pub(crate) fn method_warning(method: &AuthMethod) -> Option<String> {
    let warning = escape_reason(&Method::warning(method)?);
    Some(format!("{}: {warning}", describe_object("auth method", &method.name, &method.tenancy())))
}

/// Truncates and escapes `reason` to printable ASCII, so that it fits in an HTTP header.
fn escape_reason(reason: &str) -> String {
    let mut escaped = String::new();
    for c in reason.chars().take(MAX_REASON_CHARS) {
        match c {
            ' '..='~' => escaped.push(c),
            other => escaped.extend(other.escape_default()),
        }
    }
    escaped
}

/// Returns a line with the policy's name and its first (most serious) warning, or `None` if the
/// policy has no warnings.
pub(crate) fn policy_warning(policy: &Policy) -> Option<String> {
    let warnings = policy.warnings();
    let (first, others) = warnings.split_first()?;
    let more = match others.len() {
        0 => String::new(),
        count => format!(" (consul acl policy read shows {count} more)"),
    };
    Some(format!("{}: {first}{more}", describe_object("policy", &policy.name, &policy.tenancy())))
}

fn describe_object(type_name: &str, name: &str, tenancy: &Tenancy) -> String {
    let description = format!("the {type_name} \"{}\"", sanitize_name(name).escape_default());
    if *tenancy == Tenancy::default() { description } else { format!("{description} of {tenancy}") }
}

#[cfg(test)]
mod tests;
