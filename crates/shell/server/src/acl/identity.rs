//! A caller's resolved token and permissions.

use std::sync::{Arc, Weak};

use model::{
    Caller, Scope, Str, Timestamp,
    acl::{ANONYMOUS, Authorizer, Lack, Required, Right, Token},
};
use parking_lot::Mutex;
use raft::{
    rt::{self, Instant},
    watch::Registration,
};

use crate::{RpcError, result_cache::ResultWatch};

/// Maximum number of results that an identity records as needing no ACL filtering.
const MAX_SEEN: usize = 8;

/// A caller's permissions, valid until its token changes or expires.
#[derive(Debug)]
pub struct Identity {
    /// Accessor ID of the token, for errors and logs.
    accessor: Str,
    /// `None` grants all permissions.
    rights: Option<Arc<Authorizer>>,
    /// The token, if one was sent and is stored.
    token: Option<Arc<Token>>,
    /// Index of the last change to these permissions.
    index: u64,
    /// Expiry of the token on the monotonic clock.
    end: Option<Instant>,
    /// Watch on the token and its roles and policies.
    registration: Option<Registration>,
    /// Recent cached results that are fully visible to this identity, so that their rows are not
    /// filtered again.
    seen: Mutex<Vec<Weak<ResultWatch>>>,
}

impl Identity {
    /// Returns the unrestricted identity, used for servers, agents, and all callers when ACLs are
    /// disabled.
    pub(crate) fn unlimited() -> Self {
        Self {
            accessor: "".into(),
            rights: None,
            token: None,
            index: 0,
            end: None,
            registration: None,
            seen: Mutex::default(),
        }
    }

    /// Creates an identity whose permissions never change.
    pub(crate) fn fixed(accessor: Str, rights: Authorizer) -> Self {
        Self { accessor, rights: Some(Arc::new(rights)), ..Self::unlimited() }
    }

    /// Creates the identity of a stored token, or the anonymous identity for `None`. `index` is the
    /// last change to its permissions, and `registration` fires on the next.
    pub(crate) fn stored(
        token: Option<Arc<Token>>,
        rights: Arc<Authorizer>,
        index: u64,
        end: Option<Instant>,
        registration: Registration,
    ) -> Self {
        Self {
            accessor: token
                .as_ref()
                .map_or_else(|| ANONYMOUS.into(), |one| one.accessor_id.clone()),
            rights: Some(rights),
            token,
            index,
            end,
            registration: Some(registration),
            seen: Mutex::default(),
        }
    }

    /// Returns the token's accessor ID; empty for the unrestricted identity.
    pub fn accessor(&self) -> &Str {
        &self.accessor
    }

    /// Returns the caller's token; `None` for anonymous callers or if ACLs are disabled.
    pub fn token(&self) -> Option<&Arc<Token>> {
        self.token.as_ref()
    }

    pub fn allows(&self, right: &Right) -> bool {
        self.rights.as_ref().is_none_or(|rights| rights.allows(right))
    }

    pub fn sees_node(&self, scope: &Scope, name: &Str) -> bool {
        self.rights.as_ref().is_none_or(|rights| rights.sees_node(scope, name))
    }

    pub fn sees_service(&self, scope: &Scope, namespace: &Str, name: &Str) -> bool {
        self.rights.as_ref().is_none_or(|rights| rights.sees_service(scope, namespace, name))
    }

    /// Returns the authorizer to filter results with; `None` if the caller is unrestricted.
    pub(crate) const fn rights(&self) -> Option<&Arc<Authorizer>> {
        self.rights.as_ref()
    }

    /// Returns `true` if the result is known to be fully visible to this identity.
    pub(crate) fn sees_whole(&self, answer: &Arc<ResultWatch>) -> bool {
        let seen = self.seen.lock();
        seen.iter().any(|one| std::ptr::eq(one.as_ptr(), Arc::as_ptr(answer)))
    }

    /// Records that the result is fully visible to this identity.
    pub(crate) fn saw_whole(&self, answer: &Arc<ResultWatch>) {
        let mut seen = self.seen.lock();
        seen.retain(|one| one.strong_count() > 0);
        if seen.len() == MAX_SEEN {
            seen.remove(0);
        }
        seen.push(Arc::downgrade(answer));
    }

    pub(crate) const fn index(&self) -> u64 {
        self.index
    }

    /// Checks that the caller has the required permissions.
    ///
    /// # Errors
    /// [`RpcError::PermissionDenied`] with Consul's message, which names the missing permission.
    pub(crate) fn permit(&self, caller: &Caller, required: &Required) -> Result<(), RpcError> {
        let checked = required.check(caller, &|right| self.allows(right));
        checked.map_err(|lack: Lack| RpcError::PermissionDenied(lack.refusal(&self.accessor)))
    }

    /// Returns `true` if the token has neither changed nor expired since it was resolved.
    pub(crate) fn is_current(&self) -> bool {
        let has_changed = self.registration.as_ref().is_some_and(Registration::has_changed);
        // The wall clock may have been stepped past the expiry since the deadline was calculated.
        let is_expired = || {
            let now = Timestamp::from_millis(rt::unix_millis());
            self.token.as_ref().is_some_and(|token| token.is_expired(now))
        };
        !has_changed && self.end.is_none_or(|end| rt::now() < end && !is_expired())
    }

    /// Waits until the caller's permissions may have changed.
    pub async fn changed(&self) {
        let changed = async {
            match &self.registration {
                Some(registration) => registration.changed().await,
                None => std::future::pending().await,
            }
        };
        match self.end {
            // A timeout means that the token has expired.
            Some(end) => drop(rt::timeout_at(end, changed).await),
            None => changed.await,
        }
    }
}

/// Converts a token's expiration time to a monotonic deadline.
pub(crate) fn end_of(token: &Token, now: Timestamp) -> Option<Instant> {
    let left = token.expiration_time?.0.saturating_sub(now.0);
    let left = std::time::Duration::from_nanos(u64::try_from(left).unwrap_or(0));
    // An expiry centuries ahead overflows `Instant` and is treated as none.
    rt::now().checked_add(left)
}
