//! The policy `namespace-management`, which each new namespace gets. Unlike a built-in policy, it
//! can be changed and deleted, and while it is unused it yields its name to another policy.

use super::{
    Policy,
    digest::ContentHash,
    rule_text::{self, RuleLine},
};
use crate::{Tenancy, tenancy::DEFAULT};

const NAME: &str = "namespace-management";

/// The policy is created when the log is applied, so a change to it needs a new apply version.
const RULES: [RuleLine; 5] = [
    RuleLine::unlabeled("acl", "write"),
    RuleLine::labeled("key_prefix", "", "write"),
    RuleLine::labeled("node_prefix", "", "read"),
    RuleLine::labeled("session_prefix", "", "write"),
    RuleLine::labeled("service_prefix", "", "write").with_intentions("write"),
];

impl Policy {
    /// Returns the policy for the namespace that is created at Raft index `index`. Every server
    /// derives the same ID.
    pub fn namespace_management(tenancy: &Tenancy, index: u64) -> Self {
        let index = index.to_string();
        let inputs = [NAME, &*tenancy.partition, &*tenancy.namespace, index.as_str()];
        let hex = ContentHash::compute(inputs).to_hex();
        let groups = [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..32]];
        Self {
            id: groups.join("-").into(),
            name: NAME.into(),
            description: "Grants full access to this namespace".into(),
            rules: rule_text::render(&RULES, "").into(),
            ..Self::new(tenancy)
        }
    }

    /// Returns `true` for a stored policy that is exactly as its namespace's creation wrote it. The
    /// ID tells it from a user's policy with the same content.
    pub fn is_unedited_namespace_management(&self) -> bool {
        let initial = Self::namespace_management(&self.tenancy(), self.create_index);
        self.is_namespace_management()
            && self.id == initial.id
            && self.description == initial.description
            && self.datacenters.is_empty()
    }

    /// Returns `true` for a namespace's initial policy, unless its name or rules were changed.
    pub fn is_namespace_management(&self) -> bool {
        &*self.namespace != DEFAULT
            && &*self.name == NAME
            && *self.rules == *rule_text::render(&RULES, "")
    }
}
