//! Cache of resolved tokens. An entry is valid until its token, roles or policies change, so a
//! change applies to the next request and a cache hit costs one lookup. Dropping an entry grants
//! and denies nothing: the next request reads the token from the store.

use std::sync::Arc;

use metrics::CacheSize;
use model::Str;
use parking_lot::Mutex;

use super::{identity::Identity, rule_cache::RuleCache};
use crate::{
    ServerOptions,
    bounded_cache::{BoundedCache, Cached, Charge, Usage},
};

#[derive(Debug)]
pub(crate) struct IdentityCache {
    /// Identity with all permissions, used for servers, agents, and all callers when ACLs are
    /// disabled.
    pub(crate) unrestricted: Arc<Identity>,
    /// Identity of this agent's recovery token.
    pub(crate) recovery: Arc<Identity>,
    /// Compiled rules, shared by the cached tokens.
    pub(crate) rules: RuleCache,
    /// Identities keyed by the fingerprint of the secret.
    cache: Mutex<BoundedCache<Str, Arc<Identity>>>,
}

impl IdentityCache {
    pub(crate) fn new(options: &ServerOptions) -> Self {
        Self {
            unrestricted: Arc::new(Identity::unrestricted()),
            recovery: Arc::new(Identity::recovery(&options.node_name)),
            rules: RuleCache::new(options.datacenter.clone(), options.acl.default_policy),
            cache: Mutex::default(),
        }
    }

    /// Returns the cached identity for a secret's fingerprint, if it is still valid.
    pub(crate) fn find(&self, key: &Str) -> Option<Arc<Identity>> {
        self.cache.lock().get(key).filter(|identity| identity.is_current()).cloned()
    }

    pub(crate) fn insert(&self, key: Str, identity: Arc<Identity>) {
        let _removed = self.cache.lock().insert(key, identity);
    }

    /// Drops the identities of changed, deleted and idle tokens, and then their rules.
    pub(crate) fn sweep(&self) {
        let removed = self.cache.lock().sweep();
        drop(removed);
        self.rules.sweep();
    }

    pub(crate) fn size(&self) -> CacheSize {
        self.cache.lock().size()
    }
}

impl Cached for Arc<Identity> {
    /// Enough for about 20,000 tokens that each have small rules of their own.
    const MAX_BYTES: usize = 128 << 20;
    /// Unknown secrets are not cached.
    const MAX_EMPTY_BYTES: usize = 0;

    fn charge(&self) -> Charge {
        Charge { bytes: self.size(), is_empty: false }
    }

    fn usage(&self) -> Usage {
        if !self.is_current() {
            Usage::Obsolete
        } else if Self::strong_count(self) > 1 {
            Usage::InUse
        } else {
            Usage::Idle
        }
    }
}
