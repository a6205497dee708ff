//! Parsed policies and merged rule sets, shared between tokens.
//!
//! Entries are keyed by content, so they never go stale. They live as long as a resolved token uses
//! them, and count towards the limit of the cache of tokens.

use std::{
    collections::HashMap,
    sync::{Arc, Weak},
};

use metrics::CacheSize;
use model::{
    Str,
    acl::{Authorizer, DefaultPolicy, ImpliedAccess, Policy, Rules, fingerprint},
};
use parking_lot::{Mutex, MutexGuard};

use crate::RpcError;

/// Minimum length of a policy that is cached in parsed form, in bytes. Shorter ones, such as the
/// synthetic policies of service and node identities, are cheaper to parse again.
const MIN_CACHED_POLICY_BYTES: usize = 512;
/// Minimum size that the cache of merged rule sets must reach before unused entries are pruned.
const MIN_PRUNE_THRESHOLD: usize = 16;
/// Approximate memory of the smallest rule set, in bytes. It has a tree node for each resource.
const RULE_SET_BYTES: usize = 2_048;
/// Approximate memory of compiled rules for each byte of their text.
const BYTES_PER_TEXT_BYTE: usize = 4;

#[derive(Debug)]
pub(crate) struct RuleCache {
    datacenter: Str,
    default: DefaultPolicy,
    entries: Mutex<Entries>,
}

#[derive(Debug, Default)]
struct Entries {
    /// Parsed policies, keyed by [`Policy::cache_key`].
    parsed: HashMap<Str, Weak<Rules>>,
    /// Merged rule sets, keyed by a digest of the sorted cache keys of their policies and of their
    /// implied access.
    merged: HashMap<Str, MergedRules>,
    /// Number of merged rule sets that triggers the next pruning of unused entries.
    prune_at: usize,
}

#[derive(Debug)]
struct MergedRules {
    authorizer: Weak<Authorizer>,
    bytes: usize,
    /// Strong references that keep the parsed policies cached, so that other merged rule sets can
    /// reuse them.
    _parts: Vec<Arc<Rules>>,
}

impl RuleCache {
    pub(crate) fn new(datacenter: Str, default: DefaultPolicy) -> Self {
        Self { datacenter, default, entries: Mutex::default() }
    }

    /// Returns the authorizer for the policies that apply in this datacenter.
    ///
    /// # Errors
    /// Fails if a policy cannot be parsed: skipping it could grant what it denies.
    pub(crate) fn authorizer(
        &self,
        policies: &[Arc<Policy>],
        implied: ImpliedAccess,
    ) -> Result<Arc<Authorizer>, RpcError> {
        let datacenter = &*self.datacenter;
        if !policies.is_empty() && !policies.iter().any(|policy| policy.applies_in(datacenter)) {
            tracing::warn!(
                datacenter = datacenter,
                "a token in use has permissions only in other datacenters"
            );
        }
        let applying = policies
            .iter()
            .filter(|policy| policy.applies_in(datacenter) || policy.only_restricts_in(datacenter));
        let mut keyed: Vec<_> = applying.map(|policy| (policy.cache_key(), policy)).collect();
        keyed.sort_by(|a, b| a.0.cmp(&b.0));
        let keys: String = keyed.iter().map(|(key, _)| &**key).collect();
        let key = fingerprint(&format!("{keys}{implied:?}"));
        let cached = self.entries().merged.get(&key).and_then(|set| set.authorizer.upgrade());
        if let Some(cached) = cached {
            return Ok(cached);
        }
        // Parsing and merging happen outside the lock, so a large policy delays no other token.
        let (mut rules, mut parts) = (Rules::default(), Vec::new());
        for (key, policy) in keyed {
            let part = self.get_or_parse(key, policy)?;
            if policy.applies_in(datacenter) {
                rules.merge(&part)
            } else {
                rules.merge(&part.without_grants())
            }
            if should_cache(policy) {
                parts.push(part);
            }
        }
        let authorizer = Arc::new(Authorizer::new(rules, self.default).with_implied(implied));
        let bytes = Self::estimate_bytes(policies) + authorizer.implied().size();
        Ok(self.entries().get_or_insert(key, authorizer, parts, bytes))
    }

    /// Estimates the memory of the authorizer for `policies`, in bytes.
    pub(crate) fn estimate_bytes(policies: &[Arc<Policy>]) -> usize {
        let text_bytes: usize = policies.iter().map(|policy| policy.rules.len()).sum();
        RULE_SET_BYTES + BYTES_PER_TEXT_BYTE * text_bytes
    }

    /// Drops the entries that no token uses.
    pub(crate) fn sweep(&self) {
        self.entries().prune();
    }

    pub(crate) fn size(&self) -> CacheSize {
        let entries = self.entries();
        let bytes = entries.merged.values().map(|set| set.bytes).sum();
        CacheSize { entries: entries.merged.len(), bytes }
    }

    fn get_or_parse(&self, key: Str, policy: &Policy) -> Result<Arc<Rules>, RpcError> {
        let cached = self.entries().parsed.get(&key).and_then(Weak::upgrade);
        if let Some(cached) = cached {
            return Ok(cached);
        }
        let rules = Arc::new(policy.load_rules().map_err(|error| {
            RpcError::Internal(format!("failed to parse policy \"{}\": {error}", policy.name))
        })?);
        if should_cache(policy) {
            self.entries().parsed.insert(key, Arc::downgrade(&rules));
        }
        Ok(rules)
    }

    fn entries(&self) -> MutexGuard<'_, Entries> {
        self.entries.lock()
    }
}

impl Entries {
    /// Inserts a merged rule set and returns its authorizer. If a concurrent request has already
    /// inserted the same set, returns the existing authorizer instead.
    fn get_or_insert(
        &mut self,
        key: Str,
        authorizer: Arc<Authorizer>,
        parts: Vec<Arc<Rules>>,
        bytes: usize,
    ) -> Arc<Authorizer> {
        if let Some(cached) = self.merged.get(&key).and_then(|set| set.authorizer.upgrade()) {
            return cached;
        }
        let set = MergedRules { authorizer: Arc::downgrade(&authorizer), bytes, _parts: parts };
        self.merged.insert(key, set);
        if self.merged.len() >= self.prune_at {
            self.prune();
        }
        authorizer
    }

    fn prune(&mut self) {
        self.merged.retain(|_, set| set.authorizer.strong_count() > 0);
        self.parsed.retain(|_, rules| rules.strong_count() > 0);
        self.prune_at = (2 * self.merged.len()).max(MIN_PRUNE_THRESHOLD);
        self.merged.shrink_to(self.prune_at);
        self.parsed.shrink_to(2 * self.parsed.len());
    }
}

fn should_cache(policy: &Policy) -> bool {
    policy.rules.len() >= MIN_CACHED_POLICY_BYTES
}

#[cfg(test)]
mod tests {
    use model::{
        Tenancy,
        acl::{Access, Names, Permission, Resource},
    };

    use super::*;

    fn policy(label: &str, level: &str) -> Policy {
        let padding = " ".repeat(MIN_CACHED_POLICY_BYTES);
        let rules = format!("key_prefix \"{label}\" {{ policy = \"{level}\" }}{padding}").into();
        Policy { id: label.into(), rules, ..Policy::new(&Tenancy::default()) }.with_hash()
    }

    fn resolve(cache: &RuleCache, policies: &[&Policy]) -> Arc<Authorizer> {
        let policies: Vec<_> = policies.iter().map(|&policy| Arc::new(policy.clone())).collect();
        cache.authorizer(&policies, ImpliedAccess::default()).unwrap()
    }

    fn can_write(authorizer: &Authorizer, key: &str) -> bool {
        let (resource, access, names) = (Resource::Key, Access::Write, Names::One(key.into()));
        authorizer.allows(&Permission { resource, access, names, tenancy: Tenancy::default() })
    }

    #[test]
    fn tokens_share_merged_sets_and_parsed_policies() {
        let cache = RuleCache::new("dc1".into(), DefaultPolicy::Deny);
        let (a, b) = (policy("a", "write"), policy("b", "write"));
        let both = resolve(&cache, &[&a, &b]);
        assert!(Arc::ptr_eq(&both, &resolve(&cache, &[&b, &a])));
        let one = resolve(&cache, &[&a]);
        assert!(can_write(&both, "b") && can_write(&one, "a") && !can_write(&one, "b"));
        assert_eq!(cache.entries().parsed[&a.cache_key()].strong_count(), 2);
    }

    #[test]
    fn cache_key_depends_on_rules_and_namespace() {
        let cache = RuleCache::new("dc1".into(), DefaultPolicy::Deny);
        let before = resolve(&cache, &[&policy("a", "write")]);
        assert!(!can_write(&resolve(&cache, &[&policy("a", "read")]), "a"));
        let team = Tenancy { namespace: "team".into(), ..Tenancy::default() };
        assert!(!can_write(&resolve(&cache, &[&policy("a", "write").with_tenancy(&team)]), "a"));
        assert!(can_write(&before, "a"));
    }

    #[test]
    fn prunes_unused_entries() {
        let cache = RuleCache::new("dc1".into(), DefaultPolicy::Deny);
        for n in 0..200 {
            resolve(&cache, &[&policy(&n.to_string(), "read")]);
        }
        let entries = cache.entries();
        assert!(
            entries.merged.len() <= MIN_PRUNE_THRESHOLD
                && entries.parsed.len() <= MIN_PRUNE_THRESHOLD
        );
    }

    #[test]
    fn a_sweep_frees_the_rules_of_dropped_tokens() {
        let cache = RuleCache::new("dc1".into(), DefaultPolicy::Deny);
        let resolve_own = |number: u32| resolve(&cache, &[&policy(&number.to_string(), "read")]);
        let mut authorizers: Vec<_> = (0..200).map(resolve_own).collect();
        authorizers.truncate(1);
        cache.sweep();
        assert_eq!(cache.size().entries, 1);
        let entries = cache.entries();
        assert_eq!(entries.parsed.len(), 1);
        assert!(entries.merged.capacity().max(entries.parsed.capacity()) < 50);
    }

    #[test]
    fn policy_with_uppercase_datacenter_only_denies() {
        let cache = RuleCache::new("dc1".into(), DefaultPolicy::Deny);
        let scoped = |policy| Policy { datacenters: vec!["DC1".into()], ..policy }.with_hash();
        let (grant, denial) = (scoped(policy("a", "write")), scoped(policy("bb", "deny")));
        let authorizer = resolve(&cache, &[&grant, &denial, &policy("b", "write")]);
        assert_eq!(["a", "b", "bb"].map(|key| can_write(&authorizer, key)), [false, true, false]);
    }
}
