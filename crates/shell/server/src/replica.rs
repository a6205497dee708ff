//! The local replica of the state, and the path for committing to it.
//!
//! [`Replica`] is the only dependency that all server components share. It reads the latest store,
//! waits for leadership, and commits commands through the local Raft node. It checks no ACLs and
//! never forwards: a leader task or a peering stream that outlives its term must fail instead of
//! writing through the next leader. Forwarding belongs in [`crate::ClusterClient`].
//!
//! A commit waits up to `rpc_hold_timeout` until this server is the leader and has applied all
//! earlier entries, and again until the cluster has agreed on the command's version. The store
//! caches replies by request ID, so a command that is committed twice under one ID is applied once.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use metrics::Metrics;
use model::{Str, Timestamp};
use raft::{
    Consensus, OpenError, Storage,
    clock::Clock,
    rt::{self, Instant},
    watch::Registration,
};
use state::{Accepted, Command, Dependency, Reader, Reply, RequestId, Store};

use crate::{RpcError, ServerOptions, command_metrics::metric_name};

/// A handle to the local Raft node and its store. Clones share them.
#[derive(Clone, Debug)]
pub(crate) struct Replica {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    options: ServerOptions,
    consensus: Consensus,
    /// Time of this server's last election, in milliseconds on the replica's clock; 0 before the
    /// first.
    leader_since: AtomicU64,
}

impl Replica {
    /// Opens the log and restores the store. Does not wait for an election.
    pub(crate) async fn open(options: ServerOptions) -> Result<Self, OpenError> {
        let storage = match &options.data_dir {
            Some(directory) => Storage::Directory(directory.clone()),
            None => Storage::Memory,
        };
        let address = options.server_address();
        let mut consensus = raft::Options::new(storage, address);
        // Raise the command size limit to fit the largest value plus the command's overhead. Never
        // go below the default limit, because other commands rely on it.
        let max_bytes = options.max_value_bytes.saturating_add(raft::COMMAND_OVERHEAD_BYTES);
        consensus.max_command_bytes = consensus.max_command_bytes.max(max_bytes);
        consensus.metrics = Arc::clone(&options.metrics);
        let consensus = Consensus::open(consensus).await?;
        Ok(Self {
            shared: Arc::new(Shared { options, consensus, leader_since: AtomicU64::default() }),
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
        self.wait_ready().await?;
        if command.since() > self.store().apply_version() {
            Box::pin(self.wait_for_apply_version(command.since())).await;
        }
        let (name, start) = (metric_name(&command), rt::now());
        // Boxed because commands are large and this future is embedded in the future of every
        // caller.
        let reply = Box::pin(self.consensus().propose(request, command)).await;
        let elapsed = rt::now().saturating_duration_since(start);
        if reply.is_ok() {
            self.metrics().count("raft.apply");
            self.metrics().measure("raft.commitTime", elapsed);
        }
        if let Some(name) = name {
            self.metrics().measure(name, elapsed);
        }
        Ok(reply?.into_result()?)
    }

    /// Waits up to `rpc_hold_timeout` for the cluster's apply version to reach `version`. A new
    /// cluster agrees on its apply version shortly after its first election.
    async fn wait_for_apply_version(&self, version: u32) {
        let mut changes = self.consensus().subscribe();
        let agreed = async {
            while self.store().apply_version() < version && changes.next().await.is_some() {}
        };
        // On a timeout the proposal fails with an error that names both versions.
        drop(rt::timeout_at(rt::now() + self.options().rpc_hold_timeout, agreed).await);
    }

    /// Waits until this server is the leader and has applied every acknowledged write.
    async fn wait_ready_until(&self, deadline: Instant) -> Result<(), RpcError> {
        Ok(self.consensus().ready(deadline).await?)
    }

    /// Waits until this server is the leader and has applied every acknowledged write.
    ///
    /// # Errors
    /// [`RpcError::NoLeader`] after [`crate::ServerOptions::rpc_hold_timeout`].
    pub(crate) async fn wait_ready(&self) -> Result<(), RpcError> {
        if self.consensus().is_ready() {
            return Ok(());
        }
        // Boxed so that this future's memory is freed before a blocking query starts its long wait.
        Box::pin(self.wait_ready_until(rt::now() + self.options().rpc_hold_timeout)).await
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

    /// Returns the wall-clock time, which can move backwards.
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

    /// Records that this server has just been elected leader.
    pub(crate) fn record_election(&self) {
        self.metrics().count("raft.state.candidate");
        self.metrics().count("raft.state.leader");
        self.shared.leader_since.store(self.clock().millis(), Ordering::Relaxed);
    }

    /// Returns the time of this server's last election.
    pub(crate) fn leader_since(&self) -> Timestamp {
        match self.shared.leader_since.load(Ordering::Relaxed) {
            0 => Timestamp(0),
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

/// Derives a version 4 UUID from a request ID.
pub(crate) fn uuid_from_request(RequestId(high, low): RequestId) -> Str {
    let bytes = ((u128::from(high) << 64) | u128::from(low)).to_be_bytes();
    uuid::Builder::from_random_bytes(bytes).into_uuid().to_string().into()
}
