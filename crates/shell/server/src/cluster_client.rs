//! The interface through which an agent's HTTP API, DNS server and background tasks access the
//! cluster. Peering streams bypass it and terminate in the server.
//!
//! A request is a query, a command (one log entry) or an operation (work on the leader that ends in
//! a command). Each carries its [`Caller`]. On a server it goes to [`LocalBackend`], which
//! authorizes it. On a client agent, which has no store, [`RemoteBackend`] sends it to a server.
//!
//! The client assigns each write a request ID, and the write is applied once under that ID however
//! often it is sent. Forwarding and retries therefore belong in the backends.
//!
//! Remote futures are boxed, so that they do not enlarge a server's blocked readers.

use std::sync::Arc;

use model::{Caller, Tenancy, Timestamp, TxnError, TxnOperation, acl::Required};
use raft::rt::channel::watch;
use serde::{Serialize, de::DeserializeOwned};
use state::{
    Accepted, ApplyError, Command, ExecuteRequest, Executed, Usage,
    query::{Query, QueryLookupError, StoreQuery},
};

use crate::{
    ArchiveUpload, ClientOptions, ClusterStatus, Consistency, Identity, Operate, QueryResult,
    ReadOptions, RestoreOptions, RpcError, RpcLimits, RpcQuery, SaveArchive, SavedArchive,
    ServerHealth, TxnOutcome, local_backend::LocalBackend, remote_backend::RemoteBackend,
    rpc_service::read::PageType,
};

/// A handle for authorized requests to the cluster. Clones share the backend.
#[derive(Clone, Debug)]
pub struct ClusterClient {
    backend: Backend,
    pages: PageType,
}

#[derive(Clone, Debug)]
enum Backend {
    Local(Arc<LocalBackend>),
    Remote(Arc<RemoteBackend>),
}

impl ClusterClient {
    #[cfg(test)]
    pub(crate) fn backend(&self) -> &LocalBackend {
        match &self.backend {
            Backend::Local(local) => local,
            Backend::Remote(_) => panic!("a client agent has no local backend"),
        }
    }

    #[cfg(test)]
    pub(crate) fn remote_backend(&self) -> &RemoteBackend {
        match &self.backend {
            Backend::Local(_) => panic!("a server has no remote backend"),
            Backend::Remote(remote) => remote,
        }
    }

    pub(crate) fn local(backend: impl Into<Arc<LocalBackend>>) -> Self {
        Self { backend: Backend::Local(backend.into()), pages: PageType::default() }
    }

    pub(crate) fn pages(&self) -> PageType {
        self.pages.clone()
    }

    /// Lets this server answer the [`Self::query_local`] calls of client agents, whose queries must
    /// be of type `Q`. Only the first call has an effect.
    pub fn serve_pages<Q: Query<Output: Serialize> + DeserializeOwned>(&self) {
        self.pages.set::<Q>();
    }

    /// Starts the client of an agent that has no server. End it with [`Self::shutdown`].
    pub fn remote(options: ClientOptions) -> Self {
        Self {
            backend: Backend::Remote(RemoteBackend::start(&options)),
            pages: PageType::default(),
        }
    }

    /// Replaces the limits of a remote client. They do not apply to a server.
    pub fn reload_limits(&self, limits: RpcLimits) {
        if let Backend::Remote(remote) = &self.backend {
            remote.set_limits(limits);
        }
    }

    /// Ends the background tasks of a remote client. A server's client has none.
    pub async fn shutdown(&self) {
        if let Backend::Remote(remote) = &self.backend {
            remote.shutdown().await;
        }
    }

    /// Resolves the caller's token with the cluster's help, if necessary. Call it at the start of a
    /// request: [`Self::identify`] and [`Self::require`] then answer without waiting, and report a
    /// failure to resolve the token.
    pub async fn prepare(&self, caller: &Caller) {
        match &self.backend {
            Backend::Local(local) => local.prepare(caller).await,
            Backend::Remote(remote) => Box::pin(remote.prepare(caller)).await,
        }
    }

    /// Returns `true` if the tenancy is known to exist, so that [`Self::refresh_tenancies`] is not
    /// needed for it.
    pub fn knows_tenancy(&self, tenancy: &Tenancy) -> bool {
        let is_loaded = match &self.backend {
            Backend::Local(_) => true,
            Backend::Remote(remote) => remote.knows_tenancies() || *tenancy == Tenancy::default(),
        };
        is_loaded && self.has_partition(&tenancy.partition) && self.has_namespace(tenancy)
    }

    /// Makes [`Self::has_partition`] and [`Self::has_namespace`] include what was created a moment
    /// ago through another agent, if there is a leader.
    pub async fn refresh_tenancies(&self) {
        match &self.backend {
            Backend::Local(local) if local.replica.consensus().has_leader() => {
                drop(Box::pin(local.wait_ready()).await);
            }
            Backend::Local(_) => {}
            Backend::Remote(remote) => Box::pin(remote.refresh_tenancies()).await,
        }
    }

    /// Makes a client agent keep the query's result up to date for `?cached`, so that stale reads
    /// get it without a server. A server's store needs no such help.
    pub fn keep_cached<Q: RpcQuery>(&self, caller: &Caller, query: &Q) {
        if let Backend::Remote(remote) = &self.backend {
            remote.keep_cached(caller, query);
        }
    }

    /// Returns `true` if ACLs are enabled. Otherwise all clients have the same permissions, and
    /// tokens need not be resolved.
    pub fn acls_enabled(&self) -> bool {
        match &self.backend {
            Backend::Local(local) => local.acls_enabled(),
            Backend::Remote(remote) => remote.acls_enabled(),
        }
    }

    /// Subscribes to [`crate::ServerOptions::denies_calls_by_default`] of the server in use. It is
    /// `false` until a client agent has reached one.
    pub fn watch_default_denial(&self) -> watch::Receiver<bool> {
        match &self.backend {
            Backend::Local(local) => {
                watch::channel(local.replica.options().denies_calls_by_default).1
            }
            Backend::Remote(remote) => remote.watch_default_denial(),
        }
    }

    /// Resolves a caller to its current identity.
    ///
    /// # Errors
    /// [`RpcError::TokenNotFound`] if the token is unknown.
    pub fn identify(&self, caller: &Caller) -> Result<Arc<Identity>, RpcError> {
        match &self.backend {
            Backend::Local(local) => local.identify(caller),
            Backend::Remote(remote) => remote.identify(caller),
        }
    }

    /// Runs a query, as a blocking query if `options` request one. The result is filtered by the
    /// permissions that the caller has when the response is built. A change to those permissions
    /// also ends the wait.
    ///
    /// # Errors
    /// [`RpcError::TokenNotFound`] or [`RpcError::PermissionDenied`] if the caller is not
    /// authorized. [`RpcError::NoLeader`] after [`crate::ServerOptions::rpc_hold_timeout`], unless
    /// the read is [`crate::Consistency::Stale`].
    pub async fn query<Q: RpcQuery>(
        &self,
        caller: &Caller,
        query: &Q,
        options: ReadOptions,
    ) -> Result<QueryResult<Q::Output>, RpcError> {
        match &self.backend {
            Backend::Local(local) => local.query(caller, query, options).await,
            Backend::Remote(remote) => Box::pin(remote.query(caller, query, options)).await,
        }
    }

    /// Runs a query like [`Self::query`], for the UI's pages, which are not listed as an
    /// [`RpcQuery`]; see [`Self::serve_pages`].
    ///
    /// # Errors
    /// See [`Self::query`].
    pub async fn query_local<Q: Query<Output: DeserializeOwned> + Serialize>(
        &self,
        caller: &Caller,
        query: &Q,
        options: ReadOptions,
    ) -> Result<QueryResult<Q::Output>, RpcError> {
        match &self.backend {
            Backend::Local(local) => local.query(caller, query, options).await,
            Backend::Remote(remote) => Box::pin(remote.query_page(caller, query, options)).await,
        }
    }

    /// Reads the local store or cache without waiting, for synchronous callers such as the DNS
    /// threads. The result may lag behind the leader.
    ///
    /// # Errors
    /// [`RpcError::TokenNotFound`] or [`RpcError::PermissionDenied`]. On a client agent,
    /// [`RpcError::NotCached`] if the result must be fetched with [`Self::fetch_stale`].
    pub fn query_stale<Q: StoreQuery + RpcQuery<Output = <Q as StoreQuery>::Rows>>(
        &self,
        caller: &Caller,
        query: &Q,
    ) -> Result<Q::Rows, RpcError> {
        match &self.backend {
            Backend::Local(local) => local.query_stale(caller, query),
            Backend::Remote(remote) => remote.query_stale(caller, query),
        }
    }

    /// Like [`Self::query_stale`], but fetches a result that is not cached. A client agent then
    /// keeps it up to date while it is in use.
    ///
    /// # Errors
    /// [`RpcError::TokenNotFound`], [`RpcError::PermissionDenied`], or the failure to reach a
    /// server.
    pub async fn fetch_stale<Q: StoreQuery + RpcQuery<Output = <Q as StoreQuery>::Rows>>(
        &self,
        caller: &Caller,
        query: &Q,
    ) -> Result<Q::Rows, RpcError> {
        match &self.backend {
            Backend::Local(local) => local.query_stale(caller, query),
            Backend::Remote(remote) => Box::pin(remote.fetch_stale(caller, query)).await,
        }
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
        match &self.backend {
            Backend::Local(local) => local.execute_stale(caller, execution),
            Backend::Remote(remote) => remote.execute_stale(caller, execution),
        }
    }

    /// Like [`Self::execute_stale`], but fetches a result that is not cached.
    ///
    /// # Errors
    /// See [`Self::fetch_stale`].
    pub async fn fetch_execution(
        &self,
        caller: &Caller,
        execution: &ExecuteRequest,
    ) -> Result<Result<Executed, QueryLookupError>, RpcError> {
        match &self.backend {
            Backend::Local(local) => local.execute_stale(caller, execution),
            Backend::Remote(remote) => Box::pin(remote.fetch_execution(caller, execution)).await,
        }
    }

    /// Authorizes and commits a command. The change is durable on return.
    ///
    /// # Errors
    /// [`RpcError::PermissionDenied`] if the caller lacks a permission, [`RpcError::Rejected`] if
    /// the store rejects the command, or another variant if the commit fails.
    pub async fn command(&self, caller: &Caller, command: Command) -> Result<Accepted, RpcError> {
        match &self.backend {
            Backend::Local(local) => local.command(caller, command).await,
            Backend::Remote(remote) => Box::pin(remote.command(caller, command)).await,
        }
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
        let outcome = match &self.backend {
            Backend::Local(local) => local.operate(caller, operation).await?,
            Backend::Remote(remote) => Box::pin(remote.operate(caller, operation)).await?,
        };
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
        match &self.backend {
            // A server's agent then acts with its own identity, so this check must be complete.
            Backend::Local(local) => local.acl.require(caller, required),
            Backend::Remote(_) => self.identify(caller)?.authorize(caller, required),
        }
    }

    /// Returns the current time on the clock used for [`crate::QueryResult::now`].
    pub fn now(&self) -> Timestamp {
        match &self.backend {
            Backend::Local(local) => local.replica.now(),
            Backend::Remote(remote) => remote.now(),
        }
    }

    /// Returns the cluster's leader and servers.
    ///
    /// # Errors
    /// Fails on a client agent that reaches no server.
    pub async fn status(&self) -> Result<ClusterStatus, RpcError> {
        match &self.backend {
            Backend::Local(local) => local.status().await,
            Backend::Remote(remote) => Box::pin(remote.status()).await,
        }
    }

    /// Returns the status without asking another agent. On a client agent, it is the last that a
    /// server reported, and empty before that.
    pub fn known_status(&self) -> ClusterStatus {
        match &self.backend {
            Backend::Local(local) => local.status.status(),
            Backend::Remote(remote) => remote.known_status(),
        }
    }

    /// Returns object counts for metrics; `None` on a client agent. Scans every service instance.
    pub fn usage(&self) -> Option<Usage> {
        match &self.backend {
            Backend::Local(local) => Some(local.replica.store().usage()),
            Backend::Remote(_) => None,
        }
    }

    /// Returns the cluster's leader and servers like [`Self::status`], after authorizing the
    /// caller.
    ///
    /// # Errors
    /// [`RpcError::PermissionDenied`] without `operator:read`.
    pub async fn raft_configuration(&self, caller: &Caller) -> Result<ClusterStatus, RpcError> {
        match &self.backend {
            Backend::Local(local) => local.raft_configuration(caller).await,
            Backend::Remote(remote) => Box::pin(remote.raft_configuration(caller)).await,
        }
    }

    /// Returns the health of the cluster's servers.
    ///
    /// # Errors
    /// [`RpcError::PermissionDenied`] without `operator:read`, or [`RpcError::NoLeader`].
    pub async fn server_health(&self, caller: &Caller) -> Result<Vec<ServerHealth>, RpcError> {
        match &self.backend {
            Backend::Local(local) => local.server_health(caller).await,
            Backend::Remote(remote) => Box::pin(remote.server_health(caller)).await,
        }
    }

    /// Returns `true` if the partition exists, even if it is marked for deletion. The lookup is
    /// local, because every agent holds the full list of partitions and namespaces.
    pub fn has_partition(&self, partition: &str) -> bool {
        match &self.backend {
            Backend::Local(local) => local.replica.store().has_partition(partition),
            Backend::Remote(remote) => remote.has_partition(partition),
        }
    }

    /// Returns `true` if the namespace exists, even if marked for deletion.
    pub fn has_namespace(&self, tenancy: &Tenancy) -> bool {
        match &self.backend {
            Backend::Local(local) => local.replica.store().has_namespace(tenancy),
            Backend::Remote(remote) => remote.has_namespace(tenancy),
        }
    }

    /// Checks that a partition accepts writes.
    ///
    /// # Errors
    /// Fails if the partition does not exist or is being deleted.
    pub fn require_partition(&self, partition: &str) -> Result<(), ApplyError> {
        match &self.backend {
            Backend::Local(local) => local.replica.store().require_partition(partition),
            Backend::Remote(remote) => remote.require_partition(partition),
        }
    }

    /// Checks that peering is enabled.
    ///
    /// # Errors
    /// If peering is disabled, fails with Consul's message followed by the name of the setting that
    /// enables it.
    pub fn require_peering(&self) -> Result<(), RpcError> {
        match &self.backend {
            Backend::Local(local) => local.peerings.require_peering(),
            Backend::Remote(remote) => remote.require_peering(),
        }
    }

    /// Waits until the cluster has a leader that has applied all previously acknowledged writes.
    ///
    /// # Errors
    /// [`RpcError::NoLeader`] after [`crate::ServerOptions::rpc_hold_timeout`].
    pub async fn wait_ready(&self) -> Result<(), RpcError> {
        match &self.backend {
            Backend::Local(local) => local.wait_ready().await,
            Backend::Remote(remote) => Box::pin(remote.wait_ready()).await,
        }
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
        match &self.backend {
            Backend::Local(local) => local.transact(caller, operations, consistency).await,
            Backend::Remote(remote) => {
                Box::pin(remote.transact(caller, operations, consistency)).await
            }
        }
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
        match &self.backend {
            Backend::Local(local) => local.save_archive(caller, params).await,
            Backend::Remote(remote) => Box::pin(remote.save_archive(caller, params)).await,
        }
    }

    /// Authorizes a restore and returns an empty upload for its archive. If another restore is
    /// running, waits for it to finish.
    ///
    /// # Errors
    /// [`RpcError::PermissionDenied`] without `acl:write`, or [`RpcError::NoLeader`].
    pub async fn begin_restore(&self, caller: &Caller) -> Result<ArchiveUpload, RpcError> {
        match &self.backend {
            Backend::Local(local) => local.begin_restore(caller).await,
            Backend::Remote(remote) => Box::pin(remote.begin_restore(caller)).await,
        }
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
        match &self.backend {
            Backend::Local(local) => local.finish_restore(caller, upload, params).await,
            Backend::Remote(remote) => {
                Box::pin(remote.finish_restore(caller, upload, params)).await
            }
        }
    }
}
