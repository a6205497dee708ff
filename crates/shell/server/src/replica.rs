//! The local replica of the state, and the path for committing to it.
//!
//! [`Replica`] is the only dependency that all server components share. It reads the latest store,
//! waits for leadership, and commits commands through the local Raft node. It checks no ACLs and
//! never forwards: a leader task or a peering stream that outlives its term must fail instead of
//! writing through the next leader. Forwarding belongs in [`crate::ClusterClient`].
//!
//! A commit waits up to `rpc_hold_timeout` until this server is the leader and has applied all
//! earlier entries, and again until the cluster has agreed on the command's version. It fails as
//! soon as another server leads. The store caches replies by request ID, so a command that is
//! committed twice under one ID is applied once.

pub(crate) mod accessor;
mod command_metrics;
mod directory;
pub(crate) mod gate;
pub(crate) mod raft_transport;
mod trial;

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use metrics::Metrics;
use model::{Str, Timestamp, cluster_time::ClusterTime};
use raft::{
    Consensus, OpenError, ServerInfo, Storage,
    clock::Clock,
    rt::{self, Instant},
    watch::Registration,
};
use state::{Accepted, ApplyError, Command, Dependency, Reader, Reply, RequestId, Store};

use self::{
    command_metrics::metric_name, directory::ServerDirectory, gate::Gate,
    raft_transport::RaftTransport,
};
use crate::{Bootstrap, RpcError, ServerOptions};

/// The source of a server's first state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// The server may start an empty cluster.
    Own,
    /// Unless the log has a state, the server waits for an imported one.
    Import,
    /// Like `Import`, while `raft/` still holds Consul's data.
    Consul,
}

/// A handle to the local Raft node and its store. Clones share them.
#[derive(Clone, Debug)]
pub(crate) struct Replica {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    options: ServerOptions,
    consensus: Consensus,
    directory: ServerDirectory,
    gate: Gate,
    /// Time of this server's last election, in milliseconds on the replica's clock; 0 before the
    /// first.
    leader_since: AtomicU64,
}

impl Replica {
    /// Opens the log and restores the store. Does not wait for an election.
    pub(crate) async fn open(options: ServerOptions, origin: Origin) -> Result<Self, OpenError> {
        let storage = match &options.data_dir {
            Some(directory) if origin == Origin::Consul => Storage::Standby(directory.clone()),
            Some(directory) => Storage::Directory(directory.clone()),
            None => Storage::Memory,
        };
        let address = options.server_address();
        let mut consensus = raft::Options::new(storage, address);
        // Raise the command size limit to fit the largest value plus the command's overhead. Never
        // go below the default limit, because other commands rely on it.
        let max_bytes = options.max_value_bytes.saturating_add(raft::COMMAND_OVERHEAD_BYTES);
        consensus.max_command_bytes = consensus.max_command_bytes.max(max_bytes);
        consensus.apply_version =
            consensus.apply_version.min(options.max_apply_version.unwrap_or(u32::MAX));
        consensus.upgrade_hook = options.links.upgrade_hook.clone();
        consensus.metrics = Arc::clone(&options.metrics);
        let directory = ServerDirectory::new(options.links.gossip.members());
        let rpc = options.links.rpc.clone();
        consensus.transport = Arc::new(RaftTransport { rpc, directory: directory.clone() });
        consensus.node_id = options.node_id.clone();
        consensus.node_name = options.node_name.clone();
        consensus.bootstrap = options.bootstrap == Bootstrap::Alone && origin == Origin::Own;
        consensus.expects_other_servers = matches!(options.bootstrap, Bootstrap::Expect(2..));
        consensus.raft_multiplier = options.raft_multiplier;
        consensus.snapshot_schedule = options.snapshot_schedule.clone();
        let consensus = Consensus::open(consensus).await?;
        Ok(Self {
            shared: Arc::new(Shared {
                gate: Gate::new(origin == Origin::Own || !consensus.configuration().is_empty()),
                options,
                consensus,
                directory,
                leader_since: AtomicU64::default(),
            }),
        })
    }

    /// Commits a command under a new request ID, for leader tasks and peering streams.
    pub(crate) async fn command(&self, command: Command) -> Result<Accepted, RpcError> {
        self.commit(rt::request_id(), command).await
    }

    /// Commits a command. The change is durable on return. A repeated request ID returns the
    /// earlier reply.
    ///
    /// # Errors
    /// [`RpcError::Rejected`] if the store rejects the command, or another variant if the commit
    /// fails.
    pub(crate) async fn commit(
        &self,
        request: RequestId,
        command: Command,
    ) -> Result<Accepted, RpcError> {
        let accessor =
            accessor::current().filter(|_| state::changes::needs_accessor(&self.store(), &command));
        self.commit_attempt(request, None, &command, accessor).await
    }

    /// Like [`Self::commit`]. If an earlier attempt may have been applied, `repeated_after` is a
    /// store index from before the first attempt.
    pub(crate) async fn commit_attempt(
        &self,
        request: RequestId,
        repeated_after: Option<u64>,
        command: &Command,
        accessor: Option<Str>,
    ) -> Result<Accepted, RpcError> {
        self.wait_ready().await.map_err(|error| self.defer_to_successor(error))?;
        if command.since() > self.store().apply_version() {
            Box::pin(self.wait_for_apply_version(command.since())).await;
        }
        let (name, start) = (metric_name(command), rt::now());
        // Boxed because this future is large and is embedded in the future of every caller.
        let reply =
            Box::pin(self.consensus().propose_retry(request, command, repeated_after, accessor))
                .await;
        let elapsed = rt::now().saturating_duration_since(start);
        if reply.is_ok() {
            self.metrics().count("raft.apply");
            self.metrics().measure("raft.commitTime", elapsed);
        }
        if let Some(name) = name {
            self.metrics().measure(name, elapsed);
        }
        match reply.map_err(|error| self.defer_to_successor(error.into()))?.into_result() {
            // Report a rollback's freeze as `Unavailable`, so that imports and anti-entropy retry.
            // Unlike other rejections, a freeze is temporary.
            Err(error @ ApplyError::Frozen) => Err(RpcError::Unavailable(error.to_string())),
            result => Ok(result?),
        }
    }

    /// Turns `Unavailable` into `NoLeader` if this server's disk has failed and another server
    /// takes over, so that the write is held and retried there.
    fn defer_to_successor(&self, error: RpcError) -> RpcError {
        match error {
            RpcError::Unavailable(_) if self.consensus().is_handing_over() => RpcError::NoLeader,
            error => error,
        }
    }

    /// Waits up to `rpc_hold_timeout` for the cluster's apply version to reach `version`. A new
    /// cluster agrees on its apply version shortly after its first election.
    pub(crate) async fn wait_for_apply_version(&self, version: u32) {
        let mut changes = self.consensus().subscribe();
        let agreed = async {
            while self.store().apply_version() < version && changes.next().await.is_some() {}
        };
        // On a timeout the proposal fails with an error that names both versions.
        drop(rt::timeout_at(rt::now() + self.options().rpc_hold_timeout, agreed).await);
    }

    /// Waits until this server is the leader and has applied every acknowledged write.
    async fn wait_ready_until(&self, deadline: Instant) -> Result<(), RpcError> {
        let successor = async {
            loop {
                let changed = self.leader_changed();
                match self.other_leader() {
                    Some(leader) => break leader.address,
                    None => changed.await,
                }
            }
        };
        tokio::select! {
            biased;
            ready = self.consensus().ready(deadline) => Ok(ready?),
            leader = successor => Err(RpcError::NotLeader { leader }),
        }
    }

    /// Waits until this server is the leader and has applied every acknowledged write.
    ///
    /// # Errors
    /// [`RpcError::NoLeader`] after [`crate::ServerOptions::rpc_hold_timeout`], or
    /// [`RpcError::NotLeader`] as soon as another server leads.
    pub(crate) async fn wait_ready(&self) -> Result<(), RpcError> {
        if self.consensus().is_ready() {
            return Ok(());
        }
        // Boxed so that this future's memory is freed before a blocking query starts its long wait.
        Box::pin(self.wait_ready_until(rt::now() + self.options().rpc_hold_timeout)).await
    }

    /// Identifies the history of `store`. Returns `None` during the replay of the log, whose past
    /// deletions of namespaces an agent would take for new ones.
    pub(crate) fn tenancy_history(&self, store: &Store) -> Option<Str> {
        let consensus = self.consensus();
        let is_current = consensus.is_ready() || (consensus.is_caught_up() && !self.is_alone());
        let log = consensus.identity().cluster_id.filter(|_| is_current)?;
        let ca = store.ca_state().map(|ca| ca.cluster_id.clone()).unwrap_or_default();
        Some(model::acl::fingerprint(&format!("{log}/{ca}/{}", store.restored_at())))
    }

    /// Returns the leader if it is known and is another server.
    pub(crate) fn other_leader(&self) -> Option<ServerInfo> {
        self.consensus().leader().filter(|leader| leader.node_id != self.options().node_id)
    }

    /// Resolves when the leader changes after this call. Never resolves once Raft has stopped.
    pub(crate) fn leader_changed(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut leader = self.consensus().watch_leader();
        leader.mark_unchanged();
        async move {
            if leader.changed().await.is_err() {
                std::future::pending().await
            }
        }
    }

    /// Waits until the Raft entry at `index` is applied.
    ///
    /// # Errors
    /// [`RpcError::Unavailable`] at `deadline`.
    pub(crate) async fn wait_applied(&self, index: u64, deadline: Instant) -> Result<(), RpcError> {
        let applied = rt::timeout_at(deadline, self.consensus().wait_applied(index)).await;
        applied.map_err(|_| {
            let reason = self.consensus().write_failure();
            let reason = match reason.as_deref() {
                Some(reason) => reason,
                None if state::restore::has_staged_restore(&self.store()) => {
                    "it is applying a snapshot restore"
                }
                None => "it is still catching up",
            };
            RpcError::Unavailable(format!(
                "server {} is behind the leader: {reason}; use another agent or a stale read",
                self.options().node_name
            ))
        })
    }

    /// Like [`Self::wait_applied`], for a [`Store::index`], which is what clients and client agents
    /// see.
    pub(crate) async fn wait_for_store_index(
        &self,
        index: u64,
        deadline: Instant,
    ) -> Result<(), RpcError> {
        loop {
            let applied = self.consensus().applied_index();
            if self.store().index() >= index {
                // The store is visible a moment before the results that it outdates are dropped.
                return self.wait_applied(self.consensus().applied_index(), deadline).await;
            }
            self.wait_applied(applied + 1, deadline).await?;
        }
    }

    /// Returns `true` if this server is the only voter, so that no other server can lead.
    pub(crate) fn is_alone(&self) -> bool {
        self.consensus().is_sole_voter()
    }

    /// Fails while this server's state differs from the majority's.
    pub(crate) fn check_not_quarantined(&self) -> Result<(), RpcError> {
        if !self.consensus().is_quarantined() {
            return Ok(());
        }
        Err(RpcError::Unavailable(format!(
            "the state of server {} differs from the other servers, so it serves no reads until it \
             has repaired itself; use another agent",
            self.options().node_name
        )))
    }

    pub(crate) fn gate(&self) -> &Gate {
        &self.shared.gate
    }

    pub(crate) fn directory(&self) -> &ServerDirectory {
        &self.shared.directory
    }

    /// Returns the latest published version of the store.
    pub(crate) fn store(&self) -> Arc<Store> {
        self.consensus().store()
    }

    pub(crate) fn consensus(&self) -> &Consensus {
        &self.shared.consensus
    }

    pub(crate) fn clock(&self) -> &Clock {
        self.consensus().clock()
    }

    /// Returns the time by the clocks of a majority of the voters.
    pub(crate) fn cluster_time(&self) -> ClusterTime {
        self.clock().cluster_time()
    }

    /// Returns this server's wall-clock time, which can move backwards. To set or check a deadline,
    /// use [`Self::cluster_time`].
    pub(crate) fn now(&self) -> Timestamp {
        self.clock().wall()
    }

    pub(crate) fn options(&self) -> &ServerOptions {
        &self.shared.options
    }

    pub(crate) fn metrics(&self) -> &Metrics {
        &self.options().metrics
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.consensus().leadership().borrow().is_leader
    }

    /// Like [`Self::is_leader`], but also `true` during a short lapse of the lease.
    pub(crate) fn holds_term(&self) -> bool {
        self.consensus().leadership().borrow().holds_term
    }

    /// Returns the reason why this server cannot write, such as a full or stalled disk.
    pub(crate) fn write_failure(&self) -> Option<String> {
        self.consensus().write_failure().map(|reason| reason.to_string())
    }

    /// Records that this server has just been elected leader.
    pub(crate) fn record_election(&self) {
        self.metrics().count("raft.state.candidate");
        self.metrics().count("raft.state.leader");
        self.shared.leader_since.store(self.clock().millis(), Ordering::Relaxed);
    }

    /// Returns the time of this server's last election.
    pub(crate) fn leader_since(&self) -> Timestamp {
        match self.shared.leader_since.load(Ordering::Relaxed) {
            // Use the current time if the leader's task has not recorded the election yet.
            0 => self.now(),
            since => {
                Timestamp::from_millis(since.saturating_add_signed(self.clock().wall_offset()))
            }
        }
    }

    /// Returns `true` if this request's command has been applied.
    ///
    /// # Errors
    /// The store's error, if it rejected the command.
    pub(crate) fn is_applied(&self, request: RequestId) -> Result<bool, RpcError> {
        match self.store().cached_reply(request).cloned().map(Reply::into_result) {
            None => Ok(false),
            Some(accepted) => Ok(accepted?.is_success()),
        }
    }

    /// Runs `read` and watches the rows that it accessed. Returns the value, its index and the
    /// watch registration.
    ///
    /// If the store changed before the watch was registered, `read` runs a second time so that the
    /// change is not missed. If the second run accesses different rows, the registration is
    /// returned in the fired state, because retrying until the store is stable might never end on a
    /// busy server.
    pub(crate) fn read_and_watch<T>(
        &self,
        read: impl Fn(&Reader<'_>) -> T,
    ) -> (T, u64, Registration) {
        let store = self.store();
        let (value, index, dependencies) = read_tracked(&store, &read);
        let registration = self.consensus().watchers().register(&dependencies);
        let latest = self.store();
        if Arc::ptr_eq(&store, &latest) {
            return (value, index, registration);
        }
        drop(value);
        let (value, index, new_dependencies) = read_tracked(&latest, &read);
        if new_dependencies != dependencies {
            registration.fire();
        }
        (value, index, registration)
    }
}

/// Runs `read` and returns its value, index and dependencies.
pub(crate) fn read_tracked<T>(
    store: &Store,
    read: impl Fn(&Reader<'_>) -> T,
) -> (T, u64, Vec<Dependency>) {
    let reader = Reader::new(store);
    let value = read(&reader);
    let (index, dependencies) = reader.finish();
    (value, index, dependencies)
}

/// Derives a version 4 UUID from a request ID. The derivation is one-way: accessor IDs are not
/// secret, and a request that reused the ID of a token's creation would be answered with that
/// token.
pub(crate) fn uuid_from_request(RequestId(high, low): RequestId) -> Str {
    let id = ((u128::from(high) << 64) | u128::from(low)).to_be_bytes();
    let digest = model::acl::hmac(&id, b"object ID");
    let bytes = std::array::from_fn(|position| digest[position]);
    uuid::Builder::from_random_bytes(bytes).into_uuid().to_string().into()
}
