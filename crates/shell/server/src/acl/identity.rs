//! Who asks, as far as the cluster knows: the token of a caller and what it gives rights to.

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

/// Number of answers of which somebody remembers to have seen all: those asked for again and again.
const MAX_SEEN: usize = 8;

/// Somebody with rights, until these change.
#[derive(Debug)]
pub struct Identity {
    /// The accessor of the token, for refusals and logs.
    accessor: Str,
    /// `None` for all rights.
    rights: Option<Arc<Authorizer>>,
    /// The token, if one was sent and is stored.
    token: Option<Arc<Token>>,
    /// The index of the last change of these rights.
    index: u64,
    /// When the token ends.
    end: Option<Instant>,
    /// Fires when the token changes, or something that it links to.
    registration: Option<Registration>,
    /// The last shared answers that these rights show as a whole, so that their rows are not looked
    /// at again.
    seen: Mutex<Vec<Weak<ResultWatch>>>,
}

impl Identity {
    /// Somebody who may do all: everybody while access control is off, and servers and agents.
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

    /// Somebody with rights that never change.
    pub(crate) fn fixed(accessor: Str, rights: Authorizer) -> Self {
        Self { accessor, rights: Some(Arc::new(rights)), ..Self::unlimited() }
    }

    /// The holder of a stored token, or with `None` those who sent none. `registration` fires when
    /// the rights change, which they last did at `index`.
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

    /// The accessor of the caller's token; empty for those who need none.
    pub fn accessor(&self) -> &Str {
        &self.accessor
    }

    /// The caller's token. `None` for those who sent none, and while access control is off.
    pub fn token(&self) -> Option<&Arc<Token>> {
        self.token.as_ref()
    }

    /// Whether the right is given.
    pub fn allows(&self, right: &Right) -> bool {
        self.rights.as_ref().is_none_or(|rights| rights.allows(right))
    }

    /// Whether a node may be seen.
    pub fn sees_node(&self, scope: &Scope, name: &Str) -> bool {
        self.rights.as_ref().is_none_or(|rights| rights.sees_node(scope, name))
    }

    /// Whether a service may be seen.
    pub fn sees_service(&self, scope: &Scope, namespace: &Str, name: &Str) -> bool {
        self.rights.as_ref().is_none_or(|rights| rights.sees_service(scope, namespace, name))
    }

    /// The rules that limit what is seen of answers; `None` for somebody who sees all.
    pub(crate) const fn rights(&self) -> Option<&Arc<Authorizer>> {
        self.rights.as_ref()
    }

    /// Whether it is known that all of an answer is shown.
    pub(crate) fn sees_whole(&self, answer: &Arc<ResultWatch>) -> bool {
        let seen = self.seen.lock();
        seen.iter().any(|one| std::ptr::eq(one.as_ptr(), Arc::as_ptr(answer)))
    }

    /// Remembers that all of an answer is shown.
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

    /// Refuses a caller that lacks a right, in the official words.
    ///
    /// # Errors
    /// [`RpcError::PermissionDenied`], which names the right.
    pub(crate) fn permit(&self, caller: &Caller, required: &Required) -> Result<(), RpcError> {
        let checked = required.check(caller, &|right| self.allows(right));
        checked.map_err(|lack: Lack| RpcError::PermissionDenied(lack.refusal(&self.accessor)))
    }

    /// Whether these are still the caller's rights.
    pub(crate) fn is_current(&self) -> bool {
        let has_changed = self.registration.as_ref().is_some_and(Registration::has_changed);
        // The wall clock may have been stepped past the expiration since `end` was calculated.
        let is_expired = || {
            let now = Timestamp::from_millis(rt::unix_millis());
            self.token.as_ref().is_some_and(|token| token.is_expired(now))
        };
        !has_changed && self.end.is_none_or(|end| rt::now() < end && !is_expired())
    }

    /// Returns when the caller may have other rights.
    pub async fn changed(&self) {
        let changed = async {
            match &self.registration {
                Some(registration) => registration.changed().await,
                None => std::future::pending().await,
            }
        };
        match self.end {
            // An error means that the token has ended.
            Some(end) => drop(rt::timeout_at(end, changed).await),
            None => changed.await,
        }
    }
}

/// How long a token is still good, at `now`.
pub(crate) fn end_of(token: &Token, now: Timestamp) -> Option<Instant> {
    let left = token.expiration_time?.0.saturating_sub(now.0);
    let left = std::time::Duration::from_nanos(u64::try_from(left).unwrap_or(0));
    // Centuries ahead there is no instant any more.
    rt::now().checked_add(left)
}
