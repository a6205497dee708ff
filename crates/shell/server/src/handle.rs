//! The server itself: what runs in it, and how it carries out commands. Answering questions is in
//! `read`, operations are in `operation`.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use metrics::Metrics;
use model::{Timestamp, connect::CaState, peering::PeeringSwitch};
use pki::PeeringCertificate;
use raft::{Consensus, OpenError, Storage, clock::Clock};
use state::{Accepted, Command, RequestId, Store, TableId};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use crate::{
    RpcError, ServerOptions,
    answer_cache::AnswerCache,
    command_metrics::name_of,
    identities::Identities,
    provider_keys::ProviderKeys,
    rt::{self, Instant},
    session_timers::SessionTimers,
    signing_pace::Pace,
    streams::Registry,
};

/// Maximum number of archives that are written at once; further requests wait. Each holds a thread
/// and a version of the store.
const MAX_CONCURRENT_SAVES: usize = 8;

/// A running server. Clones share it.
#[derive(Clone, Debug)]
pub struct Server {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    options: ServerOptions,
    consensus: Consensus,
    streams: Registry,
    session_timers: SessionTimers,
    answers: AnswerCache,
    identities: Identities,
    certificate: Arc<PeeringCertificate>,
    /// Cancelled once the first leader has tried to write what every cluster has.
    initialised: CancellationToken,
    /// Since when this server leads; 0 before it has.
    leads_since: AtomicU64,
    /// How many readers wait for a change.
    waiting: AtomicU64,
    signing: Pace,
    provider_keys: ProviderKeys,
    /// Held by the restore that is under way: there is one at a time.
    restoring: Arc<rt::channel::Mutex<()>>,
    /// Limits the number of archives that are written at once.
    saving: Arc<rt::channel::Semaphore>,
    tasks: TaskTracker,
    stopping: CancellationToken,
}

impl Server {
    /// Opens the store and starts the duties. The server answers once it leads, which takes a
    /// moment.
    ///
    /// # Errors
    /// When the data directory is in use, damaged, or cannot be written.
    pub async fn open(options: ServerOptions) -> Result<Self, OpenError> {
        let storage = match &options.data_dir {
            Some(directory) => Storage::Directory(directory.clone()),
            None => Storage::Memory,
        };
        let address = options.server_address();
        let mut consensus = raft::Options::new(storage, address);
        // A command is more than a value, and values are not all that is written.
        let largest = options.max_value_bytes.saturating_add(raft::ROOM_BESIDE_VALUE);
        consensus.max_command_bytes = consensus.max_command_bytes.max(largest);
        consensus.metrics = Arc::clone(&options.metrics);
        let consensus = Consensus::open(consensus).await?;
        let server = Self {
            shared: Arc::new(Shared {
                identities: Identities::new(&options),
                options,
                consensus,
                streams: Registry::default(),
                session_timers: SessionTimers::default(),
                answers: AnswerCache::default(),
                certificate: Arc::new(PeeringCertificate::new()),
                initialised: CancellationToken::new(),
                leads_since: AtomicU64::default(),
                waiting: AtomicU64::default(),
                signing: Pace::default(),
                provider_keys: ProviderKeys::default(),
                restoring: Arc::default(),
                saving: Arc::new(rt::channel::Semaphore::new(MAX_CONCURRENT_SAVES)),
                tasks: TaskTracker::new(),
                stopping: CancellationToken::new(),
            }),
        };
        server.start_duties();
        Ok(server)
    }

    /// Carries out a command on this server's own behalf, for a duty or a stream with a peer.
    pub(crate) async fn command(&self, command: Command) -> Result<Accepted, RpcError> {
        self.commit(rt::request_id(), command).await
    }

    /// Carries out one command through the log. When it returns, the change is on disk. If the same
    /// request was carried out before, it only returns the earlier answer.
    ///
    /// # Errors
    /// [`RpcError::Rejected`] when the store refuses the command, and others when the log could not
    /// take it.
    pub(crate) async fn commit(
        &self,
        request: RequestId,
        command: Command,
    ) -> Result<Accepted, RpcError> {
        self.ready_soon().await?;
        if command.since() > self.store().apply_version() {
            Box::pin(self.agreed_soon(command.since())).await;
        }
        let (name, began) = (name_of(&command), rt::now());
        // Boxed, because a command is large, and every duty and every door has this inside.
        let reply = Box::pin(self.consensus().propose(request, command)).await;
        let took = rt::now().saturating_duration_since(began);
        if reply.is_ok() {
            self.metrics().count("raft.apply");
            self.metrics().measure("raft.commitTime", took);
        }
        if let Some(name) = name {
            self.metrics().measure(name, took);
        }
        Ok(reply?.accepted()?)
    }

    /// Waits until the cluster has agreed on commands of this version, but not longer than the
    /// configured `hold`. A new cluster does so a moment after it has a leader.
    async fn agreed_soon(&self, version: u32) {
        let mut changes = self.consensus().subscribe();
        let agreed = async {
            while self.store().apply_version() < version && changes.next().await.is_some() {}
        };
        // Without an agreement the command is refused, with both versions.
        drop(rt::timeout_at(rt::now() + self.options().hold, agreed).await);
    }

    /// The CA. A new cluster makes it a moment after it has a leader: waits for it, but not longer
    /// than the configured `hold`.
    pub(crate) async fn ca_soon(&self) -> Result<Arc<CaState>, RpcError> {
        let mut changes = self.consensus().subscribe_to(&[TableId::Ca]);
        let made =
            async { while self.store().ca_state().is_none() && changes.next().await.is_some() {} };
        if self.options().connect {
            drop(rt::timeout_at(rt::now() + self.options().hold, made).await);
        }
        let none = || RpcError::Unavailable("CA has not finished initializing".into());
        self.store().ca_state().ok_or_else(none)
    }

    pub(crate) fn answers(&self) -> &AnswerCache {
        &self.shared.answers
    }

    pub(crate) fn identities(&self) -> &Identities {
        &self.shared.identities
    }

    /// The options with which the server was started.
    pub fn options(&self) -> &ServerOptions {
        &self.shared.options
    }

    /// The newest published version of the store.
    pub fn store(&self) -> Arc<Store> {
        self.consensus().store()
    }

    /// Whether peering is on: as configured or, without a setting, if the store has peerings.
    pub fn peering_enabled(&self) -> bool {
        match self.options().peering {
            PeeringSwitch::On => true,
            PeeringSwitch::Off => false,
            PeeringSwitch::Unset => self.store().has_peerings(),
        }
    }

    /// `ip:port` of the leader, when there is one.
    pub fn leader_address(&self) -> Option<String> {
        self.consensus().leader_address()
    }

    /// Whether this server leads.
    pub fn is_leader(&self) -> bool {
        self.consensus().leadership().borrow().is_leader
    }

    /// The certificate that the gRPC listener presents. It is empty until there is a CA.
    pub fn certificate(&self) -> &Arc<PeeringCertificate> {
        &self.shared.certificate
    }

    /// Ends streams with peers, so that listeners can drain.
    pub fn stop_streams(&self) {
        self.shared.stopping.cancel();
    }

    /// Ends streams, duties and the log, in this order.
    pub async fn shutdown(&self) {
        self.shared.stopping.cancel();
        self.shared.tasks.close();
        self.shared.tasks.wait().await;
        self.consensus().shutdown().await;
    }

    pub(crate) fn consensus(&self) -> &Consensus {
        &self.shared.consensus
    }

    pub(crate) fn streams(&self) -> &Registry {
        &self.shared.streams
    }

    /// How many sessions end if nobody renews them.
    pub fn sessions_with_an_end(&self) -> usize {
        self.session_timers().count()
    }

    /// When sessions end that nobody renews.
    pub(crate) fn session_timers(&self) -> &SessionTimers {
        &self.shared.session_timers
    }

    pub(crate) fn clock(&self) -> &Clock {
        self.consensus().clock()
    }

    /// Who may have a service's certificate signed now.
    pub(crate) fn signing(&self) -> &Pace {
        &self.shared.signing
    }

    /// The keys with which providers of auth methods sign.
    pub(crate) fn provider_keys(&self) -> &ProviderKeys {
        &self.shared.provider_keys
    }

    /// Who holds this restores an archive, or removes what another restore has left.
    pub(crate) fn restoring(&self) -> &Arc<rt::channel::Mutex<()>> {
        &self.shared.restoring
    }

    pub(crate) fn saving(&self) -> &Arc<rt::channel::Semaphore> {
        &self.shared.saving
    }

    /// Wall time: it follows the machine's clock, also backwards.
    pub fn now(&self) -> Timestamp {
        self.clock().wall()
    }

    /// Whether this start found no Raft log and created one.
    pub fn has_new_log(&self) -> bool {
        self.consensus().has_new_log()
    }

    /// A latch: see [`Self::initialised`].
    pub(crate) fn initialisation(&self) -> &CancellationToken {
        &self.shared.initialised
    }

    /// What this agent counts and measures.
    pub(crate) fn metrics(&self) -> &Metrics {
        &self.options().metrics
    }

    /// How many readers wait for a change.
    pub fn waiting_readers(&self) -> u64 {
        self.shared.waiting.load(Ordering::Relaxed)
    }

    /// Counts a reader as waiting until the result is dropped.
    pub(crate) fn reader_waits(&self) -> Waiting<'_> {
        self.shared.waiting.fetch_add(1, Ordering::Relaxed);
        Waiting(&self.shared.waiting)
    }

    /// Remembers the time as that of this server's election.
    pub(crate) fn leads_from_now(&self) {
        self.metrics().count("raft.state.candidate");
        self.metrics().count("raft.state.leader");
        self.shared.leads_since.store(self.clock().millis(), Ordering::Relaxed);
    }

    /// When this server was elected last.
    pub(crate) fn leads_since(&self) -> Timestamp {
        match self.shared.leads_since.load(Ordering::Relaxed) {
            0 => Timestamp(0),
            since => Timestamp::from_millis(since.saturating_add_signed(self.clock().behind())),
        }
    }

    /// Resolves when the server stops.
    pub(crate) async fn stopping(&self) {
        self.shared.stopping.cancelled().await;
    }

    /// Runs a task that [`Self::shutdown`] waits for.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        rt::spawn(self.shared.tasks.track_future(task));
    }

    /// Waits until this server leads and has applied every write that was acknowledged before.
    pub(crate) async fn ready(&self, deadline: Instant) -> Result<(), RpcError> {
        Ok(self.consensus().ready(deadline).await?)
    }

    /// Waits until this server leads and has applied every write that was acknowledged before, but
    /// not longer than the configured `hold`.
    ///
    /// # Errors
    /// [`RpcError::NoLeader`] after [`crate::ServerOptions::hold`].
    pub async fn ready_soon(&self) -> Result<(), RpcError> {
        if self.consensus().is_ready() {
            return Ok(());
        }
        // Boxed so that its memory is freed before the long wait for rows.
        Box::pin(self.ready(rt::now() + self.options().hold)).await
    }
}

/// A reader that waits, and counts as long as this is there.
pub(crate) struct Waiting<'s>(&'s AtomicU64);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}
