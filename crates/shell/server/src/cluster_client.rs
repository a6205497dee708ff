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
//! An `async fn` is compiled in every crate that awaits it, together with all the futures and
//! codecs inside it. The methods therefore return boxed futures, and the generic ones only convert
//! types.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use model::tenancy_version::TenancyVersion;
use model::{Caller, Tenancy, Timestamp, TxnError, TxnOperation, acl::Required};
use raft::rt::channel::watch;
use serde::{Serialize, de::DeserializeOwned};
use state::{
    Accepted, ApplyError, Command, ExecuteRequest, Executed, Usage,
    query::{Query, QueryLookupError, StoreQuery},
};

use crate::{
    AnyQuery, AnyResult, ClientOptions, ClusterStatus, Consistency, Identity, Operate, Operation,
    Outcome, PreviewRequest, PreviewResponse, QueryResult, ReadOptions, RpcError, RpcLimits,
    RpcQuery, ServerHealth, TxnOutcome, WithMeta,
    forward::{decode, encode},
    local_backend::LocalBackend,
    read::{message::Payload, rpc_query::DecodeOutput},
    remote_backend::RemoteBackend,
    rpc_service::read::PageType,
};

mod snapshots;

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

    /// Lets this server answer the [`Self::query_page`] calls of client agents, whose queries must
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
    pub fn prepare<'a>(&'a self, caller: &'a Caller) -> BoxFuture<'a, ()> {
        match &self.backend {
            Backend::Local(local) => Box::pin(local.prepare(caller)),
            Backend::Remote(remote) => Box::pin(remote.prepare(caller)),
        }
    }

    /// Returns the number of successful replies that a client agent has received; 0 on a server.
    pub fn server_replies(&self) -> u64 {
        match &self.backend {
            Backend::Local(_) => 0,
            Backend::Remote(remote) => remote.server_replies(),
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
    pub fn refresh_tenancies(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            match &self.backend {
                Backend::Local(local) if local.replica.consensus().has_leader() => {
                    drop(local.wait_ready().await);
                }
                Backend::Local(_) => {}
                Backend::Remote(remote) => remote.refresh_tenancies().await,
            }
        })
    }

    /// Makes a client agent keep the query's result up to date for `?cached`, so that stale reads
    /// get it without a server. A server's store needs no such help.
    pub fn keep_cached(&self, caller: &Caller, query: AnyQuery<'_>) {
        if let Backend::Remote(remote) = &self.backend {
            remote.keep_cached(caller, query.0);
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
        self.query_any(caller, query.erased(), options).await?.downcast()
    }

    /// Runs a query like [`Self::query`], for callers that handle many types of query.
    ///
    /// # Errors
    /// See [`Self::query`].
    pub fn query_any<'a>(
        &'a self,
        caller: &'a Caller,
        query: AnyQuery<'a>,
        options: ReadOptions,
    ) -> BoxFuture<'a, Result<WithMeta<AnyResult>, RpcError>> {
        match &self.backend {
            Backend::Local(local) => local.query(caller, query.0, options),
            Backend::Remote(remote) => Box::pin(remote.query(caller, query.0, options)),
        }
    }

    /// Runs a query on a server for all tokens that have this [`Identity::authorizer`]. The caller
    /// must pass the result on only for tokens whose identity is still current.
    pub fn query_with<'a>(
        &'a self,
        authorizer: &'a Arc<model::acl::Authorizer>,
        query: AnyQuery<'a>,
        options: ReadOptions,
    ) -> BoxFuture<'a, Result<WithMeta<AnyResult>, RpcError>> {
        match &self.backend {
            Backend::Local(local) => Box::pin(local.query_with(authorizer, query.0, options)),
            Backend::Remote(_) => Box::pin(async { Err(RpcError::NotCached) }),
        }
    }

    /// Runs a query like [`Self::query`], for the UI's pages, which are not listed as an
    /// [`RpcQuery`]; see [`Self::serve_pages`].
    ///
    /// # Errors
    /// See [`Self::query`].
    pub async fn query_page<Q: Query<Output: DeserializeOwned> + Serialize>(
        &self,
        caller: &Caller,
        query: &Q,
        options: ReadOptions,
    ) -> Result<QueryResult<Q::Output>, RpcError> {
        let read = match &self.backend {
            Backend::Local(local) => local.query(caller, query, options),
            Backend::Remote(remote) => {
                let decode: DecodeOutput = |body| Ok(Box::new(decode::<Q::Output>(body)?));
                remote.query_page(caller, Payload(encode(query)?), decode, options)
            }
        };
        read.await?.downcast()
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
        self.query_stale_any(caller, query.erased())?.into_value()
    }

    /// Like [`Self::query_stale`], but shares the result instead of copying it.
    ///
    /// # Errors
    /// See [`Self::query_stale`].
    pub fn query_stale_any(
        &self,
        caller: &Caller,
        query: AnyQuery<'_>,
    ) -> Result<AnyResult, RpcError> {
        match &self.backend {
            Backend::Local(local) => local.query_stale(caller, query.0),
            Backend::Remote(remote) => remote.query_stale(caller, query.0),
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
        self.fetch_stale_any(caller, query.erased()).await?.into_value()
    }

    /// Like [`Self::fetch_stale`], for callers that handle many types of query.
    ///
    /// # Errors
    /// See [`Self::fetch_stale`].
    pub fn fetch_stale_any<'a>(
        &'a self,
        caller: &'a Caller,
        query: AnyQuery<'a>,
    ) -> BoxFuture<'a, Result<AnyResult, RpcError>> {
        Box::pin(async move {
            match &self.backend {
                Backend::Local(local) => local.query_stale(caller, query.0),
                Backend::Remote(remote) => remote.fetch_stale(caller, query.0).await,
            }
        })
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
            Backend::Local(local) => local.execute_stale(caller, execution)?.into_value(),
            Backend::Remote(remote) => remote.execute_stale(caller, execution)?.into_value(),
        }
    }

    /// Like [`Self::execute_stale`], but fetches a result that is not cached.
    ///
    /// # Errors
    /// See [`Self::fetch_stale`].
    pub fn fetch_execution<'a>(
        &'a self,
        caller: &'a Caller,
        execution: &'a ExecuteRequest,
    ) -> BoxFuture<'a, Result<Result<Executed, QueryLookupError>, RpcError>> {
        Box::pin(async move {
            match &self.backend {
                Backend::Local(local) => local.execute_stale(caller, execution)?.into_value(),
                Backend::Remote(remote) => {
                    remote.fetch_execution(caller, execution).await?.into_value()
                }
            }
        })
    }

    /// Authorizes and commits a command. The change is durable on return.
    ///
    /// # Errors
    /// [`RpcError::PermissionDenied`] if the caller lacks a permission, [`RpcError::Rejected`] if
    /// the store rejects the command, or another variant if the commit fails.
    pub fn command<'a>(
        &'a self,
        caller: &'a Caller,
        command: Command,
    ) -> BoxFuture<'a, Result<Accepted, RpcError>> {
        match &self.backend {
            Backend::Local(local) => Box::pin(local.command(caller, command)),
            Backend::Remote(remote) => Box::pin(remote.command(caller, command)),
        }
    }

    /// Like [`Self::command`], for anti-entropy. The leader does not validate its own agent's
    /// registrations again: central config or an earlier release can leave a row that is invalid
    /// now, and rejecting it would freeze its health in the catalog.
    ///
    /// # Errors
    /// See [`Self::command`].
    pub fn sync_catalog<'a>(
        &'a self,
        caller: &'a Caller,
        command: Command,
    ) -> BoxFuture<'a, Result<Accepted, RpcError>> {
        match (&self.backend, &command) {
            (Backend::Local(local), Command::Register(rows)) if rows.scope.is_local() => {
                Box::pin(local.route_command(caller, command))
            }
            _ => self.command(caller, command),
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
        let outcome = self.operate_any(caller, operation.into()).await?;
        let mismatch = || {
            RpcError::Internal(
                "the leader returned the result of another operation; please report this bug"
                    .into(),
            )
        };
        O::outcome(outcome).ok_or_else(mismatch)
    }

    /// Has the leader apply writes to a copy of its store, and returns their effect or the write
    /// that it would reject.
    ///
    /// # Errors
    /// [`RpcError::InvalidRequest`] from a leader without previews, or [`RpcError::NoLeader`].
    pub fn preview<'a>(
        &'a self,
        caller: &'a Caller,
        request: PreviewRequest,
    ) -> BoxFuture<'a, Result<Box<PreviewResponse>, RpcError>> {
        match &self.backend {
            Backend::Local(local) => Box::pin(local.preview(caller, request)),
            Backend::Remote(remote) => Box::pin(remote.preview(caller, request)),
        }
    }

    fn operate_any<'a>(
        &'a self,
        caller: &'a Caller,
        operation: Operation,
    ) -> BoxFuture<'a, Result<Outcome, RpcError>> {
        match &self.backend {
            Backend::Local(local) => Box::pin(local.operate(caller, operation)),
            Backend::Remote(remote) => Box::pin(remote.operate(caller, operation)),
        }
    }

    /// Checks that the caller has the `required` permissions. Used to authorize access to
    /// agent-local state.
    ///
    /// # Errors
    ///
    /// [`RpcError::PermissionDenied`] if the caller lacks a permission.
    pub fn require(&self, caller: &Caller, required: &Required) -> Result<(), RpcError> {
        match &self.backend {
            // On a server, use the resolver's complete check, because the agent acts with its own
            // identity afterwards and nothing checks the caller again.
            Backend::Local(local) => local.require(caller, required),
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
    pub fn status(&self) -> BoxFuture<'_, Result<ClusterStatus, RpcError>> {
        match &self.backend {
            Backend::Local(local) => Box::pin(local.status()),
            Backend::Remote(remote) => Box::pin(remote.status()),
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

    /// Returns object counts for metrics; `None` on a client agent.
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
    pub fn raft_configuration<'a>(
        &'a self,
        caller: &'a Caller,
    ) -> BoxFuture<'a, Result<ClusterStatus, RpcError>> {
        match &self.backend {
            Backend::Local(local) => Box::pin(local.raft_configuration(caller)),
            Backend::Remote(remote) => Box::pin(remote.raft_configuration(caller)),
        }
    }

    /// Returns the health of the cluster's servers.
    ///
    /// # Errors
    /// [`RpcError::PermissionDenied`] without `operator:read`, or [`RpcError::NoLeader`].
    pub fn server_health<'a>(
        &'a self,
        caller: &'a Caller,
    ) -> BoxFuture<'a, Result<Vec<ServerHealth>, RpcError>> {
        match &self.backend {
            Backend::Local(local) => Box::pin(local.server_health(caller)),
            Backend::Remote(remote) => Box::pin(remote.server_health(caller)),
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

    /// Observes a namespace without waiting. Returns `None` until a server has reported it.
    pub fn tenancy_version(&self, tenancy: &Tenancy) -> Option<TenancyVersion> {
        match &self.backend {
            Backend::Local(local) => {
                let store = local.replica.store();
                let history = local.replica.tenancy_history(&store)?;
                Some(state::query::tenancy_version(&store, tenancy, history))
            }
            Backend::Remote(remote) => remote.tenancy_version(tenancy),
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
    pub fn wait_ready(&self) -> BoxFuture<'_, Result<(), RpcError>> {
        match &self.backend {
            Backend::Local(local) => Box::pin(local.wait_ready()),
            Backend::Remote(remote) => Box::pin(remote.wait_ready()),
        }
    }

    /// Runs a transaction atomically. The inner error lists the operations that failed.
    ///
    /// # Errors
    /// [`RpcError::NoLeader`], or another variant if the commit fails.
    pub fn transact<'a>(
        &'a self,
        caller: &'a Caller,
        operations: Vec<TxnOperation>,
        consistency: Consistency,
    ) -> BoxFuture<'a, Result<Result<TxnOutcome, Vec<TxnError>>, RpcError>> {
        match &self.backend {
            Backend::Local(local) => Box::pin(local.transact(caller, operations, consistency)),
            Backend::Remote(remote) => Box::pin(remote.transact(caller, operations, consistency)),
        }
    }
}
