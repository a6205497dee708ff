//! A caller's resolved token and permissions.

use std::sync::{Arc, Weak};

use model::{
    Caller, NodeName, Scope, ServiceName, Str, Tenancy, Timestamp,
    acl::{
        ANONYMOUS, Access, Authorizer, MissingPermission, Permission, RequestTenancy, Required,
        Resource, TenancyInference, Token,
    },
    join::HostId,
    tenancy::DEFAULT,
};
use parking_lot::Mutex;
use raft::{
    rt::{self, Instant},
    watch::{Registration, WATCH_BYTES},
};
use serde::{Deserialize, Serialize};

use crate::RpcError;

/// Maximum number of results that an identity records as needing no ACL filtering.
const MAX_UNFILTERED_RESULTS: usize = 8;

/// Approximate memory of an identity with its token and its cache entry, in bytes.
const IDENTITY_BYTES: usize = 1_024;

/// The accessor ID that Consul reports for a token that it could not resolve.
const UNRESOLVED_ACCESSOR: &str = "primary-dc-down";

/// The node to which a joined host's ACL token is confined. The default matches no node.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct HostNode {
    pub(crate) partition: Str,
    pub(crate) node: NodeName,
}

/// A caller's permissions, valid until its token changes or expires.
#[derive(Debug)]
pub struct Identity {
    /// Accessor ID of the token, for errors and logs.
    accessor: Str,
    /// Authorizer compiled from the caller's policies. `None` grants all permissions.
    authorizer: Option<Arc<Authorizer>>,
    /// Estimated memory of `authorizer`, in bytes.
    rule_bytes: usize,
    /// The caller's stored token; `None` if the caller is anonymous or is not identified by a
    /// stored token.
    token: Option<Arc<Token>>,
    host_node: Option<HostNode>,
    inference: TenancyInference,
    /// The identity that `acl.down_policy` has replaced. It grants nothing.
    replaced: Option<Arc<Self>>,
    /// Index of the last change to these permissions.
    index: u64,
    /// Expiry of the token on the monotonic clock.
    expires_at: Option<Instant>,
    /// Watch on the token, its roles and policies, and the exports of other partitions.
    registration: Option<Registration>,
    /// Recent cached results that are known to be fully visible to this identity, so that filtering
    /// can be skipped for them. Only their addresses are compared.
    unfiltered_results: Mutex<Vec<Weak<dyn Send + Sync>>>,
}

impl Identity {
    /// Returns the unrestricted identity, used for servers, agents, and all callers when ACLs are
    /// disabled.
    pub(crate) fn unrestricted() -> Self {
        Self {
            accessor: "".into(),
            authorizer: None,
            rule_bytes: 0,
            token: None,
            host_node: None,
            inference: TenancyInference::Off,
            replaced: None,
            index: 0,
            expires_at: None,
            registration: None,
            unfiltered_results: Mutex::default(),
        }
    }

    /// Creates the identity of the recovery token of the agent on `node`.
    pub(crate) fn recovery(node: &Str) -> Self {
        let authorizer = Some(Arc::new(Authorizer::recovery(node)));
        Self {
            accessor: format!("agent-recovery:{node}").into(),
            authorizer,
            ..Self::unrestricted()
        }
    }

    /// Creates an identity without a token, whose permissions never change.
    pub(crate) fn with_authorizer(authorizer: &Arc<Authorizer>) -> Self {
        Self { authorizer: Some(Arc::clone(authorizer)), ..Self::unrestricted() }
    }

    pub(crate) fn confined_to(self, host_node: Option<HostNode>) -> Self {
        Self { host_node, ..self }
    }

    pub(crate) fn with_inference(self, inference: TenancyInference) -> Self {
        Self { inference, ..self }
    }

    /// Returns `false` if [`Self::tenancy_of`] always returns the request's fallback.
    pub const fn supplies_tenancy(&self) -> bool {
        !self.inference.is_off()
    }

    /// Returns the partition and namespace of a request from this caller.
    pub fn tenancy_of(&self, request: &RequestTenancy<'_>) -> Tenancy {
        match (&self.token, &self.authorizer) {
            (Some(token), Some(authorizer)) => {
                request.resolve(&token.tenancy(), authorizer, self.inference)
            }
            _ => request.fallback(),
        }
    }

    pub(crate) fn with_rule_bytes(self, rule_bytes: usize) -> Self {
        let implied_bytes = self.authorizer.as_ref().map_or(0, |it| it.implied().size());
        Self { rule_bytes: rule_bytes + implied_bytes, ..self }
    }

    /// Estimates the identity's memory in bytes. Identities with equal policies split the cost of
    /// their rules.
    pub(crate) fn size(&self) -> usize {
        let watches = self.registration.as_ref().map_or(0, Registration::watch_count);
        let sharers = self.authorizer.as_ref().map_or(1, Arc::strong_count);
        let replaced = self.replaced.as_deref().map_or(0, Self::size);
        IDENTITY_BYTES + replaced + watches * WATCH_BYTES + self.rule_bytes / sharers
    }

    pub(crate) fn into_unresolved(self, replaced: Option<Arc<Self>>) -> Self {
        Self { accessor: UNRESOLVED_ACCESSOR.into(), replaced, ..self }
    }

    /// Returns the identity that supplies an omitted tenancy, so that `acl.down_policy` moves no
    /// request. Never authorize with it.
    pub fn last_resolved(self: &Arc<Self>) -> &Arc<Self> {
        self.replaced.as_ref().unwrap_or(self)
    }

    /// Returns `true` if the permissions come from `acl.down_policy` instead of from a server.
    pub fn is_unresolved(&self) -> bool {
        &*self.accessor == UNRESOLVED_ACCESSOR
    }

    /// Marks the permissions as outdated, where no store does so.
    pub(crate) fn invalidate(&self) {
        self.registration.iter().for_each(Registration::fire);
    }

    /// Creates the identity of a stored token, or the anonymous identity if `token` is `None`.
    /// `index` is the Raft index at which the permissions last changed. `registration` fires when
    /// they change again.
    pub(crate) fn from_token(
        token: Option<Arc<Token>>,
        authorizer: Arc<Authorizer>,
        index: u64,
        expires_at: Option<Instant>,
        registration: Registration,
    ) -> Self {
        Self {
            accessor: token
                .as_ref()
                .map_or_else(|| ANONYMOUS.into(), |one| one.accessor_id.clone()),
            authorizer: Some(authorizer),
            rule_bytes: 0,
            token,
            host_node: None,
            inference: TenancyInference::Off,
            replaced: None,
            index,
            expires_at,
            registration: Some(registration),
            unfiltered_results: Mutex::default(),
        }
    }

    /// Returns the token's accessor ID; empty for the unrestricted identity.
    pub fn accessor(&self) -> &Str {
        &self.accessor
    }

    /// Returns the caller's token; `None` for anonymous, agent, server and recovery callers, or if
    /// ACLs are disabled.
    pub fn token(&self) -> Option<&Arc<Token>> {
        self.token.as_ref()
    }

    /// Returns the joined host for which the caller's token was issued.
    pub fn host(&self) -> Option<HostId> {
        self.token.as_ref()?.host
    }

    /// Rejects a host's token on another node, unless an operator has given it `node:write` there.
    ///
    /// # Errors
    /// [`RpcError::PermissionDenied`] if the token belongs to another host.
    pub fn confine(&self, partition: &str, node: &NodeName) -> Result<(), RpcError> {
        let Some(own) = &self.host_node else { return Ok(()) };
        let partition = if partition.is_empty() { DEFAULT } else { partition };
        let is_own = &*own.partition == partition && own.node.matches(node);
        let tenancy = Tenancy::of_partition(partition);
        let write = Permission::named(Resource::Node, Access::Write, &tenancy, node.as_shared());
        if is_own || write.check(&Caller::ANONYMOUS, &|it| self.allows(it)).is_ok() {
            return Ok(());
        }
        Err(RpcError::PermissionDenied(format!(
            "Permission denied: token with AccessorID '{}' belongs to another host than {:?}; \
             use a token of that host, or one from `consul acl token create`",
            self.accessor,
            node.as_str()
        )))
    }

    pub fn allows(&self, permission: &Permission) -> bool {
        self.authorizer.as_ref().is_none_or(|authorizer| authorizer.allows(permission))
    }

    pub fn can_read_node(&self, scope: &Scope, name: &NodeName) -> bool {
        self.authorizer.as_ref().is_none_or(|authorizer| authorizer.can_read_node(scope, name))
    }

    pub fn can_read_service(&self, scope: &Scope, namespace: &Str, name: &ServiceName) -> bool {
        self.authorizer
            .as_ref()
            .is_none_or(|authorizer| authorizer.can_read_service(scope, namespace, name))
    }

    /// Returns the authorizer to filter results with; `None` if the caller is unrestricted.
    /// Tokens with the same policies share one.
    pub const fn authorizer(&self) -> Option<&Arc<Authorizer>> {
        self.authorizer.as_ref()
    }

    /// Returns `true` if the result is known to be fully visible to this identity.
    pub(crate) fn is_known_unfiltered(&self, result: &Arc<impl Sized>) -> bool {
        let unfiltered_results = self.unfiltered_results.lock();
        unfiltered_results
            .iter()
            .any(|entry| std::ptr::addr_eq(entry.as_ptr(), Arc::as_ptr(result)))
    }

    /// Records that the result is fully visible to this identity.
    pub(crate) fn mark_unfiltered(&self, result: &Arc<impl Send + Sync + 'static>) {
        let mut unfiltered_results = self.unfiltered_results.lock();
        unfiltered_results.retain(|entry| entry.strong_count() > 0);
        if unfiltered_results.len() == MAX_UNFILTERED_RESULTS {
            unfiltered_results.remove(0);
        }
        let result = Arc::downgrade(result);
        unfiltered_results.push(result);
    }

    pub(crate) const fn index(&self) -> u64 {
        self.index
    }

    /// Checks that the caller has the required permissions.
    ///
    /// # Errors
    /// [`RpcError::PermissionDenied`] with Consul's message, which names the missing permission.
    pub(crate) fn authorize(&self, caller: &Caller, required: &Required) -> Result<(), RpcError> {
        let checked = required.check(caller, &|permission| self.allows(permission));
        checked.map_err(|missing: MissingPermission| {
            RpcError::PermissionDenied(missing.message(&self.accessor))
        })
    }

    /// Returns `true` if the token has neither changed nor expired since it was resolved.
    pub fn is_current(&self) -> bool {
        let has_changed = self.registration.as_ref().is_some_and(Registration::has_changed);
        // The wall clock may have been stepped past the expiry since the deadline was calculated.
        let is_expired = || {
            let now = Timestamp::from_millis(rt::unix_millis());
            self.token.as_ref().is_some_and(|token| token.is_expired(now))
        };
        !has_changed
            && self.expires_at.is_none_or(|expires_at| rt::now() < expires_at && !is_expired())
    }

    /// Waits until the caller's permissions may have changed.
    pub async fn changed(&self) {
        let changed = async {
            match &self.registration {
                Some(registration) => registration.changed().await,
                None => std::future::pending().await,
            }
        };
        match self.expires_at {
            // The deadline is the token's expiry, so a timeout also counts as a change of
            // permissions. The timer is boxed to keep the blocked queries of other tokens small.
            Some(expires_at) => drop(Box::pin(rt::timeout_at(expires_at, changed)).await),
            None => changed.await,
        }
    }
}

/// Converts a token's expiration time to a monotonic deadline.
pub(crate) fn token_deadline(token: &Token, now: Timestamp) -> Option<Instant> {
    let remaining = token.expiration_time?.0.saturating_sub(now.0);
    let remaining = std::time::Duration::from_nanos(u64::try_from(remaining).unwrap_or(0));
    // An expiry centuries ahead overflows `Instant`; such a token gets no deadline.
    rt::now().checked_add(remaining)
}

/// Enforces only the agent-only and server-only restrictions, for use when ACLs are disabled.
pub(crate) fn check_caller_kind(caller: &Caller, required: &Required) -> Result<(), RpcError> {
    let checked = required.check(caller, &|_| true);
    checked.map_err(|missing| RpcError::PermissionDenied(missing.message("")))
}
