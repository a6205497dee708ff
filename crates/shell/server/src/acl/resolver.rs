//! Resolves a token's secret to its permissions.
//!
//! A secret is hashed and looked up in [`IdentityCache`]. On a miss the token, its roles and their
//! policies are read from one version of the store, and a watch is registered on exactly those
//! rows. The resulting [`Identity`] is valid until that watch fires or the token expires. There is
//! no TTL: a revocation applies to the next request, and wakes the token's blocking queries through
//! [`Identity::changed`]. Compiled rules are cached separately, by content, so tokens with the same
//! policies share one authorizer.
//!
//! Unknown secrets are not cached. With ACLs disabled, every caller gets one unrestricted identity.

use std::sync::Arc;

use model::{
    Caller, Str,
    acl::{ANONYMOUS_SECRET, Policy, Token, fingerprint},
};
use raft::rt;
use state::{Reader, query};

use super::{
    identities::IdentityCache,
    identity::{Identity, token_deadline},
};
use crate::{RpcError, replica::Replica};

/// Names of the legacy root ACLs, which are never valid secrets.
const LEGACY_ROOT_ACLS: [&str; 3] = ["allow", "deny", "manage"];

/// Resolves callers to their permissions, through a cache.
#[derive(Debug)]
pub(crate) struct AclResolver {
    replica: Replica,
    identities: IdentityCache,
}

impl AclResolver {
    pub(crate) fn new(replica: Replica) -> Self {
        Self { identities: IdentityCache::new(replica.options()), replica }
    }

    /// Resolves a caller to its identity.
    ///
    /// # Errors
    /// [`RpcError::TokenNotFound`] if the token is unknown or has expired.
    pub(crate) fn resolve(&self, caller: &Caller) -> Result<Arc<Identity>, RpcError> {
        let identities = &self.identities;
        if !self.replica.options().acl.enabled {
            return Ok(identities.unrestricted.clone());
        }
        let secret = match caller {
            Caller::Agent | Caller::Server => return Ok(identities.unrestricted.clone()),
            Caller::Recovery => return Ok(identities.recovery.clone()),
            Caller::Client(secret) => secret.as_ref().map(|secret| secret.expose().as_str()),
        };
        if secret.is_some_and(|secret| LEGACY_ROOT_ACLS.contains(&secret)) {
            return Err(RpcError::InvalidRequest("Cannot resolve root ACL".into()));
        }
        let key = fingerprint(secret.unwrap_or(ANONYMOUS_SECRET));
        if let Some(cached) = identities.find(&key) {
            self.replica.metrics().count("acl.token.cache_hit");
            return Ok(cached);
        }
        self.replica.metrics().count("acl.token.cache_miss");
        let start = rt::now();
        let found = self.load_identity(&key);
        let elapsed = rt::now().saturating_duration_since(start);
        self.replica.metrics().measure("acl.ResolveToken", elapsed);
        let found = Arc::new(found?);
        identities.insert(key, found.clone());
        Ok(found)
    }

    /// Reads the token whose secret has the given fingerprint, along with its roles and policies,
    /// and registers a watch on those rows.
    fn load_identity(&self, secret_fingerprint: &Str) -> Result<Identity, RpcError> {
        // The anonymous secret is equivalent to no token.
        let is_anonymous = *secret_fingerprint == fingerprint(ANONYMOUS_SECRET);
        let now = self.replica.now();
        let (found, index, registration) = self.replica.read_and_watch(|reader| {
            let token =
                read_token(reader, secret_fingerprint).filter(|token| !token.is_expired(now))?;
            Some((read_policies(reader, &token), token))
        });
        if found.is_none() && !is_anonymous {
            let is_bootstrapped = self.replica.store().acl_is_bootstrapped();
            return Err(RpcError::TokenNotFound { is_bootstrapped });
        }
        let (policies, found) = found.unzip();
        let authorizer = self.identities.rules.authorizer(&policies.unwrap_or_default())?;
        let expires_at = found.as_ref().and_then(|token| token_deadline(token, self.replica.now()));
        let token = found.filter(|_| !is_anonymous);
        Ok(Identity::from_token(token, authorizer, index, expires_at, registration))
    }
}

fn read_token(reader: &Reader<'_>, secret: &Str) -> Option<Arc<Token>> {
    reader.query(&query::TokenGetSelf { fingerprint: secret.clone() })
}

fn read_policies(reader: &Reader<'_>, token: &Token) -> Vec<Arc<Policy>> {
    let expanded =
        query::TokenGetExpanded { tenancy: token.tenancy(), accessor: token.accessor_id.clone() };
    match reader.query(&expanded) {
        Some(expanded) => expanded.policies,
        None => Vec::new(),
    }
}
