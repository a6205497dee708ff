//! The interface through which an agent's HTTP API, DNS server and background tasks access the
//! cluster. Peering streams bypass it and terminate in the server.
//!
//! A request is a query, a command (one log entry) or an operation (work on the leader that ends in
//! a command). Each carries its [`Caller`]. [`ClusterClient`] resolves the caller's token and
//! checks the permissions that the request declares, so the components behind it perform no
//! authorization. Writes first wait for a ready leader, because their permissions depend on current
//! rows.
//!
//! The client assigns each write a request ID, and the write is applied once under that ID however
//! often it is sent. Forwarding and retries therefore belong in the client. Its only backend is the
//! in-process server, [`LocalBackend`].

mod transact;

use std::sync::{Arc, LazyLock};

use model::{
    Caller, Tenancy, Timestamp, TxnError, TxnOperation,
    acl::{Access, Permission, Required, Resource},
};
use raft::rt;
use state::{
    Accepted, ApplyError, Command, ExecuteRequest, Executed, Store, Usage,
    query::{KeyListPolicy, Query, QueryLookupError, StoreQuery},
};

use crate::{
    ArchiveUpload, ClusterStatus, Consistency, Identity, Operate, QueryResult, ReadOptions,
    RestoreOptions, RpcError, RpcQuery, SaveArchive, SavedArchive, ServerHealth,
    acl::AclResolver,
    archives::{SnapshotRestorer, SnapshotSaver},
    gateway_certificate,
    operation::OperationRouter,
    peers::PeeringManager,
    query_engine::{PollResult, QueryEngine},
    replica::Replica,
    status::StatusReporter,
};

pub use transact::TxnOutcome;

static EMPTY_STORE: LazyLock<Store> = LazyLock::new(Store::default);

/// A handle for authorized requests to the cluster. Clones share the backend.
#[derive(Clone, Debug)]
pub struct ClusterClient {
    local: Arc<LocalBackend>,
}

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

impl ClusterClient {
    #[cfg(test)]
    pub(crate) fn backend(&self) -> &LocalBackend {
        &self.local
    }

    pub(crate) fn local(backend: LocalBackend) -> Self {
        Self { local: Arc::new(backend) }
    }

    /// Returns `true` if ACLs are enabled. Otherwise all clients have the same permissions, and
    /// tokens need not be resolved.
    pub fn acls_enabled(&self) -> bool {
        self.local.replica.options().acl.enabled
    }

    /// Resolves a caller to its current identity.
    ///
    /// # Errors
    /// [`RpcError::TokenNotFound`] if the token is unknown.
    pub fn identify(&self, caller: &Caller) -> Result<Arc<Identity>, RpcError> {
        self.local.acl.resolve(caller)
    }

    /// Runs a query, as a blocking query if `options` request one. The result is filtered by the
    /// permissions that the caller has when the response is built. A change to those permissions
    /// also ends the wait.
    ///
    /// # Errors
    /// [`RpcError::TokenNotFound`] or [`RpcError::PermissionDenied`] if the caller is not
    /// authorized. [`RpcError::NoLeader`] after [`crate::ServerOptions::rpc_hold_timeout`], unless
    /// the read is [`crate::Consistency::Stale`].
    pub fn query<Q: RpcQuery>(
        &self,
        caller: &Caller,
        query: &Q,
        options: ReadOptions,
    ) -> impl Future<Output = Result<QueryResult<Q::Output>, RpcError>> + Send {
        self.query_local(caller, query, options)
    }

    /// Runs a query like [`Self::query`], but also accepts queries that have no wire format, such
    /// as those of UI pages.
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
        let mut poll = || polled.insert(engine.cached_result(query)).watch().cloned();
        let restricted = self.authorize_and_wait(caller, query, options, &mut poll).await?;
        let read = engine.read(query, polled);
        let Some(identity) = restricted else { return Ok(read) };
        // Authorize again after the read, so that data written after a token was revoked is never
        // returned.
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
        if !self.acls_enabled() {
            check_caller_kind(caller, &required)?;
            return Ok(self.local.queries.read_stale(query, None));
        }
        let identity = self.identify(caller)?;
        identity.authorize(caller, &required)?;
        Ok(self.local.queries.read_stale(query, identity.authorizer()))
    }

    /// Executes a prepared query against the local store; see [`Self::query_stale`].
    ///
    /// # Errors
    /// [`RpcError::TokenNotFound`] if the effective token is unknown. The token stored in the
    /// prepared query takes precedence over the caller's token.
    pub fn execute_stale(
        &self,
        caller: &Caller,
        execution: &ExecuteRequest,
    ) -> Result<Result<Executed, QueryLookupError>, RpcError> {
        let stored_token = self.token_override(execution);
        let identity = self.identify(stored_token.as_ref().unwrap_or(caller))?;
        Ok(self.local.queries.read_stale(execution, identity.authorizer()))
    }

    /// Authorizes and commits a command. The change is durable on return.
    ///
    /// # Errors
    /// [`RpcError::PermissionDenied`] if the caller lacks a permission, [`RpcError::Rejected`] if
    /// the store rejects the command, or another variant if the commit fails.
    pub async fn command(&self, caller: &Caller, command: Command) -> Result<Accepted, RpcError> {
        // Required permissions depend on stored rows, which may be stale until the leader is ready.
        self.local.replica.wait_ready().await?;
        if self.acls_enabled() {
            self.require(caller, &command.required_permissions(&self.local.replica.store()))?;
        } else {
            // With ACLs disabled, only the agent-only and server-only restrictions apply. They do
            // not depend on stored data, so an empty store suffices.
            check_caller_kind(caller, &command.required_permissions(&EMPTY_STORE))?;
        }
        gateway_certificate::validate_inline_certificate(&command)?;
        self.local.replica.commit(rt::request_id(), command).await
    }

    /// Authorizes a [`crate::Operation`] and runs it on the leader.
    ///
    /// # Errors
    /// [`RpcError::PermissionDenied`] if the caller lacks a permission, or the operation's error.
    pub async fn operate<O: Operate>(
        &self,
        caller: &Caller,
        operation: O,
    ) -> Result<O::Outcome, RpcError> {
        let operation = operation.into();
        // Required permissions depend on stored rows, which may be stale until the leader is ready.
        self.local.replica.wait_ready().await?;
        self.require(caller, &operation.required_permissions(&self.local.replica.store()))?;
        let outcome = self.local.operations.operate(rt::request_id(), operation).await?;
        let mismatch = || {
            RpcError::Internal(
                "the leader returned the result of another operation; please report this bug"
                    .into(),
            )
        };
        O::outcome(outcome).ok_or_else(mismatch)
    }

    /// Checks that the caller has the `required` permissions. Used to authorize access to
    /// agent-local state.
    ///
    /// # Errors
    ///
    /// [`RpcError::PermissionDenied`] if the caller lacks a permission.
    pub fn require(&self, caller: &Caller, required: &Required) -> Result<(), RpcError> {
        self.local.acl.resolve(caller)?.authorize(caller, required)
    }

    /// Returns the current time on the clock used for [`crate::QueryResult::now`].
    pub fn now(&self) -> Timestamp {
        self.local.replica.now()
    }

    /// Returns the cluster's leader and servers.
    pub fn status(&self) -> ClusterStatus {
        self.local.status.status()
    }

    /// Returns object counts for metrics. Scans every service instance.
    pub fn usage(&self) -> Usage {
        self.local.replica.store().usage()
    }

    /// Returns the cluster's leader and servers like [`Self::status`], after authorizing the
    /// caller.
    ///
    /// # Errors
    /// [`RpcError::PermissionDenied`] without `operator:read`.
    pub fn raft_configuration(&self, caller: &Caller) -> Result<ClusterStatus, RpcError> {
        let permission = Permission::unnamed(Resource::Operator, Access::Read, &Tenancy::default());
        self.require(caller, &permission)?;
        Ok(self.status())
    }

    /// Returns the health of the cluster's servers.
    ///
    /// # Errors
    /// [`RpcError::PermissionDenied`] without `operator:read`, or [`RpcError::NoLeader`].
    pub async fn server_health(&self, caller: &Caller) -> Result<Vec<ServerHealth>, RpcError> {
        let permission = Permission::unnamed(Resource::Operator, Access::Read, &Tenancy::default());
        self.require(caller, &permission)?;
        self.local.replica.wait_ready().await?;
        Ok(self.local.status.health())
    }

    /// Returns `true` if the partition exists, even if it is marked for deletion. The lookup is
    /// local, because every agent holds the full list of partitions and namespaces.
    pub fn has_partition(&self, partition: &str) -> bool {
        self.local.replica.store().has_partition(partition)
    }

    /// Returns `true` if the namespace exists, even if marked for deletion.
    pub fn has_namespace(&self, tenancy: &Tenancy) -> bool {
        self.local.replica.store().has_namespace(tenancy)
    }

    /// Checks that a partition accepts writes.
    ///
    /// # Errors
    /// Fails if the partition does not exist or is being deleted.
    pub fn require_partition(&self, partition: &str) -> Result<(), ApplyError> {
        self.local.replica.store().require_partition(partition)
    }

    /// Checks that peering is enabled.
    ///
    /// # Errors
    /// If peering is disabled, fails with Consul's message followed by the name of the setting that
    /// enables it.
    pub fn require_peering(&self) -> Result<(), RpcError> {
        self.local.peerings.require_peering()
    }

    /// Waits until the cluster has a leader that has applied all previously acknowledged writes.
    ///
    /// # Errors
    /// [`RpcError::NoLeader`] after [`crate::ServerOptions::rpc_hold_timeout`].
    pub async fn wait_ready(&self) -> Result<(), RpcError> {
        self.local.replica.wait_ready().await
    }

    /// Runs a transaction atomically. The inner error lists the operations that failed.
    ///
    /// # Errors
    /// [`RpcError::NoLeader`], or another variant if the commit fails.
    pub async fn transact(
        &self,
        caller: &Caller,
        operations: Vec<TxnOperation>,
        consistency: Consistency,
    ) -> Result<Result<TxnOutcome, Vec<TxnError>>, RpcError> {
        transact::execute(&self.local.replica, &self.local.acl, caller, operations, consistency)
            .await
    }

    /// Saves a snapshot archive.
    ///
    /// # Errors
    ///
    /// [`RpcError::PermissionDenied`] without `acl:write`, or [`RpcError::NoLeader`] unless the
    /// request allows a stale read.
    pub async fn save_archive(
        &self,
        caller: &Caller,
        params: SaveArchive,
    ) -> Result<SavedArchive, RpcError> {
        if !params.is_stale {
            self.local.replica.wait_ready().await?;
        }
        self.authorize_snapshot(caller)?;
        self.local.saver.save_archive().await
    }

    /// Authorizes a restore and returns an empty upload for its archive. If another restore is
    /// running, waits for it to finish.
    ///
    /// # Errors
    /// [`RpcError::PermissionDenied`] without `acl:write`, or [`RpcError::NoLeader`].
    pub async fn begin_restore(&self, caller: &Caller) -> Result<ArchiveUpload, RpcError> {
        self.local.replica.wait_ready().await?;
        self.authorize_snapshot(caller)?;
        Ok(self.local.restorer.begin_upload().await)
    }

    /// Replaces the cluster's state with the uploaded archive, and returns one-line warnings about
    /// what was omitted or changed. The restore completes even if this future is dropped.
    ///
    /// # Errors
    /// Fails without changing anything if the caller has lost `acl:write`, or the archive is
    /// invalid or cannot be committed in full.
    pub async fn finish_restore(
        &self,
        caller: &Caller,
        upload: ArchiveUpload,
        params: RestoreOptions,
    ) -> Result<Vec<String>, RpcError> {
        self.local.replica.wait_ready().await?;
        // Authorize again: the upload may have taken a long time, and an earlier restore may have
        // replaced all tokens.
        self.authorize_snapshot(caller)?;
        rt::SpawnOnDrop::new(Arc::clone(&self.local.restorer).restore_archive(upload, params)).await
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
        let secret = query.token_override(&self.local.replica.store())?;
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
        match self.local.replica.options().acl.key_list_policy {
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
fn check_caller_kind(caller: &Caller, required: &Required) -> Result<(), RpcError> {
    let checked = required.check(caller, &|_| true);
    checked.map_err(|missing| RpcError::PermissionDenied(missing.message("")))
}
