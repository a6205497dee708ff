//! ACL policies.

use super::{
    InvalidObject, RESERVED_ID_PREFIX, digest::ContentHash, name::validate_policy_name,
    object_macro::object,
};
use crate::{
    Str, Tenancy,
    acl::{Rules, RulesError},
    sanitize_name,
};

object! {
    /// A named set of ACL rules.
    pub struct Policy {
        #[serde(rename = "ID")]
        pub id: Str,
        /// Name of the policy, unique within its namespace.
        pub name: Str,
        #[serde(default)]
        pub description: Str,
        /// Source text of the rules.
        #[serde(default)]
        pub rules: Str,
        /// Datacenters in which the policy applies. Empty means all.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        pub datacenters: Vec<Str>,
        #[serde(default)]
        pub hash: ContentHash,
    }
}

impl Policy {
    /// Returns `true` if the ID is in the range reserved for built-in policies.
    pub fn is_builtin(&self) -> bool {
        self.id.starts_with(RESERVED_ID_PREFIX)
    }

    /// Returns `true` if the policy applies in `datacenter`.
    pub fn applies_in(&self, datacenter: &str) -> bool {
        applies_in(&self.datacenters, datacenter)
    }

    /// Returns `true` if the policy's datacenter list matches `datacenter` only case-insensitively.
    /// Consul ignores such a policy in that datacenter. Proconsul applies its denials but grants
    /// nothing.
    pub fn only_restricts_in(&self, datacenter: &str) -> bool {
        !self.applies_in(datacenter)
            && self.datacenters.iter().any(|name| name.eq_ignore_ascii_case(datacenter))
    }

    /// Parses the rules of a stored policy.
    ///
    /// # Errors
    /// Fails in the same cases as [`Rules::load`].
    pub fn load_rules(&self) -> Result<Rules, RulesError> {
        let rules = Rules::load(&self.rules, &self.tenancy())?;
        let is_global = self.is_builtin() && self.tenancy() == Tenancy::default();
        Ok(if is_global { rules.for_all_tenancies() } else { rules })
    }

    /// Returns a cache key for the parsed rules. Two policies have the same key only if
    /// [`Self::load_rules`] returns the same result for both.
    pub fn cache_key(&self) -> Str {
        let hash = self.hash.to_hex();
        let unhashed_rules = if hash.is_empty() { &*self.rules } else { "" };
        let inputs = [&*self.partition, &*self.namespace, &*self.id, &hash, unhashed_rules];
        ContentHash::compute(inputs).to_hex().into()
    }

    /// Returns warnings about ineffective or misleading parts of the policy, one ASCII line each.
    pub fn warnings(&self) -> Vec<String> {
        if self.is_builtin() {
            return Vec::new();
        }
        let mut warnings = Rules::warnings(&self.rules, &self.tenancy());
        warnings.extend(datacenter_warning(&self.datacenters));
        warnings
    }

    /// Validates the name. The caller is responsible for parsing the rules.
    pub fn validate(&self) -> Result<(), InvalidObject> {
        // A built-in policy may keep its reserved name.
        let has_builtin_name = self.is_builtin() && super::builtin::is_builtin_name(&self.name);
        if has_builtin_name { Ok(()) } else { validate_policy_name(&self.name) }
    }

    /// Returns the policy with its content hash recomputed.
    #[must_use]
    pub fn with_hash(mut self) -> Self {
        let inputs = [&*self.name, &*self.description, &*self.rules].into_iter();
        self.hash = ContentHash::compute(inputs.chain(self.datacenters.iter().map(|name| &**name)));
        self
    }
}

/// Returns `true` if `datacenters` is empty or contains `datacenter`.
pub(super) fn applies_in(datacenters: &[Str], datacenter: &str) -> bool {
    datacenters.is_empty() || datacenters.iter().any(|name| **name == *datacenter)
}

/// Returns a warning for the first datacenter name that has uppercase letters. Such a name never
/// matches, because datacenter names are lowercase.
pub(super) fn datacenter_warning<'n>(names: impl IntoIterator<Item = &'n Str>) -> Option<String> {
    let name = names.into_iter().find(|name| name.contains(|c: char| c.is_ascii_uppercase()))?;
    let name = sanitize_name(name);
    let name = name.escape_default();
    Some(format!(
        "datacenter \"{name}\" never matches, so nothing is granted there; use a lowercase name"
    ))
}
