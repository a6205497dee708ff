//! Resolves a token's secret to its permissions.
//!
//! A secret is hashed and looked up in [`IdentityCache`]. On a miss the token, its roles and their
//! policies are read from one version of the store, and a watch is registered on exactly those
//! rows. The resulting [`Identity`] is valid until that watch fires or the token expires. There is
//! no TTL: a revocation applies to the next request, and wakes the token's blocking queries through
//! [`Identity::changed`]. Compiled rules are cached separately, by content, so tokens with the same
//! policies share one authorizer.
//!
//! The exports of other partitions are read and watched with the token, for its [`ImpliedAccess`].
//!
//! Unknown secrets are not cached. With ACLs disabled, every caller gets one unrestricted identity.

mod partition_reader;
mod spelling;

use std::sync::Arc;

use model::{
    Caller, Str,
    acl::{ANONYMOUS_SECRET, ImpliedAccess, Policy, TenancyInference, Token, fingerprint},
    tenancy::DEFAULT,
};
use raft::{rt, watch::Registration};
use serde::{Deserialize, Serialize};
use state::{Reader, query};

use super::{
    identities::IdentityCache,
    identity::{HostNode, Identity, token_deadline},
    rule_cache::RuleCache,
};
use crate::{RpcError, replica::Replica};

/// Names of the legacy root ACLs, which are never valid secrets.
const LEGACY_ROOT_ACLS: [&str; 3] = ["allow", "deny", "manage"];

/// The stored objects that determine a token's permissions.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct TokenRules {
    /// `None` for the anonymous token.
    pub(crate) token: Option<Arc<Token>>,
    /// The effective policies, including those of roles and of service and node identities.
    pub(crate) policies: Vec<Arc<Policy>>,
    /// Index of the last change to any of them.
    pub(crate) index: u64,
    /// Set for a joined host's token, unless `acl.enforce_host_node` is off. 0.4.0 never sends it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) host_node: Option<HostNode>,
    /// The servers' choice, because their default policy may differ from a client agent's. It is
    /// off for a token of `default/default`, and 0.5.0 never sends it.
    #[serde(default, skip_serializing_if = "TenancyInference::is_off")]
    pub(crate) inference: TenancyInference,
    /// 0.5.0 neither sends nor reads it.
    #[serde(default, skip_serializing_if = "ImpliedAccess::is_empty")]
    pub(crate) implied: ImpliedAccess,
}

/// Resolves callers to their permissions, through a cache.
#[derive(Debug)]
pub(crate) struct AclResolver {
    replica: Replica,
    pub(crate) identities: IdentityCache,
}

impl AclResolver {
    pub(crate) fn new(replica: Replica) -> Self {
        Self { identities: IdentityCache::new(replica.options()), replica }
    }

    /// Returns the accessor ID that the record of changes gives for `caller`, if it has a token.
    pub(crate) fn accessor(&self, caller: &Caller) -> Option<Str> {
        let identity = self.resolve(caller).ok()?;
        (!identity.accessor().is_empty()).then(|| identity.accessor().clone())
    }

    /// Like [`Self::accessor`], but `None` for a command that records no change.
    pub(crate) fn accessor_for(&self, caller: &Caller, command: &state::Command) -> Option<Str> {
        let is_needed = self.replica.options().acl.enabled
            && state::changes::needs_accessor(&self.replica.store(), command);
        if is_needed { self.accessor(caller) } else { None }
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
            Caller::PartitionReader(name) => return partition_reader::identity(name),
            Caller::Recovery => return Ok(identities.recovery.clone()),
            Caller::Client(secret) => secret.as_ref().map(|secret| secret.expose().as_str()),
        };
        if secret.is_some_and(|secret| LEGACY_ROOT_ACLS.contains(&secret)) {
            return Err(RpcError::InvalidRequest("Cannot resolve root ACL".into()));
        }
        // The difference could be a token or a policy.
        self.replica.check_not_quarantined()?;
        let key = fingerprint(secret.unwrap_or(ANONYMOUS_SECRET));
        if !self.replica.gate().is_readable() {
            // A standby has no ACL data, not even the anonymous token's rules, so it accepts only
            // the configured management token.
            let management = self.replica.options().acl.initial_management.as_ref();
            let is_known =
                secret.is_some() && management.is_some_and(|it| fingerprint(it.expose()) == key);
            return is_known.then(|| identities.unrestricted.clone()).ok_or(RpcError::NoLeader);
        }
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

    /// Returns the rules of the caller's own token, for a client agent to compile; `None` if ACLs
    /// are disabled.
    ///
    /// # Errors
    /// See [`Self::resolve`].
    pub(crate) fn token_rules(&self, caller: &Caller) -> Result<Option<TokenRules>, RpcError> {
        let identity = self.resolve(caller)?;
        if !self.replica.gate().is_open() {
            return Err(RpcError::NoLeader);
        }
        let (Caller::Client(secret), true) = (caller, self.replica.options().acl.enabled) else {
            return Ok(None);
        };
        let key = fingerprint(secret.as_ref().map_or(ANONYMOUS_SECRET, |secret| secret.expose()));
        let (mut rules, _) = self.read_rules(&key)?;
        // A token that may not read the exports must not learn their names.
        if identity.authorizer().is_none_or(|it| it.implied().exports.is_empty()) {
            rules.implied.exports.clear();
        }
        Ok(Some(rules))
    }

    fn load_identity(&self, secret_fingerprint: &Str) -> Result<Identity, RpcError> {
        let (TokenRules { token, policies, implied, index, host_node, inference }, registration) =
            self.read_rules(secret_fingerprint)?;
        let authorizer = self.identities.rules.authorizer(&policies, implied)?;
        let expires_at = token
            .as_ref()
            .and_then(|token| token_deadline(token, self.replica.cluster_time().latest));
        Ok(Identity::from_token(token, authorizer, index, expires_at, registration)
            .confined_to(host_node)
            .with_inference(inference)
            .with_rule_bytes(RuleCache::estimate_bytes(&policies)))
    }

    /// Reads the token whose secret has the given fingerprint, along with its roles and policies,
    /// and registers a watch on those rows.
    fn read_rules(&self, secret_fingerprint: &Str) -> Result<(TokenRules, Registration), RpcError> {
        // The anonymous secret is equivalent to no token.
        let is_anonymous = *secret_fingerprint == fingerprint(ANONYMOUS_SECRET);
        let now = self.replica.cluster_time().latest;
        let (found, index, registration) = self.replica.read_and_watch(|reader| {
            let token =
                read_token(reader, secret_fingerprint).filter(|token| !token.is_expired(now))?;
            let accessor = token.accessor_id.clone();
            let expanded =
                reader.query(&query::TokenGetExpanded { tenancy: token.tenancy(), accessor })?;
            let datacenter = &self.replica.options().datacenter;
            let mut implied = query::implied_access(reader, &expanded, datacenter);
            // The creator of a token without a host may be confined to one namespace.
            implied.dials_services &= token.host.is_some();
            Some((Some(token), expanded.policies, implied))
        });
        if found.is_none() && !is_anonymous {
            let is_bootstrapped = self.replica.store().acl_is_bootstrapped();
            return Err(RpcError::TokenNotFound { is_bootstrapped });
        }
        let (token, policies, implied) = found.unwrap_or_default();
        let token = token.filter(|_| !is_anonymous);
        let host_node = token.as_deref().and_then(|token| self.host_node(token));
        let inference = match &token {
            Some(token) if &*token.partition != DEFAULT || &*token.namespace != DEFAULT => {
                self.replica.options().acl.tenancy_inference()
            }
            _ => TenancyInference::Off,
        };
        Ok((TokenRules { token, policies, implied, index, host_node, inference }, registration))
    }

    /// Finds the node to which a token is confined. It needs no watch, because a host keeps its
    /// name for as long as its tokens exist.
    fn host_node(&self, token: &Token) -> Option<HostNode> {
        let id = token.host.filter(|_| self.replica.options().acl.enforces_host_node)?;
        let store = self.replica.store();
        let host = state::hosts::by_id(&store, id);
        Some(host.map_or_else(HostNode::default, |host| HostNode {
            partition: host.partition.clone(),
            node: host.node.clone(),
        }))
    }
}

fn read_token(reader: &Reader<'_>, secret: &Str) -> Option<Arc<Token>> {
    reader.query(&query::TokenGetSelf { fingerprint: secret.clone() })
}
