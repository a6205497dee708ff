//! The backend of a client agent, which has no store and sends requests to a server
//! (docs/internals/client-agents.md). The methods are documented on [`crate::ClusterClient`].

mod cache;
mod entry;
mod options;
mod reads;
mod servers;
mod tokens;
mod upstream;
mod view;
mod write_rate;
pub(crate) mod writes;

use std::{sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use model::tenancy_version::TenancyVersion;
use model::{Caller, Tenancy, Timestamp, TxnError, TxnOperation};
use parking_lot::Mutex;
use raft::rt;
use state::{Accepted, ApplyError, Command, ExecuteRequest, validation::validate_txn};

use self::{
    entry::{Entry, Snapshot},
    reads::Reads,
    servers::Servers,
    tokens::Tokens,
    upstream::Upstream,
    view::View,
    writes::RemoteWrites,
};
use crate::{
    AnyResult, ArchiveUpload, ClusterStatus, Consistency, Identity, Operation, Outcome,
    PreviewRequest, PreviewResponse, ReadOptions, RestoreOptions, RpcError, SaveArchive,
    SavedArchive, ServerHealth, TxnOutcome, WithMeta,
    archives::RestoreMode,
    bounded_cache::SWEEP_INTERVAL,
    read::{
        message::{Payload, ReadMeta, Subject, Target},
        rpc_query::{DecodeOutput, ListedQuery},
    },
    tasks::Tasks,
};

pub use options::{ClientOptions, RpcLimits};

/// Time for which a result stays subscribed after a synchronous read, such as a DNS lookup.
const LOOKUP_HOLD: Duration = Duration::from_secs(600);
/// Time for which a result stays subscribed after a `?cached` read, as in Consul.
const CACHED_HOLD: Duration = Duration::from_secs(3 * 24 * 3_600);

#[derive(Debug)]
pub(crate) struct RemoteBackend {
    upstream: Arc<Upstream>,
    view: Arc<View>,
    reads: Arc<Reads>,
    tokens: Tokens,
    writes: RemoteWrites<Servers>,
    last_status: Mutex<ClusterStatus>,
    tasks: Tasks,
}

impl RemoteBackend {
    pub(crate) fn start(options: &ClientOptions) -> Arc<Self> {
        let (upstream, tasks) = (Arc::new(Upstream::new(options)), Tasks::default());
        let view = View::new(Arc::clone(&upstream));
        let backend = Arc::new(Self {
            reads: Reads::new(Arc::clone(&upstream), Arc::clone(&view), tasks.clone()),
            tokens: Tokens::new(Arc::clone(&upstream), options),
            writes: RemoteWrites::new(upstream.forwarder.clone(), upstream.servers.clone()),
            last_status: Mutex::default(),
            upstream,
            view,
            tasks,
        });
        let metrics = &options.metrics;
        metrics.register_cache("agent_results", &backend, |it| it.reads.size());
        metrics.register_cache("encodings", &backend, |it| it.reads.budget.size());
        metrics.register_cache("agent_tokens", &backend, |it| it.tokens.size());
        metrics.register_cache("rules", &backend, |it| it.tokens.rules.size());
        backend.tasks.spawn(Arc::clone(&backend).maintain());
        backend
    }

    async fn maintain(self: Arc<Self>) {
        let sweep = async {
            loop {
                rt::sleep(SWEEP_INTERVAL).await;
                self.reads.sweep(&|secret| self.tokens.is_rejected(secret));
            }
        };
        tokio::select! {
            biased;
            () = self.tasks.stopping() => {}
            () = self.upstream.maintain(|| self.view.leader()?.parse().ok()) => {}
            () = self.view.follow() => {}
            () = self.tokens.maintain() => {}
            () = self.tokens.drop_unused(|| self.view.is_server_current()) => {}
            () = sweep => {}
        }
    }

    pub(crate) async fn shutdown(&self) {
        self.tasks.shutdown().await;
    }

    pub(crate) fn set_limits(&self, limits: RpcLimits) {
        self.upstream.set_limits(limits);
    }

    pub(crate) async fn prepare(&self, caller: &Caller) {
        self.tokens.prepare(caller).await;
    }

    pub(crate) fn server_replies(&self) -> u64 {
        self.upstream.replies()
    }

    pub(crate) async fn refresh_tenancies(&self) {
        self.view.refresh().await;
    }

    pub(crate) fn knows_tenancies(&self) -> bool {
        self.view.is_known()
    }

    pub(crate) const fn acls_enabled(&self) -> bool {
        self.tokens.is_enabled()
    }

    pub(crate) fn identify(&self, caller: &Caller) -> Result<Arc<Identity>, RpcError> {
        self.tokens.identify(caller)
    }

    pub(crate) async fn query(
        &self,
        caller: &Caller,
        query: &dyn ListedQuery,
        options: ReadOptions,
    ) -> Result<WithMeta<AnyResult>, RpcError> {
        // Every result is cached, so that a later stale read at a lagging server cannot go back.
        let entry = self.reads.entry(self.target(caller, query), query.decoder())?;
        self.read(caller, &entry, options).await.map(with_meta)
    }

    pub(crate) fn query_page<'a>(
        &'a self,
        caller: &'a Caller,
        page: Payload,
        decode: DecodeOutput,
        options: ReadOptions,
    ) -> BoxFuture<'a, Result<WithMeta<AnyResult>, RpcError>> {
        Box::pin(async move {
            let entry =
                self.reads.entry(self.upstream.target(caller, Subject::Page(page)), decode)?;
            self.read(caller, &entry, options).await.map(with_meta)
        })
    }

    pub(crate) fn keep_cached(&self, caller: &Caller, query: &dyn ListedQuery) {
        // The read that follows reports a query that cannot be encoded.
        if let Ok(entry) = self.reads.entry(self.target(caller, query), query.decoder()) {
            self.reads.hold(&entry, CACHED_HOLD);
        }
    }

    pub(crate) fn query_stale(
        &self,
        caller: &Caller,
        query: &dyn ListedQuery,
    ) -> Result<AnyResult, RpcError> {
        let entry = self.reads.find(&self.target(caller, query))?.ok_or(RpcError::NotCached)?;
        let is_allowed = |held: &entry::Held| {
            held.interrupted_for.is_none() || self.tokens.allows_held_results(caller)
        };
        let held = entry.held().filter(is_allowed).ok_or(RpcError::NotCached)?;
        entry.extend_hold(LOOKUP_HOLD);
        Ok(held.snapshot.result)
    }

    pub(crate) async fn fetch_stale(
        &self,
        caller: &Caller,
        query: &dyn ListedQuery,
    ) -> Result<AnyResult, RpcError> {
        let entry = self.reads.entry(self.target(caller, query), query.decoder())?;
        let snapshot = self.read(caller, &entry, ReadOptions::STALE).await?;
        self.reads.hold(&entry, LOOKUP_HOLD);
        Ok(snapshot.result)
    }

    /// Each execution has its own order of instances, so a held result serves only while no server
    /// watches it.
    pub(crate) fn execute_stale(
        &self,
        caller: &Caller,
        execution: &ExecuteRequest,
    ) -> Result<AnyResult, RpcError> {
        let unseeded = ExecuteRequest { seed: 0, ..execution.clone() };
        let held = self.reads.find(&self.target(caller, &unseeded))?.and_then(|entry| entry.held());
        let is_outage = held.and_then(|held| held.interrupted_for) > Some(upstream::SILENCE);
        if is_outage { self.query_stale(caller, &unseeded) } else { Err(RpcError::NotCached) }
    }

    pub(crate) async fn fetch_execution(
        &self,
        caller: &Caller,
        execution: &ExecuteRequest,
    ) -> Result<AnyResult, RpcError> {
        let unseeded = ExecuteRequest { seed: 0, ..execution.clone() };
        let decode = execution.decoder();
        let entry = Arc::new(Entry::new(self.target(caller, execution), decode));
        match self.read(caller, &entry, ReadOptions::STALE).await {
            Ok(snapshot) => {
                let fallback = self.reads.entry(self.target(caller, &unseeded), decode)?;
                self.reads.hold(&fallback, LOOKUP_HOLD);
                Ok(snapshot.result)
            }
            Err(error) if error.is_retry_safe() => {
                self.query_stale(caller, &unseeded).or(Err(error))
            }
            Err(error) => Err(error),
        }
    }

    pub(crate) async fn command(
        &self,
        caller: &Caller,
        mut command: Command,
    ) -> Result<Accepted, RpcError> {
        // Validate here as well, because a leader of an earlier release has fewer rules.
        command.validate(None)?;
        let changes_acls = matches!(command, Command::Acl(_));
        let changes_tenancies = matches!(
            command,
            Command::PartitionPut { .. }
                | Command::PartitionDelete { .. }
                | Command::NamespacePut { .. }
                | Command::NamespaceDelete { .. }
        );
        self.upstream.write_rate.record();
        let accepted = {
            // Pinned here, because `supervise` reserves space for its argument twice.
            let write = std::pin::pin!(self.writes.command(caller, command));
            self.upstream.supervise(write).await?
        };
        if changes_acls || changes_tenancies {
            self.tokens.expire_all();
        }
        if changes_tenancies {
            Box::pin(self.view.refresh()).await;
        }
        Ok(accepted)
    }

    pub(crate) async fn operate(
        &self,
        caller: &Caller,
        operation: Operation,
    ) -> Result<Outcome, RpcError> {
        let changes_acls = matches!(operation, Operation::SetToken(_) | Operation::SetAclObject(_));
        let outcome = self.upstream.supervise(self.writes.operate(caller, operation)).await?;
        if changes_acls {
            self.tokens.expire_all();
        }
        Ok(outcome)
    }

    pub(crate) fn now(&self) -> Timestamp {
        self.upstream.now()
    }

    pub(crate) async fn status(&self) -> Result<ClusterStatus, RpcError> {
        let status = self.upstream.supervise(self.writes.status()).await?;
        self.last_status.lock().clone_from(&status);
        Ok(status)
    }

    pub(crate) fn known_status(&self) -> ClusterStatus {
        ClusterStatus {
            leader: self.view.leader(),
            peering: self.view.is_peering_enabled().unwrap_or(false),
            index: self.upstream.servers.position().seen,
            ..self.last_status.lock().clone()
        }
    }

    pub(crate) async fn raft_configuration(
        &self,
        caller: &Caller,
    ) -> Result<ClusterStatus, RpcError> {
        self.upstream.supervise(self.writes.raft_configuration(caller)).await
    }

    pub(crate) async fn server_health(
        &self,
        caller: &Caller,
    ) -> Result<Vec<ServerHealth>, RpcError> {
        self.upstream.supervise(self.writes.server_health(caller)).await
    }

    pub(crate) async fn preview(
        &self,
        caller: &Caller,
        request: PreviewRequest,
    ) -> Result<Box<PreviewResponse>, RpcError> {
        self.upstream.supervise(self.writes.preview(caller, request)).await
    }

    pub(crate) fn has_partition(&self, partition: &str) -> bool {
        self.view.has_partition(partition)
    }

    pub(crate) fn has_namespace(&self, tenancy: &Tenancy) -> bool {
        self.view.has_namespace(tenancy)
    }

    pub(crate) fn tenancy_version(&self, tenancy: &Tenancy) -> Option<TenancyVersion> {
        self.view.tenancy_version(tenancy)
    }

    pub(crate) fn require_partition(&self, partition: &str) -> Result<(), ApplyError> {
        self.view.require_partition(partition)
    }

    pub(crate) fn watch_default_denial(&self) -> rt::channel::watch::Receiver<bool> {
        self.view.denies_calls_by_default.subscribe()
    }

    pub(crate) fn require_peering(&self) -> Result<(), RpcError> {
        match self.view.is_peering_enabled() {
            Some(false) => Err(RpcError::peering_disabled()),
            _ => Ok(()),
        }
    }

    pub(crate) async fn wait_ready(&self) -> Result<(), RpcError> {
        self.upstream.supervise(self.writes.wait_ready()).await
    }

    pub(crate) async fn transact(
        &self,
        caller: &Caller,
        operations: Vec<TxnOperation>,
        consistency: Consistency,
    ) -> Result<Result<TxnOutcome, Vec<TxnError>>, RpcError> {
        validate_txn(&operations, None)?;
        self.upstream.supervise(self.writes.transact(caller, operations, consistency)).await
    }

    pub(crate) async fn save_archive(
        &self,
        caller: &Caller,
        params: SaveArchive,
    ) -> Result<SavedArchive, RpcError> {
        self.upstream.supervise(self.writes.save_archive(caller, params)).await
    }

    pub(crate) async fn begin_restore(
        &self,
        caller: &Caller,
        mode: RestoreMode,
    ) -> Result<ArchiveUpload, RpcError> {
        self.upstream.supervise(self.writes.begin_restore(caller, mode)).await
    }

    pub(crate) async fn finish_restore(
        &self,
        caller: &Caller,
        upload: ArchiveUpload,
        params: RestoreOptions,
    ) -> Result<Vec<String>, RpcError> {
        let warnings = self.writes.finish_restore(caller, upload, params).await?;
        self.tokens.expire_all();
        self.view.refresh().await;
        Ok(warnings)
    }

    fn target(&self, caller: &Caller, query: &dyn ListedQuery) -> Target {
        let target = self.upstream.target(caller, Subject::Query(query.to_request()));
        Target { accepts_delta: query.is_incremental(), ..target }
    }

    async fn read(
        &self,
        caller: &Caller,
        entry: &Arc<Entry>,
        options: ReadOptions,
    ) -> Result<Snapshot, RpcError> {
        self.reads.query(entry, options, &|| self.tokens.allows_held_results(caller)).await
    }
}

fn with_meta(snapshot: Snapshot) -> WithMeta<AnyResult> {
    let ReadMeta { version, known_leader, last_contact, at, now, filtered_by_acls, .. } =
        snapshot.meta;
    let age = i64::try_from((rt::now() - snapshot.received_at).as_nanos()).unwrap_or(i64::MAX);
    WithMeta {
        result: snapshot.result,
        index: version.index,
        known_leader,
        last_contact,
        at,
        now: Timestamp(now.0.saturating_add(age)),
        filtered_by_acls,
    }
}

#[cfg(test)]
mod tests;
