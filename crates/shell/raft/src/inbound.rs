//! Incoming Raft messages. A message reaches openraft only if it names this server and this
//! cluster, and if this server supports the cluster's apply version.

use std::{pin::pin, sync::Arc, time::Duration};

use model::autopilot::RESET_STEPS;
use openraft::{
    Raft,
    alias::SnapshotOf,
    async_runtime::watch::WatchReceiver,
    raft::{AppendEntriesRequest, AppendError, TransferLeaderRequest, VoteRequest},
};

use crate::{
    adoption::{Adoption, check_history},
    comparison::Comparator,
    failure::HealthTracker,
    fork::{Checked, ForkGuard},
    identity::ClusterId,
    leadership::ClusterView,
    lineage::lacks_recovery,
    log::LogStore,
    machine::{StateMachine, check_apply_version},
    message::{Candidacy, Report, Request, RequestBody, Response, ResponseBody, SnapshotChunk},
    rt::{self, channel::Mutex},
    skew::SkewDetector,
    snapshot::{SnapshotData, transfer::SnapshotReceiver},
    stored,
    types::{TypeConfig, Vote},
    version_limit,
};

/// Time for which the response to a heartbeat waits for the disk.
const HEARTBEAT_FLUSH_TIMEOUT: Duration = Duration::from_millis(10);

const MALFORMED: &str = "the Raft message is malformed";

pub(crate) struct Inbound {
    raft: Raft<TypeConfig, StateMachine>,
    log: LogStore,
    view: Arc<ClusterView>,
    health: HealthTracker,
    snapshots: SnapshotReceiver,
    comparator: Arc<Comparator>,
    forks: Arc<ForkGuard>,
    /// Held while the cluster ID is being persisted.
    joining: Mutex<()>,
    /// Cluster whose message was last rejected, so that each is logged once.
    foreign_cluster: parking_lot::Mutex<Option<ClusterId>>,
    skew: parking_lot::Mutex<SkewDetector>,
}

impl Inbound {
    pub(crate) fn new(
        raft: Raft<TypeConfig, StateMachine>,
        log: LogStore,
        machine: &StateMachine,
        view: Arc<ClusterView>,
        health: HealthTracker,
        comparator: Arc<Comparator>,
        forks: Arc<ForkGuard>,
    ) -> Self {
        Self {
            raft,
            log,
            view,
            health,
            snapshots: SnapshotReceiver::new(machine.snapshots().clone()),
            comparator,
            forks,
            joining: Mutex::default(),
            foreign_cluster: parking_lot::Mutex::default(),
            skew: parking_lot::Mutex::default(),
        }
    }

    pub(crate) async fn handle(&self, request: &[u8]) -> Vec<u8> {
        let body = self.dispatch(request).await.unwrap_or_else(ResponseBody::Rejected);
        let report = Report {
            lease: self.view.timers.lease(),
            max_version: self.view.max_apply_version,
            is_version_held: version_limit::is_held(&self.view),
            age: self.view.applied_age(),
            is_stalled: self.log.stall().is_some(),
            is_quarantined: self.view.is_quarantined(),
            is_copy: self.comparator.provenance.is_copy(),
            comparison_request: self.comparator.provenance.comparison_request(),
            time: Some(rt::unix_millis()),
        };
        stored::encode(&Response { report, body })
    }

    /// Persists `cluster` unless this server already belongs to a cluster. Returns the ID of the
    /// cluster that it then belongs to.
    pub(crate) async fn join(&self, cluster: ClusterId) -> Result<ClusterId, String> {
        let _joining = self.joining.lock().await;
        if let Some(current) = self.view.cluster_id.get() {
            return Ok(current);
        }
        tokio::select! {
            biased;
            reason = self.health.wait_for_rejection() => return Err(reason.to_string()),
            saved = self.log.save_cluster_id(cluster) => saved.map_err(|error| error.to_string())?,
        }
        tracing::info!(cluster_id = %cluster, "joined a Raft cluster");
        self.view.cluster_id.set(cluster);
        Ok(cluster)
    }

    async fn dispatch(&self, request: &[u8]) -> Result<ResponseBody, String> {
        let request: Request<'_> = stored::decode(request)
            .map_err(|error| format!("the Raft message cannot be read: {error}"))?;
        self.admit(&request).await?;
        if let Some((vote, session)) = request.body.vote().zip(request.session)
            && vote.committed
            && self.forks.check(vote, session, request.history.as_deref())? == Checked::NeedsHistory
        {
            return Ok(ResponseBody::NeedsHistory);
        }
        if let Some(reason) = self.disk_problem(&request.body) {
            // Raft would queue messages without limit behind the failing write. The leader is still
            // recorded, so that this server can forward requests to it.
            if let RequestBody::Heartbeat(_) = &request.body
                && let Some(vote) = request.body.vote()
            {
                self.view.record_leader(vote, None);
            }
            return Err(reason.to_string());
        }
        match request.body {
            RequestBody::Probe => Ok(ResponseBody::Accepted),
            RequestBody::ConfirmLeader(vote) => {
                let has_leader = self.view.leader.borrow().is_some();
                let follows = has_leader && self.durable_vote() == Vote::from(vote);
                follows
                    .then_some(ResponseBody::Accepted)
                    .ok_or_else(|| "it has another leader".into())
            }
            RequestBody::Heartbeat(append) => {
                let append = append.into_request().ok_or(MALFORMED)?;
                self.report_skew(append.vote.leader_id.term, request.time);
                let offset = self.view.time.clock.offset_of(request.time);
                let response = self.append(append, true).await?;
                if matches!(response, ResponseBody::Accepted | ResponseBody::Conflict) {
                    self.view.record_leader_clock(offset);
                }
                Ok(response)
            }
            RequestBody::Append(append) => {
                self.append(append.into_request().ok_or(MALFORMED)?, false).await
            }
            RequestBody::PreVote(candidacy) => self.vote(candidacy, true).await,
            RequestBody::Vote(candidacy) => self.vote(candidacy, false).await,
            RequestBody::Transfer { to, .. }
                if to == self.view.local.raft_id && self.view.is_quarantined() =>
            {
                Err("its state differs from the other servers, so it does not lead".into())
            }
            RequestBody::Transfer { vote, to, last } => {
                let request = TransferLeaderRequest::new(vote.into(), to, last.map(Into::into));
                let handled = self.raft.handle_transfer_leader(request).await.map_err(stopped)?;
                handled.map(|()| ResponseBody::Accepted).map_err(|error| error.to_string())
            }
            RequestBody::Snapshot(chunk) => Box::pin(self.receive_snapshot(chunk)).await,
            RequestBody::Compare(request) => {
                Box::pin(self.comparator.serve(*request)).await.map(ResponseBody::Compare)
            }
        }
    }

    /// Returns the disk failure or stall that keeps this server from handling a message. A stall
    /// does not reject the known leader's heartbeats, which need no write, so that the leader keeps
    /// its lease.
    fn disk_problem(&self, body: &RequestBody<'_>) -> Option<Arc<str>> {
        self.health.rejection_reason().or_else(|| {
            let stall = self.log.stall()?;
            let is_heartbeat = matches!(body, RequestBody::Heartbeat(_));
            (!is_heartbeat || body.vote() != Some(self.durable_vote())).then(|| stall.into())
        })
    }

    /// Checks the addressee, the version and the cluster. An empty server joins the cluster.
    async fn admit(&self, request: &Request<'_>) -> Result<(), String> {
        let ClusterView { local, max_apply_version, .. } = &*self.view;
        if request.to != local.raft_id {
            return Err(format!(
                "the message is for Raft ID {:016x}, but {local} has Raft ID {:016x}; the address has passed to another server, or the server's data directory was cleared",
                request.to, local.raft_id
            ));
        }
        if !request.body.has_valid_vote(local.raft_id) {
            return Err(MALFORMED.into());
        }
        if request.version > *max_apply_version {
            let remedy = if request.version > state::APPLY_VERSION {
                "upgrade that server"
            } else {
                "remove its raft_max_apply_version"
            };
            return Err(format!(
                "the cluster is at command version {}, but {local} supports up to {max_apply_version}; {remedy}",
                request.version
            ));
        }
        if !request.recoveries.is_empty() {
            let adoption = Adoption {
                raft: self.raft.clone(),
                log: self.log.clone(),
                view: self.view.clone(),
            };
            Box::pin(adoption.run(request.cluster, &request.recoveries)).await?;
        }
        if let RequestBody::PreVote(candidacy) | RequestBody::Vote(candidacy) = &request.body
            && lacks_recovery(
                Vote::from(candidacy.vote).leader_id.term,
                candidacy.last.map(Into::into),
            )
        {
            return Err("the candidate has yet to receive the recovered configuration".into());
        }
        let (theirs, ours) = match (self.view.cluster_id.for_message()?, &request.body) {
            (Some(ours), _) => (request.cluster, ours),
            (None, RequestBody::Probe) => return Ok(()),
            (None, _) => (request.cluster, Box::pin(self.join(request.cluster)).await?),
        };
        if ours == theirs {
            return Ok(());
        }
        let reason = format!(
            "{local} has the Raft log of cluster {ours}, not of cluster {theirs}; to move a server to the other cluster, {RESET_STEPS}"
        );
        if self.foreign_cluster.lock().replace(theirs) != Some(theirs) {
            tracing::error!(reason, "rejected a Raft message from another cluster");
        }
        Err(reason)
    }

    async fn append(
        &self,
        request: AppendEntriesRequest<TypeConfig>,
        is_heartbeat: bool,
    ) -> Result<ResponseBody, String> {
        let vote = request.vote;
        let commit = request.leader_commit;
        let has_entries = !request.entries.is_empty();
        let last = request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id);
        // Skip the check for a deposed leader. Its log may differ, and it must get Raft's response
        // to learn of the higher vote.
        if vote.leader_id.term >= self.durable_vote().leader_id.term {
            let entries = request.entries.iter().map(|entry| entry.log_id);
            check_history(&self.view, entries.chain(request.prev_log_id).chain(commit))?;
        }
        let mut appended = pin!(self.raft.append_entries(request));
        let response = if is_heartbeat {
            match rt::timeout_at(rt::now() + HEARTBEAT_FLUSH_TIMEOUT, &mut appended).await {
                Ok(response) => response,
                Err(_) if self.follows(vote).await => Ok(Ok(last)),
                Err(_) => appended.await,
            }
        } else {
            appended.await
        };
        let body = match response.map_err(stopped)? {
            Err(AppendError::HigherVote(higher)) => {
                return Ok(ResponseBody::HigherVote((&higher).into()));
            }
            Err(AppendError::Conflict { .. }) => ResponseBody::Conflict,
            Ok(accepted) if accepted == last => ResponseBody::Accepted,
            // The response cannot acknowledge only some of the entries.
            Ok(_) => return Err(MALFORMED.into()),
        };
        self.view.record_leader(vote, commit);
        if has_entries {
            self.snapshots.discard_unfinished();
        }
        Ok(body)
    }

    /// Returns `true` if `vote` is durable and still current. openraft's response to a heartbeat
    /// can wait for a sync, so a slow disk would cost the leader its lease. This query is queued
    /// behind the heartbeat, which has therefore renewed the promise when it returns.
    async fn follows(&self, vote: Vote) -> bool {
        let is_current = self.raft.with_raft_state(move |state| *state.vote_ref() == vote).await;
        is_current.unwrap_or(false) && self.durable_vote() == vote
    }

    fn durable_vote(&self) -> Vote {
        self.raft.server_metrics().borrow_watched().vote
    }

    async fn vote(&self, candidacy: Candidacy, is_pre_vote: bool) -> Result<ResponseBody, String> {
        // Honour a transfer only for the term after this server's vote. A leader can give up only
        // its own lease, and its successor campaigns in the next term, so this proves that the last
        // leader authorized the transfer.
        let ours = self.durable_vote();
        let is_transfer = candidacy.is_transfer
            && Vote::from(candidacy.vote).leader_id.term == ours.leader_id.term + 1;
        if !self.view.may_vote() && !is_transfer {
            return Err(
                "it has just started and does not vote until the last lease has expired".into()
            );
        }
        if self.view.is_sole_voter() && self.view.has_lease() {
            return Err("it leads as the only voter of its configuration".into());
        }
        let request = VoteRequest {
            vote: candidacy.vote.into(),
            last_log_id: candidacy.last.map(Into::into),
            leadership_transfer_from: is_transfer.then_some(ours),
        };
        let response = if is_pre_vote {
            self.raft.pre_vote(request).await
        } else {
            self.raft.vote(request).await
        };
        let response = response.map_err(stopped)?;
        // A leader counts itself in the quorum for its lease, so that must end before it votes.
        self.view.revoke_lease(response.vote.leader_id.term.saturating_sub(1));
        Ok(ResponseBody::Vote {
            vote: (&response.vote).into(),
            is_granted: response.vote_granted,
            last: response.last_log_id.as_ref().map(Into::into),
        })
    }

    /// Stores a chunk. After the last one, the snapshot is synced and loaded before Raft sees it,
    /// because a failure inside Raft would be permanent. After an error the leader starts over.
    async fn receive_snapshot(&self, chunk: SnapshotChunk<'_>) -> Result<ResponseBody, String> {
        let vote = Vote::from(chunk.vote);
        let ours = self.durable_vote();
        if ours > vote {
            return Ok(ResponseBody::HigherVote((&ours).into()));
        }
        let received = self.snapshots.receive(&chunk).await;
        let received = received.map_err(|error| format!("cannot receive a snapshot: {error}"))?;
        let Some(received) = received else { return Ok(ResponseBody::Accepted) };
        check_apply_version(&received.version.store, self.view.max_apply_version)?;
        let meta = received.version.meta();
        let last = meta.last_log_id.filter(|last| last.leader_id.term <= vote.leader_id.term);
        let index = last.ok_or(MALFORMED)?.index;
        check_history(&self.view, last.into_iter())?;
        self.comparator.prepare_install(index).await?;
        let snapshot = SnapshotData::Received(Arc::new(received));
        let snapshot = SnapshotOf::<TypeConfig, _> { meta, snapshot };
        let ours = self.raft.install_full_snapshot(vote, snapshot).await.map_err(stopped)?.vote;
        if ours != vote {
            return Ok(ResponseBody::HigherVote((&ours).into()));
        }
        tracing::info!(index, "installed a snapshot from the leader");
        Ok(ResponseBody::Accepted)
    }

    fn report_skew(&self, term: u64, leader_time: u64) {
        let skew = rt::unix_millis().abs_diff(leader_time);
        if self.skew.lock().observe(term, skew, self.view.now()) {
            tracing::warn!(
                seconds = skew / 1_000,
                "this server's clock differs from the leader's; synchronize the clocks"
            );
        }
    }
}

fn stopped(error: impl std::fmt::Display) -> String {
    format!("Raft has stopped on that server: {error}")
}
