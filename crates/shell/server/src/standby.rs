//! A server's life cycle during a migration from or to Consul.
//!
//! A server that has no data of its own, but finds Consul's or an import file, is a *standby*. It
//! runs with an empty log, which never bootstraps, and the replica's gate keeps all requests from
//! its store. The modules below lead through the values of [`ServerPhase`]:
//!
//! - `form` sets Consul's data aside, and forms or joins a cluster with an imported state.
//! - `import` decodes that state, and finds the voters if no cutover names them.
//! - `rehearsal` checks the preconditions of a rollback.
//! - `rollback` freezes the cluster and replaces each server's log with an export.
//! - `directory` makes each step on the disk survive a crash.
//!
//! A server takes every decision from its own disk and from the reports of other servers, which it
//! requests at their addresses in gossip.

mod authority;
mod directory;
mod form;
mod import;
mod rehearsal;
mod rollback;

use std::{
    io,
    net::SocketAddr,
    sync::{Arc, OnceLock},
    time::Duration,
};

use futures_util::{StreamExt, future::BoxFuture, stream};
use model::{
    member::{Member, Members},
    standby::{ForeignSetting, Readiness, ServerPhase, ServerReport},
};
use parking_lot::Mutex;
use raft::{
    OpenError,
    rt::{self, channel, channel::watch},
};
use serde::{Serialize, de::DeserializeOwned};
use state::TableId;

use crate::{
    RpcError, ServerOptions,
    forward::{Failure, Forwarder},
    membership::server_probe::other_servers,
    peers::PeeringManager,
    replica::{Origin, Replica, gate::GateState},
    tasks::Tasks,
};
use directory::{Directories, Layout};

pub use authority::ConsulAuthority;
pub use directory::has_consul_data;
pub(crate) use form::INVITE;
pub use import::Imported;
pub use rollback::{BeginRollback, CancelRollback};

/// Method that takes nothing and returns a [`ServerReport`].
pub(crate) const REPORT: &str = "standby.report";

const REPORT_TIMEOUT: Duration = Duration::from_secs(2);
const MAX_CONCURRENT_CALLS: usize = 32;
const ROUND_INTERVAL: Duration = Duration::from_millis(200);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// This server's part in a migration. Every server has one, and clones share it.
#[derive(Clone, Debug)]
pub struct Standby(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    replica: Replica,
    forwarder: Forwarder,
    /// The tasks that need Raft, which a rollback stops.
    server_tasks: Tasks,
    tasks: Tasks,
    /// Held from the request for a report until the decision based on it is on the disk.
    decision: channel::Mutex<()>,
    facts: Mutex<Facts>,
    /// Set by [`Standby::start`], because it needs the replica that [`Standby::open`] returns.
    peerings: OnceLock<PeeringManager>,
    consul_roots: watch::Sender<Vec<String>>,
}

#[derive(Debug, Default)]
struct Facts {
    layout: Layout,
    invited: Vec<u64>,
    import_index: Option<u64>,
    /// Number of servers that the last decoded import file needs. While fewer servers respond, the
    /// file is not decoded again.
    import_minimum: usize,
    reported_leader: Option<String>,
    readiness: Readiness,
    authority: Option<Arc<dyn ConsulAuthority>>,
    problem: Option<String>,
    foreign_settings: Option<Vec<ForeignSetting>>,
    began_rollback: bool,
    /// Set on a retired server while another one serves Consul's agents until the end.
    is_draining: bool,
}

impl Standby {
    /// Recovers the data directory and opens the replica in it.
    pub(crate) async fn open(
        options: ServerOptions,
        forwarder: Forwarder,
        server_tasks: Tasks,
    ) -> Result<(Self, Replica), OpenError> {
        let mut facts = Facts::default();
        if let Some(path) = options.data_dir.clone().filter(|_| !rt::is_simulated()) {
            let node_id = options.node_id.clone();
            let recovered = rt::run_blocking(move || {
                let import_index = import::file_index(&path);
                match Directories(path.clone()).recover(&node_id) {
                    Ok(layout) => Ok(Facts { layout, import_index, ..Facts::default() }),
                    Err(source) => Err(OpenError::Io { action: "open", path, source }),
                }
            });
            facts = recovered.await.map_err(|error| OpenError::Start(error.to_string()))??;
        }
        let origin = match facts.layout {
            Layout { is_consul: true, .. } => Origin::Consul,
            Layout { expects_import: true, .. } => Origin::Import,
            _ => Origin::Own,
        };
        let replica = Replica::open(options, origin).await?;
        let shared = Shared {
            replica: replica.clone(),
            forwarder,
            server_tasks,
            tasks: Tasks::default(),
            decision: channel::Mutex::default(),
            facts: Mutex::new(facts),
            peerings: OnceLock::new(),
            consul_roots: watch::Sender::default(),
        };
        Ok((Self(Arc::new(shared)), replica))
    }

    pub(crate) fn start(&self, peerings: PeeringManager) {
        self.0.peerings.get_or_init(|| peerings);
        let this = self.clone();
        self.0.tasks.spawn(async move {
            tokio::select! {
                biased;
                () = this.0.tasks.stopping() => {}
                () = Box::pin(this.0.run()) => {}
            }
        });
    }

    pub(crate) async fn shutdown(&self) {
        self.0.tasks.shutdown().await;
    }

    pub fn phase(&self) -> ServerPhase {
        self.0.phase()
    }

    pub fn is_serving(&self) -> bool {
        self.0.replica.gate().is_open()
    }

    /// Returns `true` if this server can answer stale reads, as it also does between a rollback's
    /// export and the election of Consul's leader.
    pub fn is_readable(&self) -> bool {
        self.0.replica.gate().is_readable()
    }

    /// Returns `true` if a rollback is about to restart this server, and Consul's agents should
    /// move to the server that is restarted last.
    pub fn is_draining(&self) -> bool {
        self.0.facts.lock().is_draining
    }

    pub async fn serving(&self) {
        self.0.replica.gate().wait_for(|state| state == GateState::Open).await;
    }

    /// Resolves when a rollback ends this server's service.
    pub async fn retired(&self) {
        self.0.replica.gate().wait_for(|state| state == GateState::Retired).await;
    }

    /// Passes a request if this server has the cluster's data.
    ///
    /// # Errors
    /// [`RpcError::NoLeader`], at once unless [`Self::hold_requests`] is in effect.
    pub async fn admit(&self) -> Result<(), RpcError> {
        self.0.replica.gate().admit().await
    }

    /// Chooses between holding a standby's requests and failing them.
    pub fn hold_requests(&self, is_holding: bool) {
        self.0.replica.gate().set(if is_holding {
            GateState::Holding
        } else {
            GateState::Refusing
        });
    }

    /// Sets the PEM roots of Consul's CA, which a standby trusts for `auto_encrypt` clients.
    pub fn set_consul_roots(&self, roots: Vec<String>) {
        self.0.consul_roots.send_if_modified(|known| std::mem::replace(known, roots) != *known);
    }

    pub fn consul_roots(&self) -> watch::Receiver<Vec<String>> {
        self.0.consul_roots.subscribe()
    }

    /// Sets a standby's response to `/v1/status/leader`, which readiness probes test.
    pub fn set_reported_leader(&self, address: Option<String>) {
        self.0.facts.lock().reported_leader = address;
    }

    pub fn set_readiness(&self, readiness: Readiness) {
        self.0.facts.lock().readiness = readiness;
    }

    pub fn set_foreign_settings(&self, settings: Vec<ForeignSetting>) {
        self.0.facts.lock().foreign_settings = Some(settings);
    }

    pub(crate) fn reported_leader(&self) -> Option<String> {
        self.0.facts.lock().reported_leader.clone()
    }

    /// Returns `true` if other servers may write to `raft/`.
    pub(crate) fn owns_raft_directory(&self) -> bool {
        let gate = self.0.replica.gate();
        gate.is_open() || !gate.is_retired() && !self.0.facts.lock().layout.is_consul
    }

    pub fn report(&self) -> ServerReport {
        self.0.report()
    }

    /// Returns the reports of this server and of every other that responds, by name.
    pub fn survey(&self) -> BoxFuture<'_, Vec<ServerReport>> {
        Box::pin(self.0.survey())
    }
}

impl Shared {
    async fn run(&self) {
        let was_standby = !self.replica.gate().is_open();
        self.replica.options().links.gossip.set_standby(was_standby);
        if was_standby {
            tracing::warn!(
                "this server is a standby and serves nothing until it has the cluster's data; continue with `consul migrate status`, or provide a snapshot with `consul migrate import`"
            );
            tokio::join!(self.find_cluster(), self.open_when_current());
        }
        if self.facts.lock().layout.expects_import {
            match self.on_disk(Directories::finish_import).await {
                Ok(true) if !was_standby => tracing::warn!(
                    "renamed import.snap to import.snap.old, because this server has data of its own; to replace that data, use `consul snapshot restore`"
                ),
                finished => self.set_problem(finished.err()),
            }
            let mut facts = self.facts.lock();
            (facts.import_index, facts.reported_leader) = (None, None);
        }
        let mut changes = self.replica.consensus().watch_tables(&[TableId::Migration]);
        while self.phase() != ServerPhase::Exported {
            let is_pending = self.advance_rollback().await;
            self.set_problem(is_pending.clone().err());
            match is_pending {
                Ok(false) if changes.next().await.is_none() => return,
                Ok(false) => {}
                Ok(true) => rt::sleep(ROUND_INTERVAL).await,
                Err(_) => rt::sleep(RETRY_INTERVAL).await,
            }
        }
        self.serve_until_consul_leads().await;
    }

    fn phase(&self) -> ServerPhase {
        let (gate, facts) = (self.replica.gate(), self.facts.lock());
        match &facts.layout {
            Layout { is_consul: true, export: Some(_), .. } => ServerPhase::Exported,
            Layout { is_consul: true, .. } => ServerPhase::Standby,
            // A staged export implies a freeze, even if a restarted store has not replayed it yet.
            Layout { export: Some(_), .. } if gate.is_open() || gate.is_retired() => {
                ServerPhase::Frozen
            }
            _ if !gate.is_open() => ServerPhase::Joining,
            _ if state::migration::frozen(&self.replica.store()).is_some() => ServerPhase::Frozen,
            _ => ServerPhase::Active,
        }
    }

    fn report(&self) -> ServerReport {
        let (options, store) = (self.replica.options(), self.replica.store());
        // Read `invited` before the identity. Otherwise an attempt to form the cluster could end in
        // between, and be reported as ended but with an outdated `has_log`.
        let invited = self.facts.lock().invited.clone();
        let (identity, phase) = (self.replica.consensus().identity(), self.phase());
        let former_servers = state::migration::former_servers(&store);
        let facts = self.facts.lock();
        ServerReport {
            name: options.node_name.clone(),
            node_id: options.node_id.clone(),
            address: SocketAddr::new(options.advertise, options.server_port),
            raft_id: identity.server.raft_id,
            phase,
            has_log: identity.has_log || identity.cluster_id.is_some(),
            has_leader: self.replica.consensus().has_leader(),
            is_voter: identity.voters.iter().any(|voter| voter.raft_id == identity.server.raft_id),
            cutover: facts.readiness.clone(),
            invited,
            former_servers: if self.replica.is_leader() { former_servers.into() } else { vec![] },
            import_index: facts.import_index,
            export: facts.layout.export.as_ref().map(|export| export.rollback.id.clone()),
            problem: facts.problem.clone(),
            foreign_settings: facts.foreign_settings.clone(),
            began_rollback: facts.began_rollback,
        }
    }

    async fn survey(&self) -> Vec<ServerReport> {
        let ask = |member: Member| async move { self.ask(&member).await.ok() };
        let responses = stream::iter(self.other_servers()).map(ask).buffered(MAX_CONCURRENT_CALLS);
        let responses: Vec<_> = responses.collect().await;
        let mut reports: Vec<_> = responses.into_iter().flatten().chain([self.report()]).collect();
        reports.sort_by(|a, b| a.name.cmp(&b.name));
        reports
    }

    fn members(&self) -> Members {
        self.replica.options().links.gossip.members().borrow().clone()
    }

    fn other_servers(&self) -> Vec<Member> {
        let options = self.replica.options();
        other_servers(&options.links.gossip.members(), &options.node_name)
    }

    /// Requests a report, and checks that it describes the member that was asked.
    async fn ask(&self, member: &Member) -> Result<ServerReport, RpcError> {
        let address = member.server_address().ok_or(RpcError::NoServers)?;
        let report: ServerReport = self.call(address, REPORT, &(), REPORT_TIMEOUT).await?;
        if report.name != member.name || member.node_id() != Some(&report.node_id) {
            return Err(RpcError::Unavailable(format!("{address} belongs to another server")));
        }
        Ok(ServerReport { address, ..report })
    }

    /// Calls `method` on another server, which need not be admitted. Fails with
    /// [`RpcError::Unavailable`] if there is no response.
    async fn call<T: DeserializeOwned>(
        &self,
        address: SocketAddr,
        method: &'static str,
        request: &impl Serialize,
        timeout: Duration,
    ) -> Result<T, RpcError> {
        let call = self.forwarder.call_unproven(address, method, request);
        match rt::timeout_at(rt::now() + timeout, call).await {
            Ok(Ok((response, _))) => Ok(response),
            Ok(Err(Failure::Failed(error))) => Err(error),
            Ok(Err(Failure::NotSent(it) | Failure::Lost(it))) => Err(RpcError::Unavailable(it)),
            Err(_) => Err(RpcError::Unavailable(format!("{address} does not respond"))),
        }
    }

    async fn on_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Directories) -> io::Result<T> + Send + 'static,
    ) -> Result<T, RpcError> {
        let path = self.replica.options().data_dir.clone().ok_or_else(|| {
            RpcError::InvalidRequest("this server has no data directory; set data_dir".into())
        })?;
        let done = rt::run_blocking(move || {
            work(&Directories(path.clone())).map_err(|error| {
                let has_fix = error.kind() == io::ErrorKind::CrossesDevices;
                let fix = if has_fix { "" } else { "; check its free space and permissions" };
                RpcError::Internal(format!("failed to update {}: {error}{fix}", path.display()))
            })
        });
        done.await.map_err(|error| RpcError::internal(&error))?
    }

    fn set_problem(&self, problem: Option<RpcError>) {
        let problem = problem.map(|error| error.to_string());
        let previous = std::mem::replace(&mut self.facts.lock().problem, problem.clone());
        if let Some(problem) = problem.filter(|it| Some(it) != previous.as_ref()) {
            tracing::warn!("migration: {problem}");
        }
    }
}
