//! Cache of resolved tokens. An entry is valid until its token, roles or policies change, so a
//! change applies to the next request and a cache hit costs one lookup.

use std::{collections::HashMap, sync::Arc};

use model::Str;
use parking_lot::{Mutex, MutexGuard};

use super::{identity::Identity, rule_cache::RuleCache};
use crate::ServerOptions;

/// Maximum number of cached tokens, at about 1 KB each plus shared rules. The cache is cleared if
/// it is full of valid entries.
const MAX_IDENTITIES: usize = 16_384;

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
    cache: Mutex<HashMap<Str, Arc<Identity>>>,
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
        self.cache().get(key).filter(|identity| identity.is_current()).cloned()
    }

    pub(crate) fn insert(&self, key: Str, identity: Arc<Identity>) {
        let mut cache = self.cache();
        if cache.len() >= MAX_IDENTITIES {
            cache.retain(|_, identity| identity.is_current());
            if cache.len() >= MAX_IDENTITIES {
                cache.clear();
            }
        }
        cache.insert(key, identity);
    }

    fn cache(&self) -> MutexGuard<'_, HashMap<Str, Arc<Identity>>> {
        self.cache.lock()
    }
}
