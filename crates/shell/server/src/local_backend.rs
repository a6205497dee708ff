//! The backend of a server's own [`crate::ClusterClient`], and of the requests that it receives
//! from other agents.
//!
//! The backend resolves the caller's token and checks the permissions that the request declares, so
//! the components behind it perform no authorization. A read passes the [`ReadBarrier`], and is
//! then authorized and answered from the local store. A write goes to the leader (`writes`), whose
//! [`Executor`] authorizes it. The methods are documented on the client.

mod caches;
mod gateways;
mod snapshots;
mod writes;

use std::sync::Arc;

use futures_util::future::BoxFuture;
use model::{
    Caller,
    acl::{Authorizer, Required},
};
use raft::rt;
use state::{ExecuteRequest, query::KeyListPolicy, spelling::Extent};

use crate::{
    AnyResult, ClusterStatus, Consistency, Identity, ReadOptions, RpcError, WithMeta,
    acl::{AclResolver, check_caller_kind},
    archives::{SnapshotRestorer, SnapshotSaver},
    forward::Forwarder,
    leader::executor::Executor,
    operation::OperationRouter,
    peers::PeeringManager,
    read::{
        barrier::ReadBarrier,
        engine::{Passed, QueryEngine},
        erased::ErasedQuery,
    },
    replica::Replica,
    status::StatusReporter,
};

/// The in-process server components that handle requests.
#[derive(Debug)]
pub(crate) struct LocalBackend {
    pub(crate) replica: Replica,
    pub(crate) acl: Arc<AclResolver>,
    pub(crate) queries: Arc<QueryEngine>,
    pub(crate) barrier: ReadBarrier,
    pub(crate) forwarder: Forwarder,
    pub(crate) operations: Arc<OperationRouter>,
    pub(crate) executor: Executor,
    pub(crate) status: StatusReporter,
    pub(crate) peerings: PeeringManager,
    pub(crate) saver: SnapshotSaver,
    pub(crate) restorer: Arc<SnapshotRestorer>,
}

impl LocalBackend {
    pub(crate) fn acls_enabled(&self) -> bool {
        self.replica.options().acl.enabled
    }

    pub(crate) fn identify(&self, caller: &Caller) -> Result<Arc<Identity>, RpcError> {
        // Read this before the token, because the server may catch up in between.
        let is_behind = self.barrier.is_behind() || self.barrier.is_incomplete();
        match self.acl.resolve(caller) {
            Err(RpcError::TokenNotFound { .. }) if is_behind => Err(self.token_unchecked()),
            result => result,
        }
    }

    pub(crate) fn require(&self, caller: &Caller, required: &Required) -> Result<(), RpcError> {
        // A partly copied store can have a token without its current policies.
        let may_lack_rules =
            self.acls_enabled() && caller.token().is_some() && self.barrier.is_incomplete();
        let identity = self.identify(caller)?;
        match self.acl.authorize_spellings(caller, &identity, required, Extent::Instance) {
            Err(_) if may_lack_rules => Err(self.token_unchecked()),
            result => result,
        }
    }

    /// Returns the error that replaces a denial which the missing entries could reverse. Programs
    /// take a denial as final: they discard their token, and sidecars refuse calls.
    fn token_unchecked(&self) -> RpcError {
        RpcError::Unavailable(format!(
            "server {} has not caught up with a leader and cannot check the token; retry, or use \
             another agent",
            self.replica.options().node_name
        ))
    }

    pub(crate) fn query<'a>(
        &'a self,
        caller: &'a Caller,
        query: &'a dyn ErasedQuery,
        options: ReadOptions,
    ) -> BoxFuture<'a, Result<WithMeta<AnyResult>, RpcError>> {
        Box::pin(async move {
            let engine = &self.queries;
            let mut passed = match self.check_barrier(caller, options.consistency) {
                Some(passed) => passed,
                None => Box::pin(self.pass_barrier(caller, options.consistency)).await?,
            };
            if query.reads_streams() && options.consistency != Consistency::Stale {
                self.peerings.refresh_stream_status().await;
            }
            let stored_token = self.token_override(query);
            let caller = stored_token.as_ref().unwrap_or(caller);
            let mut polled = None;
            let mut restricted = self.restricted_identity(caller, query)?;
            let has_waited = match &mut restricted {
                None => engine.wait(query, options, &mut polled).await,
                // Boxed to keep the unrestricted path's future small.
                Some(identity) => {
                    Box::pin(self.wait_restricted(caller, query, identity, options, &mut polled))
                        .await?
                }
            };
            // Pass the barrier again: this server may have been deposed, paused or cut off during
            // the wait.
            if has_waited {
                passed = self.barrier.pass(options.consistency).await?;
            }
            // The response takes the index of the caller's permissions if that is higher, so the
            // result must be at least as recent as they are.
            let restricted =
                restricted.map(|identity| self.reauthorize(caller, query, identity)).transpose()?;
            self.barrier.wait_for_invalidation().await?;
            let mut read = engine.read(query, polled, passed);
            // Verify the gateway that the query configures only after the read. If the gateway is
            // registered again in between, that write then wakes the caller's next query.
            let gateway =
                self.acls_enabled().then(|| query.configured_gateway(&self.replica.store()));
            if let Some(gateway) = gateway.flatten() {
                self.verify_gateway(caller, gateway).await?;
            }
            let Some(identity) = restricted else { return Ok(read) };
            read.index = read.index.max(identity.index());
            // Authorize again after the read, so that data written after a token was revoked is
            // never returned. Permissions that are newer than the result must not raise its index;
            // they end the caller's next blocking query instead.
            self.barrier.wait_for_invalidation().await?;
            let identity = self.reauthorize(caller, query, identity)?;
            Ok(engine.filter(query, read, &identity))
        })
    }

    pub(crate) async fn query_with(
        &self,
        authorizer: &Arc<Authorizer>,
        query: &dyn ErasedQuery,
        options: ReadOptions,
    ) -> Result<WithMeta<AnyResult>, RpcError> {
        let identity = Identity::with_authorizer(authorizer);
        identity
            .authorize(&Caller::ANONYMOUS, &query.required_permissions(self.key_list_policy()))?;
        let mut passed = self.barrier.pass(options.consistency).await?;
        let mut polled = None;
        if self.queries.wait(query, options, &mut polled).await {
            passed = self.barrier.pass(options.consistency).await?;
        }
        Ok(self.queries.filter(query, self.queries.read(query, polled, passed), &identity))
    }

    pub(crate) fn query_stale(
        &self,
        caller: &Caller,
        query: &dyn ErasedQuery,
    ) -> Result<AnyResult, RpcError> {
        self.barrier.pass_stale_now()?;
        let required = query.required_permissions(KeyListPolicy::Disabled);
        if !self.acls_enabled() {
            check_caller_kind(caller, &required)?;
            return Ok(self.queries.read_stale(query, None));
        }
        let identity = self.identify(caller)?;
        identity.authorize(caller, &required)?;
        Ok(self.queries.read_stale(query, identity.authorizer()))
    }

    pub(crate) fn execute_stale(
        &self,
        caller: &Caller,
        execution: &ExecuteRequest,
    ) -> Result<AnyResult, RpcError> {
        self.barrier.pass_stale_now()?;
        let stored_token = self.token_override(execution);
        let identity = self.identify(stored_token.as_ref().unwrap_or(caller))?;
        Ok(self.queries.read_stale(execution, identity.authorizer()))
    }

    pub(crate) async fn status(&self) -> Result<ClusterStatus, RpcError> {
        if !self.replica.gate().is_open() {
            let leader = self.operations.standby.reported_leader();
            return Ok(ClusterStatus { leader, ..self.status.status() });
        }
        Ok(Box::pin(self.status.settled_status()).await)
    }

    pub(crate) async fn wait_ready(&self) -> Result<(), RpcError> {
        self.barrier.pass(Consistency::Default).await.map(drop)
    }

    /// Catches up with the leader if the caller's token is unknown here. Without a leader it
    /// returns at once, so that agent-local endpoints keep answering during an outage.
    pub(crate) async fn prepare(&self, caller: &Caller) {
        drop(self.replica.gate().admit().await);
        if self.may_lack_token(caller) && self.replica.consensus().has_leader() {
            // The next check of the token reports the failure.
            drop(Box::pin(self.wait_ready()).await);
        }
    }

    /// Passes the read barrier. A stale read with an unknown token passes it like a default read,
    /// because the token may have been created a moment ago.
    pub(crate) async fn pass_barrier(
        &self,
        caller: &Caller,
        consistency: Consistency,
    ) -> Result<Passed, RpcError> {
        if consistency == Consistency::Stale && self.may_lack_token(caller) {
            self.barrier.pass(Consistency::Default).await
        } else {
            self.barrier.pass(consistency).await
        }
    }

    /// Passes the barrier like [`Self::pass_barrier`] if that needs no waiting.
    fn check_barrier(&self, caller: &Caller, consistency: Consistency) -> Option<Passed> {
        let passed = self.barrier.check(consistency)?;
        (consistency != Consistency::Stale || !self.may_lack_token(caller)).then_some(passed)
    }

    /// Returns `true` if the caller's token is unknown here, but another server could know it.
    fn may_lack_token(&self, caller: &Caller) -> bool {
        self.acls_enabled()
            && matches!(caller, Caller::Client(Some(_)))
            && !self.replica.consensus().is_ready()
            && !self.replica.is_alone()
            && matches!(self.acl.resolve(caller), Err(RpcError::TokenNotFound { .. }))
    }

    fn token_override(&self, query: &dyn ErasedQuery) -> Option<Caller> {
        if !self.acls_enabled() {
            return None;
        }
        let secret = query.token_override(&self.replica.store())?;
        Some(Caller::Client(Some(secret)))
    }

    /// Authorizes the query, and returns the caller's identity if ACL rules restrict it.
    fn restricted_identity(
        &self,
        caller: &Caller,
        query: &dyn ErasedQuery,
    ) -> Result<Option<Arc<Identity>>, RpcError> {
        if !self.acls_enabled() {
            return check_caller_kind(caller, &query.required_permissions(KeyListPolicy::Disabled))
                .map(|()| None);
        }
        // Public data, such as the CA roots, is returned even for an unknown token.
        if !query.is_filtered()
            && query.required_permissions(self.key_list_policy()) == Required::Nothing
        {
            return Ok(None);
        }
        Ok(Some(self.authorize(caller, query)?).filter(|identity| identity.authorizer().is_some()))
    }

    /// Waits for a change of the result or of the caller's permissions, and keeps `identity`
    /// current. Returns `false` if there was no need to wait.
    async fn wait_restricted(
        &self,
        caller: &Caller,
        query: &dyn ErasedQuery,
        identity: &mut Arc<Identity>,
        options: ReadOptions,
        polled: &mut Option<AnyResult>,
    ) -> Result<bool, RpcError> {
        let deadline = rt::now() + options.wait;
        let mut has_waited = false;
        loop {
            // Changed permissions can change the result although no row has changed.
            let has_changed = identity.index() > options.min_index;
            let min_index = if has_changed { 0 } else { options.min_index };
            let wait = deadline.saturating_duration_since(rt::now());
            let remaining = ReadOptions { min_index, wait, ..options };
            tokio::select! {
                biased;
                waited = self.queries.wait(query, remaining, polled) => {
                    return Ok(has_waited || waited);
                }
                () = identity.changed() => {}
            }
            has_waited = true;
            *identity = self.reauthorize(caller, query, Arc::clone(identity))?;
        }
    }

    fn authorize(
        &self,
        caller: &Caller,
        query: &dyn ErasedQuery,
    ) -> Result<Arc<Identity>, RpcError> {
        let identity = self.identify(caller)?;
        identity.authorize(caller, &query.required_permissions(self.key_list_policy()))?;
        Ok(identity)
    }

    /// Authorizes again if the token or its policies changed since `identity` was resolved.
    fn reauthorize(
        &self,
        caller: &Caller,
        query: &dyn ErasedQuery,
        identity: Arc<Identity>,
    ) -> Result<Arc<Identity>, RpcError> {
        if identity.is_current() { Ok(identity) } else { self.authorize(caller, query) }
    }

    fn key_list_policy(&self) -> KeyListPolicy {
        if self.replica.options().acl.key_list_policy {
            KeyListPolicy::Enabled
        } else {
            KeyListPolicy::Disabled
        }
    }
}
