//! Finding out who asks: from a secret to the rights of its token.

use std::sync::Arc;

use model::{
    Caller, Str,
    acl::{ANONYMOUS_SECRET, Policy, Token, fingerprint},
};
use state::{AclQuery, Answer, Query, Reader};

use crate::{
    RpcError, Server,
    identity::{Identity, end_of},
    rt,
};

/// Secrets that were words of the old access control. No token has one of them.
const WORDS: [&str; 3] = ["allow", "deny", "manage"];

impl Server {
    /// Finds out who a caller is.
    ///
    /// # Errors
    /// [`RpcError::TokenNotFound`] when there is no such token, or its time is over.
    pub(crate) fn who_is(&self, caller: &Caller) -> Result<Arc<Identity>, RpcError> {
        let identities = self.identities();
        if !self.options().acl.enabled {
            return Ok(identities.unlimited.clone());
        }
        let secret = match caller {
            Caller::Agent | Caller::Server => return Ok(identities.unlimited.clone()),
            Caller::Recovery => return Ok(identities.recovery.clone()),
            Caller::Client(secret) => secret.as_ref().map(|secret| secret.expose().as_str()),
        };
        if secret.is_some_and(|secret| WORDS.contains(&secret)) {
            return Err(RpcError::InvalidRequest("Cannot resolve root ACL".into()));
        }
        let key = fingerprint(secret.unwrap_or(ANONYMOUS_SECRET));
        if let Some(known) = identities.find(&key) {
            self.metrics().count("acl.token.cache_hit");
            return Ok(known);
        }
        self.metrics().count("acl.token.cache_miss");
        let began = rt::now();
        let found = self.look_up(&key);
        let took = rt::now().saturating_duration_since(began);
        self.metrics().measure("acl.ResolveToken", took);
        let found = Arc::new(found?);
        identities.remember(key, found.clone());
        Ok(found)
    }

    /// Reads a token and all that it links to, and watches them.
    fn look_up(&self, secret: &Str) -> Result<Identity, RpcError> {
        // Whoever sends its secret is nobody else than who sends none.
        let is_anonymous = *secret == fingerprint(ANONYMOUS_SECRET);
        let now = self.now();
        let (found, index, registration) = self.watched(|reader| {
            let token = token_of(reader, secret).filter(|token| !token.is_expired(now))?;
            Some((policies_of(reader, &token), token))
        });
        if found.is_none() && !is_anonymous {
            let is_bootstrapped = self.store().acl_is_bootstrapped();
            return Err(RpcError::TokenNotFound { is_bootstrapped });
        }
        let (policies, found) = found.unzip();
        let rights = self.identities().rules.authorizer(&policies.unwrap_or_default())?;
        let end = found.as_ref().and_then(|token| end_of(token, self.now()));
        let token = found.filter(|_| !is_anonymous);
        Ok(Identity::stored(token, rights, index, end, registration))
    }
}

fn token_of(reader: &Reader<'_>, secret: &Str) -> Option<Arc<Token>> {
    match reader.answer(&Query::Acl(AclQuery::OwnToken(secret.clone()))) {
        Answer::AclTokens(mut tokens) => tokens.pop(),
        _ => None,
    }
}

fn policies_of(reader: &Reader<'_>, token: &Token) -> Vec<Arc<Policy>> {
    let expanded = AclQuery::ExpandedToken(token.tenancy(), token.accessor_id.clone());
    match reader.answer(&Query::Acl(expanded)) {
        Answer::AclExpandedToken(Some(expanded)) => expanded.policies,
        _ => Vec::new(),
    }
}
