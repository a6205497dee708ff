//! Compares the servers' state, and repairs a server that differs from the majority.
//!
//! 1. The leader commits [`Command::CompareState`]. Each server keeps the store version at that
//!    index, and hashes it in the background while it applies later entries.
//! 2. The leader collects the digests, and sends all servers the result and the majority's digest.
//! 3. A server whose digest differs enters *quarantine*: it serves no reads and does not lead, but
//!    still stores entries and votes. [`repair`] replaces its store, which ends the quarantine.
//! 4. The next comparison raises the index of every query, so that blocking queries and caches drop
//!    what they had read from that server.

mod provenance;
mod quarantine;
mod repair;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures_util::future::join_all;
use model::{
    Timestamp,
    comparison::{
        Comparison, ComparisonState, ComparisonStatus, Divergence, ServerDigest, StateDigest,
        StateStatus, majority_digest,
    },
};
use openraft::{Raft, async_runtime::watch::WatchReceiver};
use parking_lot::Mutex;
use state::Command;

use self::{provenance::Provenance, quarantine::Quarantine, repair::Repairer};
use crate::{
    error::ProposeError,
    fork::ForkGuard,
    identity::ServerInfo,
    kept,
    leadership::ClusterView,
    log::LogStore,
    machine::StateMachine,
    membership::Configurator,
    message::{CompareRequest, CompareResponse, Majority},
    propose::Proposer,
    rt::{self, Instant, channel},
    types::TypeConfig,
};

/// Time between comparisons while all servers are equal, and the maximum otherwise.
const INTERVAL: Duration = Duration::from_secs(3_600);
/// Delay of the first comparison after a server's start or an upgrade.
const FIRST_DELAY: Duration = Duration::from_secs(60);
/// Delay after a result other than equal. It doubles while such results repeat.
const RETRY_DELAY: Duration = Duration::from_secs(10);
/// Interval at which the leader looks for servers that have asked for a comparison.
const REQUEST_INTERVAL: Duration = Duration::from_secs(1);
/// Time in which a server must apply and hash the compared version.
const DIGEST_TIMEOUT: Duration = Duration::from_secs(60);
/// Time for which a request waits for a digest before the response says that it is pending.
const POLL_WAIT: Duration = Duration::from_secs(2);
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout of the request for a quarantined server's record, for which a diagnosis waits.
const RECORD_TIMEOUT: Duration = Duration::from_secs(1);

/// The latest digest of this server, with the Raft index of its version.
type LocalDigest = (u64, Result<StateDigest, String>);

/// Every server keeps the schedule, so that a new leader continues it.
#[derive(Debug)]
struct Schedule {
    last: Option<Comparison>,
    /// Time of the last result that covered every server, or else of this server's start.
    completed_at: Instant,
    due_at: Instant,
    retry_delay: Duration,
    /// Set from a difference until a later comparison has raised the indexes after the repair.
    has_unsettled_difference: bool,
}

impl Schedule {
    fn record(&mut self, comparison: Comparison) {
        let delay = if comparison.status == ComparisonStatus::Equal {
            self.retry_delay = RETRY_DELAY;
            INTERVAL
        } else {
            let previous = self.last.as_ref().map(|last| last.status);
            if previous != Some(comparison.status) {
                self.retry_delay = RETRY_DELAY;
            }
            let delay = self.retry_delay;
            self.retry_delay = (delay * 2).min(INTERVAL);
            delay
        };
        self.due_at = rt::now() + delay;
        if comparison.is_complete() {
            self.completed_at = rt::now();
        }
        match comparison.status {
            ComparisonStatus::Equal => self.has_unsettled_difference = false,
            ComparisonStatus::Different => self.has_unsettled_difference |= comparison.has_majority,
            ComparisonStatus::Incomplete => {}
        }
        self.last = Some(comparison);
    }
}

pub(crate) struct Comparator {
    raft: Raft<TypeConfig, StateMachine>,
    view: Arc<ClusterView>,
    proposer: Proposer,
    configurator: Arc<Configurator>,
    repairer: Repairer,
    forks: Arc<ForkGuard>,
    pub(crate) provenance: Provenance,
    digest: channel::watch::Sender<LocalDigest>,
    schedule: Mutex<Schedule>,
    /// Wakes the leader when a result has moved the next comparison.
    rescheduled: channel::Notify,
    /// Held during a comparison, because a server keeps only its latest digest.
    comparing: channel::Mutex<()>,
}

impl Comparator {
    /// Resumes a quarantine that a restart has interrupted. Must precede the first election.
    pub(crate) fn new(
        raft: Raft<TypeConfig, StateMachine>,
        log: LogStore,
        machine: StateMachine,
        proposer: Proposer,
        configurator: Arc<Configurator>,
        forks: Arc<ForkGuard>,
    ) -> Self {
        let provenance = Provenance::new(machine.snapshots().clone());
        let view = configurator.network.view.clone();
        let quarantine = Quarantine::load(view.clone(), machine.snapshots().clone());
        let repairer = Repairer {
            raft: raft.clone(),
            log,
            machine,
            configurator: configurator.clone(),
            quarantine,
            saving: Arc::default(),
        };
        let schedule = Schedule {
            last: None,
            completed_at: rt::now(),
            due_at: rt::now() + FIRST_DELAY,
            retry_delay: RETRY_DELAY,
            has_unsettled_difference: false,
        };
        Self {
            raft,
            view,
            proposer,
            configurator,
            repairer,
            forks,
            provenance,
            digest: channel::watch::Sender::new((0, Err(String::new()))),
            schedule: Mutex::new(schedule),
            rescheduled: channel::Notify::new(),
            comparing: channel::Mutex::default(),
        }
    }

    /// Runs the background work until the task is aborted.
    pub(crate) async fn run(self: Arc<Self>) {
        tokio::join!(self.hash_marked_versions(), self.follow_schedule(), self.repairer.run());
    }

    pub(crate) fn state(&self) -> ComparisonState {
        let servers = self.configurator.servers();
        let is_member = |name: &str| servers.iter().any(|(server, _)| *server.name == *name);
        // No later result may ever replace this one, because a single server makes no comparisons.
        let last = self.schedule.lock().last.clone();
        let last = last.filter(|last| last.differing().all(|server| is_member(&server.name)));
        let directory = self.repairer.machine.snapshots().directory();
        ComparisonState {
            last,
            divergence: self.repairer.quarantine.divergence(),
            fork: self.forks.current(),
            saved_states: directory.map(|it| kept::saved_states(it)).unwrap_or_default(),
            damaged_files: directory.map(|it| kept::damaged_files(it)).unwrap_or_default(),
        }
    }

    /// Returns `true` if this server's state differs, but may be the right one.
    fn is_disputed(&self, comparison: &Comparison) -> bool {
        !comparison.has_majority
            && !self.provenance.is_copy()
            && comparison.differing().any(|server| server.name == self.view.local.name)
    }

    /// Prepares for a leader's snapshot to replace the store.
    pub(crate) async fn prepare_install(&self, index: u64) -> Result<(), String> {
        if self.repairer.lacks_copy() {
            return Err("its state differs, and it has yet to save a copy".into());
        }
        // The file of the dispute may be missing, or from an earlier one.
        let is_disputed = self.schedule.lock().last.as_ref().is_some_and(|it| self.is_disputed(it));
        if is_disputed {
            let saved = self.repairer.save_state().await;
            saved.map_err(|error| format!("its state differs, and it cannot save it: {error}"))?;
        }
        let recorded = self.provenance.record_copy(index).await;
        recorded.map_err(|error| format!("cannot receive a snapshot: {error}"))
    }

    pub(crate) fn complete_age(&self) -> Option<Duration> {
        let completed_at = self.schedule.lock().completed_at;
        let has_others = self.configurator.servers().len() > 1;
        has_others.then(|| rt::now().saturating_duration_since(completed_at))
    }

    pub(crate) async fn quarantined_servers(&self) -> BTreeMap<String, Divergence> {
        let mut statuses = self.configurator.replication();
        statuses.retain(|status| status.is_quarantined);
        let mut calls = Vec::new();
        for status in &statuses {
            let call = self.call(&status.server, CompareRequest::Divergence);
            calls.push(rt::timeout_at(rt::now() + RECORD_TIMEOUT, call));
        }
        let responses = join_all(calls).await;
        let mut records = BTreeMap::new();
        for (status, response) in statuses.iter().zip(responses) {
            if let Ok(Ok((CompareResponse::Divergence(Some(divergence)), _))) = response {
                records.insert(status.server.name.to_string(), divergence);
            }
        }
        records
    }

    #[cfg(any(test, feature = "test-util"))]
    pub(crate) const fn machine(&self) -> &StateMachine {
        &self.repairer.machine
    }

    async fn hash_marked_versions(&self) {
        loop {
            let (index, store) = self.view.publisher.take_marked().await;
            let hashed = rt::run_blocking(move || state::digest::compute(&store)).await;
            let digest = match hashed {
                Ok(digest) => digest.map_err(|error| format!("it cannot hash its state: {error}")),
                Err(_) => Err("it failed to hash its state".to_owned()),
            };
            drop(self.digest.send_replace((index, digest)));
        }
    }

    async fn follow_schedule(&self) {
        let mut leadership = self.view.leadership.clone();
        let mut metrics = self.raft.server_metrics();
        let mut served = BTreeMap::new();
        while leadership.wait_for(|now| now.is_leader).await.is_ok() {
            if metrics.borrow_and_update().membership_config.membership().nodes().count() <= 1 {
                if metrics.changed().await.is_err() {
                    return;
                }
                continue;
            }
            let due_at = self.schedule.lock().due_at;
            if !self.take_requests(&mut served) && rt::now() < due_at {
                let wake_at = due_at.min(rt::now() + REQUEST_INTERVAL);
                drop(rt::timeout_at(wake_at, self.rescheduled.notified()).await);
                continue;
            }
            self.schedule.lock().due_at = rt::now() + FIRST_DELAY;
            if let Err(error) = self.compare().await {
                tracing::debug!(%error, "failed to compare the servers' state; retrying");
            }
        }
    }

    /// Returns `true` if a server that is current has a request that is not in `served` yet.
    fn take_requests(&self, served: &mut BTreeMap<u64, u64>) -> bool {
        let local = self.view.local.raft_id;
        let followers = self.view.followers();
        served.retain(|raft_id, _| *raft_id == local || followers.contains_key(raft_id));
        let remote = followers.iter().filter_map(|(raft_id, follower)| {
            let (_, report) = follower.last_report.filter(|_| follower.matched.is_some())?;
            Some((*raft_id, report.comparison_request.filter(|_| report.age < REQUEST_INTERVAL)?))
        });
        let own = self.provenance.comparison_request().map(|request| (local, request));
        let mut has_new = false;
        for (raft_id, request) in remote.chain(own) {
            has_new |= served.insert(raft_id, request) != Some(request);
        }
        has_new
    }

    /// Compares all servers now. Only the leader can.
    pub(crate) async fn compare(&self) -> Result<Comparison, ProposeError> {
        let _comparing = self.comparing.lock().await;
        let servers = self.configurator.servers();
        let raises_indexes = self.schedule.lock().has_unsettled_difference;
        let marker = Command::CompareState { raises_indexes };
        let compared_at = Timestamp::from_millis(rt::unix_millis());
        if let Some(reason) = self.obstacle(&marker, servers.len()) {
            let unknown = |server| response(server, Err(reason.to_owned()));
            let responses: Vec<_> = servers.iter().map(unknown).collect();
            return Ok(Comparison::of(0, compared_at, &responses));
        }
        self.proposer.propose(rt::request_id(), &marker, None, None).await?;
        let index = self.view.publisher.marked_index();
        let asked: Vec<_> = servers.iter().map(|(server, _)| self.ask(server, index)).collect();
        let digests = join_all(asked).await;
        let responses: Vec<_> =
            servers.iter().zip(digests).map(|(server, digest)| response(server, digest)).collect();
        let mut comparison = Comparison::of(index, compared_at, &responses);
        let majority = majority_digest(&responses).map(|digest| {
            let results = servers.iter().zip(&comparison.servers);
            let equal = results.filter(|(_, result)| result.status == StateStatus::Equal);
            let servers = equal.map(|((server, _), _)| server.raft_id).collect();
            Majority { digest: digest.clone(), servers }
        });
        comparison.servers.sort_by(|a, b| a.name.cmp(&b.name));
        log_differences(&comparison);
        let result = CompareRequest::Result { comparison: comparison.clone(), majority };
        // A server that misses the result gets that of the next comparison.
        let calls: Vec<_> =
            servers.iter().map(|(server, _)| self.call(server, result.clone())).collect();
        join_all(calls).await;
        Ok(comparison)
    }

    /// Returns the reason why no server can be compared at present.
    fn obstacle(&self, marker: &Command, server_count: usize) -> Option<&'static str> {
        let store = self.view.publisher.version().store.clone();
        if server_count <= 1 {
            Some("it is the only server")
        } else if store.apply_version() < marker.since() {
            Some("all servers must run 0.5 or later, without raft_max_apply_version")
        } else {
            state::migration::frozen(&store).map(|_| "the cluster is frozen for a rollback")
        }
    }

    /// Returns the digest, and `true` if the state is an unconfirmed copy.
    async fn ask(&self, server: &ServerInfo, index: u64) -> Result<(StateDigest, bool), String> {
        let deadline = rt::now() + DIGEST_TIMEOUT;
        while rt::now() < deadline {
            match self.call(server, CompareRequest::Digest { index }).await? {
                (CompareResponse::Digest(digest), is_copy) => return Ok((digest, is_copy)),
                (CompareResponse::Pending, _) => {}
                _ => return Err("its response does not match the request".into()),
            }
        }
        Err(format!("it did not apply and hash index {index} within {DIGEST_TIMEOUT:?}"))
    }

    /// Returns the response, and `true` if the server's state is an unconfirmed copy.
    async fn call(
        &self,
        server: &ServerInfo,
        request: CompareRequest,
    ) -> Result<(CompareResponse, bool), String> {
        if server.raft_id == self.view.local.raft_id {
            return Ok((self.serve(request).await?, self.provenance.is_copy()));
        }
        let called = self.configurator.network.compare(server, request, CALL_TIMEOUT).await;
        called.map(|(report, response)| (response, report.is_copy))
    }

    pub(crate) async fn serve(&self, request: CompareRequest) -> Result<CompareResponse, String> {
        match request {
            CompareRequest::Digest { index } => self.serve_digest(index).await,
            CompareRequest::Result { comparison, majority } => {
                self.accept(comparison, majority).await;
                Ok(CompareResponse::Accepted)
            }
            CompareRequest::Snapshot { min_index, position } => {
                self.repairer.serve_chunk(min_index, position).await
            }
            CompareRequest::Divergence => {
                Ok(CompareResponse::Divergence(self.repairer.quarantine.divergence()))
            }
        }
    }

    async fn serve_digest(&self, index: u64) -> Result<CompareResponse, String> {
        let publisher = &self.view.publisher;
        // The applied index must be read first, because a version is marked before it is published.
        if publisher.applied_index() >= index && publisher.marked_index() < index {
            return Err(format!("it skipped index {index} by loading a snapshot"));
        }
        let mut digests = self.digest.subscribe();
        let hashed = digests.wait_for(|(hashed, _)| *hashed >= index);
        if rt::timeout_at(rt::now() + POLL_WAIT, hashed).await.is_err() {
            return Ok(CompareResponse::Pending);
        }
        self.digest_at(index).map(CompareResponse::Digest)
    }

    fn digest_at(&self, index: u64) -> Result<StateDigest, String> {
        let (hashed, digest) = self.digest.borrow().clone();
        if hashed != index {
            return Err("it is taking part in another comparison".into());
        }
        if index <= self.repairer.quarantine.repaired_at() {
            return Err("its state was repaired during the comparison".into());
        }
        digest
    }

    /// Records a result. The server compares its own digest, so a late result changes nothing.
    async fn accept(&self, comparison: Comparison, majority: Option<Majority>) {
        let index = comparison.index;
        let found_at = comparison.compared_at;
        let mut voters = self.configurator.servers().into_iter().filter(|(_, is_voter)| *is_voter);
        let are_all_equal = majority.as_ref().is_some_and(|majority| {
            voters.all(|(voter, _)| majority.servers.contains(&voter.raft_id))
        });
        let is_disputed = self.is_disputed(&comparison);
        {
            let mut schedule = self.schedule.lock();
            if schedule.last.as_ref().is_none_or(|last| last.index < index) {
                schedule.record(comparison);
            }
        }
        self.rescheduled.notify_one();
        if let Some(Majority { digest, servers }) = majority
            && let Some(tables) =
                self.digest_at(index).ok().and_then(|ours| ours.differing_tables(&digest))
            && !tables.is_empty()
        {
            self.repairer.quarantine.begin(index, found_at, tables, servers).await;
        }
        if self.digest_at(index).is_ok() {
            self.provenance.record_comparison(index, are_all_equal).await;
        }
        if is_disputed {
            self.repairer.save_disputed().await;
        }
    }
}

fn response(
    (server, is_voter): &(ServerInfo, bool),
    digest: Result<(StateDigest, bool), String>,
) -> ServerDigest {
    let is_copy = matches!(digest, Ok((_, true)));
    let digest = digest.map(|(digest, _)| digest);
    ServerDigest { name: server.name.clone(), is_voter: *is_voter, is_copy, digest }
}

fn log_differences(comparison: &Comparison) {
    let Comparison { index, has_majority, .. } = comparison;
    for server in comparison.differing() {
        failures::notice!(
            error,
            server = %server.name,
            tables = server.tables.join(","),
            index,
            has_majority,
            "a server's state differs from the other servers; run consul doctor"
        );
    }
}
