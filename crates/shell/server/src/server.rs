//! Construction, wiring and shutdown of the server's components.

use std::{sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use model::{Caller, Node};
use pki::PeeringCertificate;
use raft::{OpenError, rt::PlantedBug};
use state::{Store, query::Query};
use tonic::service::Routes;

use crate::{
    CachedResult, ClusterClient, RpcError, ServerOptions,
    acl::{AclObjectWriter, AclResolver, LoginManager, TokenWriter},
    archives::{SnapshotRestorer, SnapshotSaver},
    ca::CaManager,
    exclusions,
    forward::Forwarder,
    initial_state::InitialState,
    leader::{executor::Executor, tasks::LeaderTasks},
    local_backend::LocalBackend,
    membership::{
        admission::ServerAdmission, autopilot::Autopilot, bootstrap, departure::Departure,
        recovery, self_registration::SelfRegistration, server_probe::ServerProbe,
    },
    operation::{CoordinateBatcher, OperationRouter},
    peers::{PeeringManager, grpc},
    proxy_status::{ProxyStatuses, ReportProxies},
    read::{barrier::ReadBarrier, engine::QueryEngine},
    replica::Replica,
    rpc_service::RpcService,
    sessions::SessionManager,
    standby::Standby,
    status::{LocalStatus, StatusReporter},
    tasks::Tasks,
};

/// A running server. Clones refer to the same server.
///
/// Requests go through [`Self::cluster`]. The other methods concern this process only: its
/// lifecycle, its listeners and its gauges.
#[derive(Clone, Debug)]
pub struct Server {
    replica: Replica,
    tasks: Tasks,
    client: ClusterClient,
    rpc_service: Arc<RpcService>,
    ca: Arc<CaManager>,
    peerings: PeeringManager,
    self_registration: SelfRegistration,
    departure: Departure,
    status: StatusReporter,
    initial_state: Arc<InitialState>,
    sessions: Arc<SessionManager>,
    queries: Arc<QueryEngine>,
}

impl Server {
    /// Opens the store and starts the leader tasks. Returns before the first election completes.
    ///
    /// # Errors
    /// Fails if the data directory is in use, corrupt or not writable.
    pub fn open(options: ServerOptions) -> BoxFuture<'static, Result<Self, OpenError>> {
        // Boxed, so that the server's tasks are compiled in this crate instead of the caller's.
        Box::pin(Self::start(options))
    }

    async fn start(options: ServerOptions) -> Result<Self, OpenError> {
        let (links, metrics) = (options.links.clone(), Arc::clone(&options.metrics));
        let forwarder = Forwarder::new(links, options.rpc_hold_timeout, metrics);
        let tasks = Tasks::default();
        let (standby, replica) = Standby::open(options, forwarder.clone(), tasks.clone()).await?;
        let admission = ServerAdmission::start(&replica, &tasks).await?;
        exclusions::start(&replica, &tasks);
        let ca = Arc::new(CaManager::new(replica.clone()));
        let peerings = PeeringManager::new(replica.clone(), ca.clone(), tasks.clone());
        let sessions = Arc::new(SessionManager::new(replica.clone()));
        let proxies = Arc::new(ProxyStatuses::new(replica.clone(), peerings.overlay()));
        let queries = Arc::new(QueryEngine::new(
            replica.clone(),
            peerings.overlay(),
            peerings.replies.clone(),
            proxies.clone(),
        ));
        let peerings = peerings.with_leader_view(queries.leader_view());
        let tokens = TokenWriter::new(replica.clone());
        let logins = Arc::new(LoginManager::new(replica.clone(), tokens.clone()));
        let self_registration = SelfRegistration::new(replica.clone());
        let initial_state =
            Arc::new(InitialState::new(replica.clone(), self_registration.clone(), ca.clone()));
        let probe = Arc::new(ServerProbe::new(
            replica.clone(),
            self_registration.clone(),
            admission.clone(),
        ));
        let autopilot = Arc::new(Autopilot::new(replica.clone(), probe.clone()));
        let status = StatusReporter::new(
            replica.clone(),
            initial_state.clone(),
            autopilot.clone(),
            peerings.clone(),
        );
        let restorer = Arc::new(SnapshotRestorer::new(
            replica.clone(),
            forwarder.clone(),
            tasks.clone(),
            self_registration.clone(),
            initial_state.clone(),
            peerings.clone(),
        ));
        let operations = Arc::new(OperationRouter {
            replica: replica.clone(),
            coordinates: CoordinateBatcher::default(),
            standby,
            admission,
            proxies: proxies.clone(),
            acl_objects: AclObjectWriter::new(replica.clone(), logins.clone()),
            tokens,
            logins,
            ca: ca.clone(),
            peerings: peerings.clone(),
            sessions: sessions.clone(),
            autopilot: autopilot.clone(),
        });
        operations.standby.start(peerings.clone());
        let acl = Arc::new(AclResolver::new(replica.clone()));
        let executor = Executor::new(
            replica.clone(),
            acl.clone(),
            operations.clone(),
            status.clone(),
            queries.leader_view(),
        );
        let tunnel_reports = executor.tunnel_reports.clone();
        let backend = Arc::new(LocalBackend {
            replica: replica.clone(),
            acl,
            queries: queries.clone(),
            barrier: ReadBarrier::new(replica.clone(), forwarder.clone()),
            forwarder: forwarder.clone(),
            operations,
            executor,
            status: status.clone(),
            peerings: peerings.clone(),
            saver: SnapshotSaver::new(replica.clone()),
            restorer: restorer.clone(),
        });
        backend.maintain_caches(&tasks);
        let client = ClusterClient::local(backend.clone());
        let rpc_service =
            Arc::new(RpcService { backend, pages: client.pages(), probe: probe.clone() });
        let leader_tasks = LeaderTasks {
            replica: replica.clone(),
            tasks: tasks.clone(),
            initial_state: initial_state.clone(),
            self_registration: self_registration.clone(),
            autopilot,
            sessions: sessions.clone(),
            ca: ca.clone(),
            peerings: peerings.clone(),
            restorer,
            tunnel_reports,
        };
        leader_tasks.start();
        if PlantedBug::OldLeaderExpiresSessions.is_planted() {
            tasks.spawn(forward_planted_expiries(sessions.clone(), client.clone()));
        }
        bootstrap::start(&replica, &probe, &tasks);
        recovery::start(&replica, &tasks);
        peerings.start();
        let stop = tasks.clone();
        tasks.spawn(async move { proxies.run(&forwarder, &stop).await });
        Ok(Self {
            departure: Departure::new(replica.clone(), probe),
            status,
            replica,
            tasks,
            client,
            rpc_service,
            ca,
            peerings,
            self_registration,
            initial_state,
            sessions,
            queries,
        })
    }

    /// Returns a client that sends its requests to this server.
    pub fn cluster(&self) -> ClusterClient {
        self.client.clone()
    }

    pub fn standby(&self) -> &Standby {
        &self.rpc_service.backend.operations.standby
    }

    /// Returns the handler for the server RPC port.
    pub fn rpc_handler(&self) -> Arc<dyn rpc::Handler> {
        self.rpc_service.clone()
    }

    /// Waits for the next revision of the gossip keys, for this server's own agent.
    pub fn fetch_keyring(
        &self,
        request: crate::FetchKeyring,
    ) -> BoxFuture<'_, Result<crate::KeyringOffer, RpcError>> {
        Box::pin(async move { self.rpc_service.key_source().serve(&request, None).await })
    }

    /// Returns the findings about server admission. Meaningful only on the leader.
    pub fn admission_findings(&self) -> Vec<troubleshoot::report::Finding> {
        self.rpc_service.backend.operations.admission.findings()
    }

    /// Returns the findings about servers that wait for approval. Meaningful only on the leader.
    pub fn approval_findings(&self) -> Vec<troubleshoot::report::Finding> {
        self.rpc_service.backend.operations.admission.approval_findings()
    }

    /// Returns the requests for connections from other nodes, which the agent carries out. Only the
    /// first call's receiver gets any.
    pub fn dial_requests(&self) -> raft::rt::channel::mpsc::Receiver<crate::DialRequest> {
        self.replica.options().links.node_dials.subscribe()
    }

    /// Tells the leader the status of the proxies without an agent whose streams this server holds.
    ///
    /// # Errors
    /// Fails if no leader responds, or the leader runs a release without such reports.
    pub fn report_streams(
        &self,
        reports: Vec<ReportProxies>,
    ) -> BoxFuture<'_, Result<(), RpcError>> {
        let backend = &self.rpc_service.backend;
        Box::pin(backend.operations.proxies.send_streams(&backend.forwarder, reports))
    }

    /// Returns the services for the gRPC ports. The listener may be plaintext or TLS.
    pub fn grpc_routes(&self) -> Routes {
        grpc::routes(&self.peerings)
    }

    /// Returns the certificate that the gRPC listener presents. It is empty until the CA is
    /// initialized.
    pub fn certificate(&self) -> &Arc<PeeringCertificate> {
        self.ca.certificate()
    }

    /// Returns the status of the Vault CA provider, if this server leads and the CA uses Vault.
    pub fn vault_status(&self) -> Option<model::connect::VaultStatus> {
        self.ca.vault_status()
    }

    pub fn options(&self) -> &ServerOptions {
        self.replica.options()
    }

    /// Returns this server's catalog node.
    pub fn local_node(&self) -> Node {
        self.self_registration.local_node()
    }

    /// Returns the latest published version of the store.
    pub fn store(&self) -> Arc<Store> {
        self.replica.store()
    }

    /// Subscribes to the versions of the store that are published from now on.
    pub fn commits(&self) -> raft::Subscription {
        self.replica.consensus().subscribe()
    }

    /// Returns `None` until this server belongs to a cluster.
    pub fn cluster_id(&self) -> Option<raft::ClusterId> {
        self.replica.consensus().identity().cluster_id
    }

    /// Returns `true` if no Raft log existed at startup and a new one was created.
    pub fn has_new_log(&self) -> bool {
        self.replica.consensus().has_new_log()
    }

    /// Waits until the cluster has a leader, and this server has applied every acknowledged write.
    ///
    /// # Errors
    ///
    /// [`RpcError::NoLeader`] after [`ServerOptions::rpc_hold_timeout`].
    pub async fn wait_ready(&self) -> Result<(), RpcError> {
        self.client.wait_ready().await
    }

    /// Waits until the cluster has a leader, which has written the initial state or has logged why
    /// it could not.
    pub fn initialized(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.initial_state.initialized())
    }

    /// Returns the number of sessions with a running TTL timer.
    pub fn ttl_session_count(&self) -> usize {
        self.sessions.ttl_session_count()
    }

    /// Returns the number of blocking queries that are waiting for a change.
    pub fn blocked_readers(&self) -> u64 {
        self.queries.blocked_readers()
    }

    /// Returns the number of distinct rows and ranges that are watched.
    pub fn watched_keys(&self) -> usize {
        self.queries.watched_keys()
    }

    /// Returns the current shared result of a query, without ACL checks.
    ///
    /// # Errors
    /// See [`crate::AnyResult::downcast`].
    pub fn cached_result<Q: Query>(
        &self,
        query: &Q,
    ) -> Result<Arc<CachedResult<Q::Output>>, RpcError> {
        self.queries.cached_result(query).downcast()
    }

    /// Returns this server's own view of Raft.
    pub fn local_status(&self) -> LocalStatus {
        self.status.local_status()
    }

    /// Returns [`LocalStatus::last_contact`] without computing the rest of the status.
    pub fn store_age(&self) -> Option<Duration> {
        self.status.store_age()
    }

    /// Returns the servers in the latest Raft configuration, each with `true` if it is a voter.
    pub fn raft_servers(&self) -> Vec<(raft::ServerInfo, bool)> {
        self.replica.consensus().configuration()
    }

    /// Returns this server's part in the comparisons of the servers' state.
    pub fn comparisons(&self) -> raft::Comparisons {
        self.replica.consensus().comparisons()
    }

    /// Returns `true` while this server's state differs from the majority's. Nothing may then be
    /// answered from [`Self::store`].
    pub fn is_quarantined(&self) -> bool {
        self.replica.consensus().is_quarantined()
    }

    /// Returns the reason why this server rejects writes, such as a full disk.
    pub fn write_failure(&self) -> Option<String> {
        self.replica.write_failure()
    }

    /// Waits until Raft has stopped for a cause that the next start repairs.
    pub fn restart_needed(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.replica.consensus().restart_needed())
    }

    /// Prepares a planned stop: a leader hands its role to another voter, and keeps its vote. Logs
    /// a failure, and returns within seconds.
    pub fn step_down(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.departure.step_down())
    }

    /// Checks that the other voters would have a quorum after [`Self::leave`].
    ///
    /// # Errors
    /// [`RpcError::Conflict`] if too few of them respond.
    pub fn check_leave(&self) -> BoxFuture<'_, Result<(), RpcError>> {
        Box::pin(self.departure.check_leave())
    }

    /// Transfers leadership and waits until this server is removed from the Raft configuration. The
    /// only server of a cluster stays in it, so that it can start again.
    ///
    /// # Errors
    /// Fails like [`Self::check_leave`], or if no leader removes this server in time. The server
    /// may then stop nevertheless, and counts as failed.
    pub fn leave(&self) -> BoxFuture<'_, Result<(), RpcError>> {
        Box::pin(self.departure.leave())
    }

    /// Signals the server's tasks to stop, which closes peering streams so that listeners can
    /// drain.
    pub fn stop_streams(&self) {
        self.tasks.stop();
    }

    /// Ends streams and leader tasks, then closes the log.
    pub fn shutdown(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.standby().shutdown().await;
            self.tasks.shutdown().await;
            // Skip Raft's shutdown after a rollback, because its final snapshot would go into the
            // directory that now belongs to Consul.
            if !self.replica.gate().is_retired() {
                self.replica.consensus().shutdown().await;
            }
        })
    }
}

async fn forward_planted_expiries(sessions: Arc<SessionManager>, client: ClusterClient) {
    loop {
        for command in sessions.planted_expiries().await {
            drop(client.command(&Caller::Server, command).await);
        }
    }
}
