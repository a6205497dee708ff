//! Performs the actions of [`migration::Cutover`] on a standby.

use std::{collections::BTreeSet, net::SocketAddr, sync::Arc, time::Duration};

use config::AgentConfig;
use migration::{Action, ConsulServer, Cutover, Event, Observation, Voter};
use model::standby::{ServerPhase, ServerReport};
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

use super::{
    consul_servers::Connections,
    coordinator::{Coordinator, Session},
};

const IDLE_INTERVAL: Duration = Duration::from_millis(250);
/// Interval at which a prepared standby polls the servers. It is short, because it adds to the time
/// for which the cutover pauses writes.
const PREPARED_INTERVAL: Duration = Duration::from_millis(50);
const MIN_BACKOFF: Duration = Duration::from_millis(500);
const MAX_BACKOFF: Duration = Duration::from_secs(3);
const ROOTS_INTERVAL: Duration = Duration::from_secs(5);
/// Time after the fence for which requests are held. Stale reads are never held.
const MAX_HOLD: Duration = Duration::from_secs(30);

/// Runs for the life of the server.
pub(crate) async fn run(coordinator: &Coordinator, config: watch::Receiver<Arc<AgentConfig>>) {
    tokio::join!(cut_over(coordinator), report_settings(coordinator, config));
}

/// Keeps the settings that would fail a rollback in this server's report.
async fn report_settings(coordinator: &Coordinator, mut config: watch::Receiver<Arc<AgentConfig>>) {
    loop {
        let settings = config.borrow_and_update().settings.foreign_to_consul();
        coordinator.standby.set_foreign_settings(settings);
        if config.changed().await.is_err() {
            return;
        }
    }
}

/// Runs until the server is no longer a standby.
async fn cut_over(coordinator: &Coordinator) {
    let driver = Driver {
        coordinator,
        machine: Cutover::new(coordinator.standby.report().address),
        connections: Connections::new(),
        reports: Vec::new(),
        imported: None,
        fenced_at: None,
        leaderless_since: None,
    };
    tokio::select! {
        () = driver.run() => {}
        () = follow_roots(coordinator) => {}
    }
    coordinator.update(|session| *session = Session::default());
    coordinator.relay().set_stale_source(None);
    coordinator.standby.hold_requests(false);
    coordinator.standby.set_reported_leader(None);
}

/// Keeps trusting Consul's current Connect roots, so that client agents with a certificate from
/// `auto_encrypt` can connect before the state is imported.
async fn follow_roots(coordinator: &Coordinator) {
    let mut trusted = Vec::new();
    let mut interval = PREPARED_INTERVAL;
    loop {
        if let Some(roots) = coordinator.consul.roots().await.filter(|roots| *roots != trusted) {
            trusted.clone_from(&roots);
            coordinator.standby.set_consul_roots(roots);
        }
        // Retry quickly at first, because this server may not have joined the gossip pool yet.
        sleep(interval).await;
        interval = ROOTS_INTERVAL.min(interval * 3 / 2);
    }
}

struct Driver<'c> {
    coordinator: &'c Coordinator,
    machine: Cutover,
    connections: Connections,
    /// Proconsul's servers, as of the last observation.
    reports: Vec<ServerReport>,
    imported: Option<server::Imported>,
    fenced_at: Option<Instant>,
    leaderless_since: Option<Instant>,
}

impl Driver<'_> {
    async fn run(mut self) {
        let standby = &self.coordinator.standby;
        let mut action = Action::Observe;
        while matches!(standby.phase(), ServerPhase::Standby | ServerPhase::Joining) {
            let event = Box::pin(self.perform(action)).await.unwrap_or_else(Event::Failed);
            action = self.machine.handle(event);
            self.publish();
        }
    }

    async fn perform(&mut self, action: Action) -> Result<Event, String> {
        let Coordinator { standby, consul, .. } = self.coordinator;
        let token = self.coordinator.token();
        match action {
            Action::Observe => {}
            Action::Wait if token.is_some() => sleep(PREPARED_INTERVAL).await,
            Action::Wait => sleep(IDLE_INTERVAL).await,
            Action::BackOff => {
                sleep(rand::random_range(MIN_BACKOFF..MAX_BACKOFF)).await;
                if self.machine.is_fenced() {
                    self.coordinator.recheck_token().await;
                }
            }
            Action::ConfirmLeader(address) => {
                return consul.read_consistently(address).await.map(|()| Event::LeaderConfirmed);
            }
            Action::Copy { source, imported } => {
                let token = token.unwrap_or_default();
                let (index, state) = self.coordinator.copy(source, &token, imported).await?;
                tracing::info!(%source, index, "took a snapshot of Consul's last leader");
                self.imported = state.or_else(|| self.imported.take());
                return Ok(Event::Copied { index });
            }
            Action::Commit { source, voters } => {
                self.commit(source, &voters).await?;
                standby.serving().await;
            }
        }
        let (reports, servers) =
            tokio::join!(standby.survey(), consul.probe(&mut self.connections));
        self.reports = reports;
        self.coordinator.relay().set_stale_source(self.stale_source(&servers));
        // Count a leader without a majority as lost, although it takes seconds to step down.
        let is_leaderless =
            !servers.iter().any(|it| it.is_leader && servers.len() > it.peers.len() / 2);
        self.leaderless_since =
            is_leaderless.then(|| self.leaderless_since.unwrap_or_else(Instant::now));
        let is_prepared = self.coordinator.token().is_some();
        Ok(Event::Observed(Observation::new(is_prepared, &self.reports, servers)))
    }

    /// Returns the Consul server with the latest state, unless Proconsul's state has replaced it.
    fn stale_source(&self, servers: &[ConsulServer]) -> Option<SocketAddr> {
        let source = self.machine.source();
        let latest =
            servers.iter().max_by_key(|it| (it.term, it.is_leader, Some(it.address) == source));
        let is_outdated = self.reports.iter().any(|it| it.phase.is_serving() && it.has_log);
        latest.filter(|_| !is_outdated).map(|server| server.address)
    }

    async fn commit(&mut self, source: SocketAddr, voters: &BTreeSet<Voter>) -> Result<(), String> {
        let token = self.coordinator.token().unwrap_or_default();
        let mut imported = self.imported.take().ok_or("no snapshot has been imported")?;
        let mut reports = self.reports.clone();
        reports.retain(|report| voters.contains(&Voter::of(report)));
        self.coordinator.check_voters(source, &token, &reports).await?;
        imported.token = token;
        let losses = imported.losses.clone();
        let formed = self.coordinator.standby.form(imported, reports).await;
        formed.map_err(|error| format!("failed to form the cluster: {error}"))?;
        self.coordinator.set_losses(losses);
        Ok(())
    }

    fn publish(&mut self) {
        let standby = &self.coordinator.standby;
        let now = Instant::now();
        if !self.machine.is_copying() {
            self.imported = None;
        }
        if self.machine.is_fenced() && self.fenced_at.is_none() {
            tracing::info!("a majority of the servers are standbys, so Consul accepts no writes");
            self.fenced_at = Some(now);
        } else if !self.machine.is_fenced() && standby.phase() == ServerPhase::Standby {
            self.fenced_at = None;
        }
        // Once a standby is prepared, hold requests as soon as Consul has no leader. Consul loses
        // its quorum when the next server stops, which may be long before that server is a standby.
        let is_prepared = self.reports.iter().any(|it| it.cutover.is_prepared);
        let paused_at = self.fenced_at.or_else(|| self.leaderless_since.filter(|_| is_prepared));
        standby.hold_requests(paused_at.is_some_and(|start| now < start + MAX_HOLD));
        let source = self.machine.source();
        // Report a leader only while a prepared standby follows it, because a readiness probe that
        // passes lets an orchestrator restart the next server.
        let is_ready = !self.machine.is_fenced()
            && self.reports.iter().any(|it| it.cutover.is_prepared && it.cutover.source == source);
        standby.set_reported_leader(source.filter(|_| is_ready).map(|it| it.to_string()));
        let problem = self.machine.problem().filter(|_| !standby.is_serving());
        self.coordinator.update(|session| {
            if let Some(problem) = problem.filter(|_| session.problem.as_deref() != problem) {
                tracing::warn!(
                    "the cutover cannot proceed: {problem}; see `consul migrate status`"
                );
            }
            session.source = source;
            session.problem = problem.map(str::to_owned);
        });
    }
}
