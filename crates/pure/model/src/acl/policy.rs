//! A policy: rules under a name.

use super::{InvalidObject, RESERVED_IDS, digest::ContentHash, name::check_policy, place::object};
use crate::{
    Str, Tenancy,
    acl::{Rules, RulesError},
    shown,
};

object! {
    /// A named text of rules.
    pub struct Policy {
        /// Its UUID.
        #[serde(rename = "ID")]
        pub id: Str,
        /// Its name, unique in its namespace.
        pub name: Str,
        /// For people.
        #[serde(default)]
        pub description: Str,
        /// The rules as they were written.
        #[serde(default)]
        pub rules: Str,
        /// Where it holds; everywhere if there is none.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        pub datacenters: Vec<Str>,
        /// A digest of its content.
        #[serde(default)]
        pub hash: ContentHash,
    }
}

impl Policy {
    /// Whether this release brings it along.
    pub fn is_builtin(&self) -> bool {
        self.id.starts_with(RESERVED_IDS)
    }

    /// Whether it holds in a datacenter.
    pub fn holds_in(&self, datacenter: &str) -> bool {
        holds_in(&self.datacenters, datacenter)
    }

    /// Whether it names a datacenter only in another case. Consul does not apply it there, so it
    /// grants nothing; what it denies stays denied.
    pub fn only_restricts_in(&self, datacenter: &str) -> bool {
        !self.holds_in(datacenter)
            && self.datacenters.iter().any(|name| name.eq_ignore_ascii_case(datacenter))
    }

    /// Parses the rules of a stored policy.
    ///
    /// # Errors
    /// As [`Rules::load`].
    pub fn load_rules(&self) -> Result<Rules, RulesError> {
        let rules = Rules::load(&self.rules, &self.tenancy())?;
        let is_for_all = self.is_builtin() && self.tenancy() == Tenancy::default();
        Ok(if is_for_all { rules.everywhere() } else { rules })
    }

    /// A digest that two sealed policies share only if [`Self::load_rules`] gives the same result.
    pub fn cache_key(&self) -> Str {
        let hash = self.hash.to_hex();
        let unsealed = if hash.is_empty() { &*self.rules } else { "" };
        let texts = [&*self.partition, &*self.namespace, &*self.id, &hash, unsealed];
        ContentHash::of(texts).to_hex().into()
    }

    /// Warnings about ineffective or misleading parts of the policy, one ASCII line each.
    pub fn warnings(&self) -> Vec<String> {
        if self.is_builtin() {
            return Vec::new();
        }
        let mut warnings = Rules::warnings(&self.rules, &self.tenancy());
        warnings.extend(datacenter_warning(&self.datacenters));
        warnings
    }

    /// Checks the name. The rules are read by whoever writes the policy.
    ///
    /// # Errors
    /// The official reason.
    pub fn validate(&self) -> Result<(), InvalidObject> {
        // The name of a built-in one may stay as it is.
        let is_kept = self.is_builtin() && super::builtin::is_builtin_name(&self.name);
        if is_kept { Ok(()) } else { check_policy(&self.name) }
    }

    /// The same with the hash of its content.
    #[must_use]
    pub fn sealed(mut self) -> Self {
        let texts = [&*self.name, &*self.description, &*self.rules].into_iter();
        self.hash = ContentHash::of(texts.chain(self.datacenters.iter().map(|name| &**name)));
        self
    }
}

/// Whether something with these datacenters holds in one; without any, it holds everywhere.
pub(super) fn holds_in(datacenters: &[Str], datacenter: &str) -> bool {
    datacenters.is_empty() || datacenters.iter().any(|name| **name == *datacenter)
}

/// A warning about the first name that no datacenter can have, as those are in lower case.
pub(super) fn datacenter_warning<'n>(names: impl IntoIterator<Item = &'n Str>) -> Option<String> {
    let name = names.into_iter().find(|name| name.contains(|c: char| c.is_ascii_uppercase()))?;
    let name = shown(name);
    let name = name.escape_default();
    Some(format!("nothing is granted in the datacenter \"{name}\"; write its name in lower case"))
}
