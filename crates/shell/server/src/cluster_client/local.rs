//! The backend of a server's own [`crate::ClusterClient`], and of the requests that it receives from
//! other agents.
//!
//! The backend resolves the caller's token and checks the permissions that the request declares, so
//! the components behind it perform no authorization. Writes first wait for a ready leader, because
//! their permissions depend on current rows. The methods are documented on the client.

mod transact;

use std::sync::{Arc, LazyLock};

use model::{
    Caller, Tenancy, TxnError, TxnOperation,
    acl::{Access, Permission, Required, Resource},
};
use raft::rt;
use state::{
    Accepted, Command, ExecuteRequest, Executed, Store,
    query::{KeyListPolicy, Query, QueryLookupError, StoreQuery},
};

use crate::{
    ArchiveUpload, ClusterStatus, Consistency, Identity, Operation, Outcome, QueryResult,
    ReadOptions, RestoreOptions, RpcError, SaveArchive, SavedArchive, ServerHealth, TxnOutcome,
    acl::AclResolver,
    archives::{Destination, SnapshotRestorer, SnapshotSaver},
    gateway_certificate,
    operation::OperationRouter,
    peers::PeeringManager,
    query_engine::{PollResult, QueryEngine},
    replica::Replica,
    status::StatusReporter,
};

static EMPTY_STORE: LazyLock<Store> = LazyLock::new(Store::default);

/// The in-process server components that handle requests.
#[derive(Debug)]
pub(crate) struct LocalBackend {
    pub(crate) replica: Replica,
    pub(crate) acl: AclResolver,
    pub(crate) queries: Arc<QueryEngine>,
    pub(crate) operations: OperationRouter,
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
        self.acl.resolve(caller)
    }

    pub(crate) async fn query<Q: Query>(
        &self,
        caller: &Caller,
        query: &Q,
        options: ReadOptions,
    ) -> Result<QueryResult<Q::Output>, RpcError> {
        let engine = &self.queries;
        let stored_token = self.token_override(query);
        let caller = stored_token.as_ref().unwrap_or(caller);
        let mut polled = None;
        let mut poll = || polled.insert(engine.cached_result(query)).watch().cloned();
        let restricted = self.authorize_and_wait(caller, query, options, &mut poll).await?;
        let read = engine.read(query, polled);
        let Some(identity) = restricted else { return Ok(read) };
        // Authorize again after the read, so that data written after a token was revoked is never
        // returned.
        let identity = self.reauthorize(caller, query, identity)?;
        Ok(engine.filter(query, read, &identity))
    }

    pub(crate) fn query_stale<Q: StoreQuery>(
        &self,
        caller: &Caller,
        query: &Q,
    ) -> Result<Q::Rows, RpcError> {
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
    ) -> Result<Result<Executed, QueryLookupError>, RpcError> {
        let stored_token = self.token_override(execution);
        let identity = self.identify(stored_token.as_ref().unwrap_or(caller))?;
        Ok(self.queries.read_stale(execution, identity.authorizer()))
    }

    pub(crate) async fn command(
        &self,
        caller: &Caller,
        command: Command,
    ) -> Result<Accepted, RpcError> {
        // Required permissions depend on stored rows, which may be stale until the leader is ready.
        self.replica.wait_ready().await?;
        if self.acls_enabled() {
            self.require(caller, &command.required_permissions(&self.replica.store()))?;
        } else {
            // With ACLs disabled, only the agent-only and server-only restrictions apply. They do
            // not depend on stored data, so an empty store suffices.
            check_caller_kind(caller, &command.required_permissions(&EMPTY_STORE))?;
        }
        gateway_certificate::validate_inline_certificate(&command)?;
        self.replica.commit(rt::request_id(), command).await
    }

    pub(crate) async fn operate(
        &self,
        caller: &Caller,
        operation: Operation,
    ) -> Result<Outcome, RpcError> {
        // Required permissions depend on stored rows, which may be stale until the leader is ready.
        self.replica.wait_ready().await?;
        self.require(caller, &operation.required_permissions(&self.replica.store()))?;
        self.operations.operate(rt::request_id(), operation).await
    }

    pub(crate) fn require(&self, caller: &Caller, required: &Required) -> Result<(), RpcError> {
        self.acl.resolve(caller)?.authorize(caller, required)
    }

    pub(crate) async fn status(&self) -> Result<ClusterStatus, RpcError> {
        Ok(self.status.status())
    }

    pub(crate) async fn raft_configuration(
        &self,
        caller: &Caller,
    ) -> Result<ClusterStatus, RpcError> {
        let permission = Permission::unnamed(Resource::Operator, Access::Read, &Tenancy::default());
        self.require(caller, &permission)?;
        self.status().await
    }

    pub(crate) async fn server_health(
        &self,
        caller: &Caller,
    ) -> Result<Vec<ServerHealth>, RpcError> {
        let permission = Permission::unnamed(Resource::Operator, Access::Read, &Tenancy::default());
        self.require(caller, &permission)?;
        self.replica.wait_ready().await?;
        Ok(self.status.health())
    }

    pub(crate) async fn wait_ready(&self) -> Result<(), RpcError> {
        self.replica.wait_ready().await
    }

    pub(crate) async fn transact(
        &self,
        caller: &Caller,
        operations: Vec<TxnOperation>,
        consistency: Consistency,
    ) -> Result<Result<TxnOutcome, Vec<TxnError>>, RpcError> {
        transact::execute(&self.replica, &self.acl, caller, operations, consistency).await
    }

    pub(crate) async fn save_archive(
        &self,
        caller: &Caller,
        params: SaveArchive,
    ) -> Result<SavedArchive, RpcError> {
        if !params.is_stale {
            self.replica.wait_ready().await?;
        }
        self.authorize_snapshot(caller)?;
        self.saver.save_archive().await
    }

    pub(crate) async fn begin_restore(&self, caller: &Caller) -> Result<ArchiveUpload, RpcError> {
        self.replica.wait_ready().await?;
        self.authorize_snapshot(caller)?;
        Ok(ArchiveUpload(Destination::Local(self.restorer.begin_upload().await)))
    }

    pub(crate) async fn finish_restore(
        &self,
        caller: &Caller,
        upload: ArchiveUpload,
        params: RestoreOptions,
    ) -> Result<Vec<String>, RpcError> {
        self.replica.wait_ready().await?;
        // Authorize again: the upload may have taken a long time, and an earlier restore may have
        // replaced all tokens.
        self.authorize_snapshot(caller)?;
        let Destination::Local(upload) = upload.0 else { return Err(RpcError::NoLeader) };
        let restore = Arc::clone(&self.restorer).restore_archive(upload, params);
        Ok(rt::SpawnOnDrop::new(restore).await?.warnings)
    }

    /// Requires `acl:write`, because an archive contains every secret and a restore can inject any
    /// token.
    fn authorize_snapshot(&self, caller: &Caller) -> Result<(), RpcError> {
        self.require(
            caller,
            &Permission::unnamed(Resource::Acl, Access::Write, &Tenancy::default()),
        )
    }

    fn token_override(&self, query: &impl Query) -> Option<Caller> {
        if !self.acls_enabled() {
            return None;
        }
        let secret = query.token_override(&self.replica.store())?;
        Some(Caller::Client(Some(secret)))
    }

    /// Authorizes the query and waits until its result changes or its wait time elapses; a
    /// non-blocking query returns at once. Returns the identity whose ACLs must filter the result,
    /// or `None` if no filtering is needed.
    async fn authorize_and_wait(
        &self,
        caller: &Caller,
        query: &dyn AccessRules,
        options: ReadOptions,
        poll: &mut PollResult<'_>,
    ) -> Result<Option<Arc<Identity>>, RpcError> {
        match self.restricted_identity(caller, query)? {
            None => self.queries.wait(options, poll).await.map(|()| None),
            // Boxed to keep the unrestricted path's future small.
            Some(identity) => {
                Box::pin(self.wait_restricted(caller, query, identity, options, poll))
                    .await
                    .map(Some)
            }
        }
    }

    /// Authorizes the query, and returns the caller's identity if ACL rules restrict it.
    fn restricted_identity(
        &self,
        caller: &Caller,
        query: &dyn AccessRules,
    ) -> Result<Option<Arc<Identity>>, RpcError> {
        if !self.acls_enabled() {
            return check_caller_kind(caller, &query.permissions(KeyListPolicy::Disabled))
                .map(|()| None);
        }
        // Public data, such as the CA roots, is returned even for an unknown token.
        if !query.needs_filtering()
            && query.permissions(self.key_list_policy()) == Required::Nothing
        {
            return Ok(None);
        }
        Ok(Some(self.authorize(caller, query)?).filter(|identity| identity.authorizer().is_some()))
    }

    /// Waits for a change of the result or of the caller's permissions.
    async fn wait_restricted(
        &self,
        caller: &Caller,
        query: &dyn AccessRules,
        mut identity: Arc<Identity>,
        options: ReadOptions,
        poll: &mut PollResult<'_>,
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
                waited = self.queries.wait(remaining, poll) => break waited?,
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
        identity.authorize(caller, &query.permissions(self.key_list_policy()))?;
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

    fn key_list_policy(&self) -> KeyListPolicy {
        match self.replica.options().acl.key_list_policy {
            true => KeyListPolicy::Enabled,
            false => KeyListPolicy::Disabled,
        }
    }
}

/// The subset of [`Query`] that authorization needs. It is used as a trait object, so that the
/// authorization code is not monomorphized for every query type.
trait AccessRules: Sync {
    fn permissions(&self, key_list_policy: KeyListPolicy) -> Required;
    fn needs_filtering(&self) -> bool;
}

impl<Q: Query> AccessRules for Q {
    fn permissions(&self, key_list_policy: KeyListPolicy) -> Required {
        self.required_permissions(key_list_policy)
    }

    fn needs_filtering(&self) -> bool {
        self.is_filtered()
    }
}

/// Enforces only the agent-only and server-only restrictions, for use when ACLs are disabled.
pub(super) fn check_caller_kind(caller: &Caller, required: &Required) -> Result<(), RpcError> {
    let checked = required.check(caller, &|_| true);
    checked.map_err(|missing| RpcError::PermissionDenied(missing.message("")))
}
