//! Finds stored ACL objects that do not grant what they seem to.

use model::{Tenancy, acl::Policy, shown};

use crate::Store;

impl Store {
    /// One line of ASCII for each policy, role and token with a warning, in all namespaces. It
    /// parses every policy, so it is meant for a start or a restore.
    pub fn acl_warnings(&self) -> Vec<String> {
        let policies = self.acl_policies.rows.values().filter_map(|row| policy_warning(&row.value));
        let roles = self.acl_roles.rows.values().filter_map(|row| {
            let (role, warning) = (&row.value, row.value.grants.warning()?);
            Some(format!("{}: {warning}", title("role", &role.name, &role.tenancy())))
        });
        let tokens = self.acl_tokens.rows.values().filter_map(|row| {
            let (token, warning) = (&row.value, row.value.grants.warning()?);
            Some(format!("{}: {warning}", title("token", &token.accessor_id, &token.tenancy())))
        });
        policies.chain(roles).chain(tokens).collect()
    }
}

/// A policy's name with its first warning, which is the most serious.
pub(crate) fn policy_warning(policy: &Policy) -> Option<String> {
    let warnings = policy.warnings();
    let (first, others) = warnings.split_first()?;
    let more = match others.len() {
        0 => String::new(),
        count => format!(" (consul acl policy read shows {count} more)"),
    };
    Some(format!("{}: {first}{more}", title("policy", &policy.name, &policy.tenancy())))
}

fn title(noun: &str, name: &str, tenancy: &Tenancy) -> String {
    let title = format!("the {noun} \"{}\"", shown(name).escape_default());
    if *tenancy == Tenancy::default() { title } else { format!("{title} of {tenancy}") }
}
