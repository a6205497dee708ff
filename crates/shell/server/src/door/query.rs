//! The read methods of [`Door`]: they authorize a query and pass it to the query engine.

use std::sync::Arc;

use model::{Caller, rights::Required};
use state::{
    Executed, Execution,
    query::{KeyListPolicy, NoQuery, Query, StoreQuery},
};

use super::{Door, permit_all};
use crate::{Identity, QueryResult, ReadOptions, RpcError, RpcQuery, query_engine::Poll, rt};

/// The part of [`Query`] that authorization needs, so that it is compiled once for all queries.
trait AccessRules: Sync {
    fn permissions(&self, key_list: KeyListPolicy) -> Required;
    fn needs_filtering(&self) -> bool;
}

impl<Q: Query> AccessRules for Q {
    fn permissions(&self, key_list: KeyListPolicy) -> Required {
        self.required_permissions(key_list)
    }

    fn needs_filtering(&self) -> bool {
        self.is_filtered()
    }
}

impl Door {
    /// Runs a query, blocking if `options` ask for it. The result is filtered by the caller's
    /// permissions at the time of the response; a change of them also ends the wait.
    ///
    /// # Errors
    /// [`RpcError::TokenNotFound`] or [`RpcError::PermissionDenied`] if the caller is not
    /// authorized. [`RpcError::NoLeader`] after [`crate::ServerOptions::hold`], unless the read is
    /// [`crate::Consistency::Stale`].
    pub fn query<Q: RpcQuery>(
        &self,
        caller: &Caller,
        query: &Q,
        options: ReadOptions,
    ) -> impl Future<Output = Result<QueryResult<Q::Output>, RpcError>> + Send {
        self.query_local(caller, query, options)
    }

    /// Like [`Self::query`], for a query without a wire format, such as a UI page.
    ///
    /// # Errors
    /// See [`Self::query`].
    pub async fn query_local<Q: Query>(
        &self,
        caller: &Caller,
        query: &Q,
        options: ReadOptions,
    ) -> Result<QueryResult<Q::Output>, RpcError> {
        let engine = &self.local.queries;
        let stored_token = self.token_override(query);
        let caller = stored_token.as_ref().unwrap_or(caller);
        let mut polled = None;
        let mut poll = || polled.insert(engine.cached(query)).watch().cloned();
        let restricted = self.authorize_and_wait(caller, query, options, &mut poll).await?;
        let read = engine.read(query, polled);
        let Some(identity) = restricted else { return Ok(read) };
        // Checked after the read, so that data written after a revocation is never returned.
        let identity = self.reauthorize(caller, query, identity)?;
        Ok(engine.filter(query, read, &identity))
    }

    /// Reads the local store without waiting, for synchronous callers such as the DNS threads. The
    /// result may lag behind the leader.
    ///
    /// # Errors
    /// [`RpcError::TokenNotFound`] or [`RpcError::PermissionDenied`].
    pub fn query_stale<Q: StoreQuery>(
        &self,
        caller: &Caller,
        query: &Q,
    ) -> Result<Q::Rows, RpcError> {
        let required = query.required_permissions(KeyListPolicy::Disabled);
        if !self.has_access_control() {
            permit_all(caller, &required)?;
            return Ok(self.local.queries.read_stale(query, None));
        }
        let identity = self.identify(caller)?;
        identity.permit(caller, &required)?;
        Ok(self.local.queries.read_stale(query, identity.rights()))
    }

    /// Executes a prepared query against the local store; see [`Self::query_stale`].
    ///
    /// # Errors
    /// [`RpcError::TokenNotFound`] for the query's own token or, if it has none, the caller's.
    pub fn execute_stale(
        &self,
        caller: &Caller,
        execution: &Execution,
    ) -> Result<Result<Executed, NoQuery>, RpcError> {
        let stored_token = self.token_override(execution);
        let identity = self.identify(stored_token.as_ref().unwrap_or(caller))?;
        Ok(self.local.queries.read_stale(execution, identity.rights()))
    }

    fn token_override(&self, query: &impl Query) -> Option<Caller> {
        if !self.has_access_control() {
            return None;
        }
        let secret = query.token_override(&self.local.replica.store())?;
        Some(Caller::Client(Some(secret)))
    }

    /// Returns when the result is due, with the identity to filter for; `None` if the caller gets
    /// the unfiltered result.
    async fn authorize_and_wait(
        &self,
        caller: &Caller,
        query: &dyn AccessRules,
        options: ReadOptions,
        poll: &mut Poll<'_>,
    ) -> Result<Option<Arc<Identity>>, RpcError> {
        match self.restriction(caller, query)? {
            None => self.local.queries.wait(options, poll).await.map(|()| None),
            // Boxed to keep the unrestricted path's future small.
            Some(identity) => {
                Box::pin(self.wait_restricted(caller, query, identity, options, poll))
                    .await
                    .map(Some)
            }
        }
    }

    /// Authorizes the query, and returns the caller's identity if ACL rules restrict it.
    fn restriction(
        &self,
        caller: &Caller,
        query: &dyn AccessRules,
    ) -> Result<Option<Arc<Identity>>, RpcError> {
        if !self.has_access_control() {
            return permit_all(caller, &query.permissions(KeyListPolicy::Disabled)).map(|()| None);
        }
        // Public data, such as the CA roots, is returned even for an unknown token.
        if !query.needs_filtering() && query.permissions(self.key_list()) == Required::Nothing {
            return Ok(None);
        }
        Ok(Some(self.authorize(caller, query)?).filter(|identity| identity.rights().is_some()))
    }

    /// Waits for a change of the result or of the caller's permissions.
    async fn wait_restricted(
        &self,
        caller: &Caller,
        query: &dyn AccessRules,
        mut identity: Arc<Identity>,
        options: ReadOptions,
        poll: &mut Poll<'_>,
    ) -> Result<Arc<Identity>, RpcError> {
        let deadline = rt::now() + options.wait;
        loop {
            // Changed permissions can change the result although no row has changed.
            let has_changed = identity.index() > options.min_index;
            let min_index = if has_changed { 0 } else { options.min_index };
            let wait = deadline.saturating_duration_since(rt::now());
            let remaining = ReadOptions { min_index, wait, ..options };
            tokio::select! {
                biased;
                waited = self.local.queries.wait(remaining, poll) => break waited?,
                () = identity.changed() => {}
            }
            identity = self.reauthorize(caller, query, identity)?;
        }
        Ok(identity)
    }

    fn authorize(
        &self,
        caller: &Caller,
        query: &dyn AccessRules,
    ) -> Result<Arc<Identity>, RpcError> {
        let identity = self.identify(caller)?;
        identity.permit(caller, &query.permissions(self.key_list()))?;
        Ok(identity)
    }

    /// Authorizes again if the token or its policies changed since `identity` was resolved.
    fn reauthorize(
        &self,
        caller: &Caller,
        query: &dyn AccessRules,
        identity: Arc<Identity>,
    ) -> Result<Arc<Identity>, RpcError> {
        if identity.is_current() { Ok(identity) } else { self.authorize(caller, query) }
    }

    fn key_list(&self) -> KeyListPolicy {
        match self.local.replica.options().acl.key_list_policy {
            true => KeyListPolicy::Enabled,
            false => KeyListPolicy::Disabled,
        }
    }
}
