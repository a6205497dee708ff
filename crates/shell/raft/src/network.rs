//! Outgoing Raft messages. Adapts a [`Transport`] to openraft, and reports every acknowledgement to
//! the [`ClusterView`], which derives the lease from them.

use std::{collections::BTreeMap, io::Write, sync::Arc, time::Duration};

use openraft::{
    LogIdOptionExt, OptionalSend, RaftNetworkFactory, RaftNetworkV2,
    alias::SnapshotOf,
    errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable},
    network::RPCOption,
    raft::{
        AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
        TransferLeaderResponse, VoteRequest, VoteResponse,
    },
};
use parking_lot::Mutex;

use crate::{
    history::History,
    identity::ServerInfo,
    leadership::ClusterView,
    log::LogStore,
    message::{
        Append, Candidacy, CompareRequest, CompareResponse, LeaderHistory, Recovery, Report,
        Request, RequestBody, Response, ResponseBody, SnapshotChunk,
    },
    rt,
    snapshot::{SnapshotData, Snapshots, transfer::SnapshotSource},
    snapshot_file::Verifier,
    stored,
    transport::{Channel, Transport},
    types::{SnapshotMeta, TypeConfig, Vote},
};

const CHUNK_TIMEOUT: Duration = Duration::from_secs(30);
/// Additional time allowed for the last chunk, per MiB of the snapshot, because the receiver loads
/// the snapshot before it responds.
const INSTALL_TIMEOUT_PER_MIB: Duration = Duration::from_secs(1);

const NO_RESPONSE: &str = "it did not respond in time";
const UNEXPECTED_RESPONSE: &str = "its response does not match the request";

#[derive(Clone, Debug)]
pub(crate) struct Network {
    transport: Arc<dyn Transport>,
    pub(crate) view: Arc<ClusterView>,
    log: LogStore,
    snapshots: Snapshots,
    /// Cause of the last failed vote request to each voter, until one succeeds.
    vote_errors: Arc<Mutex<BTreeMap<u64, String>>>,
}

impl Network {
    pub(crate) fn new(
        transport: Arc<dyn Transport>,
        view: Arc<ClusterView>,
        log: LogStore,
        snapshots: Snapshots,
    ) -> Self {
        Self { transport, view, log, snapshots, vote_errors: Arc::default() }
    }

    /// Checks that `target` is reachable and able to join this cluster. The probe carries
    /// `recoveries`, so that a target which has missed them can adopt the recovered cluster.
    pub(crate) async fn probe(
        &self,
        target: &ServerInfo,
        recoveries: Vec<Recovery>,
    ) -> Result<(), String> {
        let connection = Connection { recoveries, ..self.connect(target, Channel::Heartbeat) };
        connection.call(RequestBody::Probe, self.view.timers.append_timeout()).await.map(drop)
    }

    /// Succeeds if `target` is, or follows, the leader that holds `vote`.
    pub(crate) async fn confirm_leader(
        &self,
        target: &ServerInfo,
        vote: Vote,
    ) -> Result<(), String> {
        let body = RequestBody::ConfirmLeader((&vote).into());
        let timeout = self.view.timers.leader_timeout();
        match self.connect(target, Channel::Heartbeat).call(body, timeout).await?.1 {
            ResponseBody::Accepted => Ok(()),
            _ => Err(UNEXPECTED_RESPONSE.into()),
        }
    }

    pub(crate) async fn compare(
        &self,
        target: &ServerInfo,
        request: CompareRequest,
        timeout: Duration,
    ) -> Result<(Report, CompareResponse), String> {
        let body = RequestBody::Compare(Box::new(request));
        match self.connect(target, Channel::Heartbeat).call(body, timeout).await? {
            (report, ResponseBody::Compare(response)) => Ok((report, response)),
            _ => Err(UNEXPECTED_RESPONSE.into()),
        }
    }

    fn history(&self) -> Box<LeaderHistory> {
        let version = self.view.publisher.version();
        Box::new(LeaderHistory {
            history: History::clone(&version.history),
            applied: version.applied.as_ref().map(Into::into),
            servers: self.view.membership().membership().into(),
        })
    }

    fn connect(&self, target: &ServerInfo, channel: Channel) -> Connection {
        Connection {
            network: self.clone(),
            target: target.clone(),
            channel,
            recoveries: Vec::new(),
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Connection;

    async fn new_client(&mut self, _: u64, target: &ServerInfo) -> Connection {
        self.connect(target, Channel::Replication)
    }

    async fn new_heartbeat_client(&mut self, _: u64, target: &ServerInfo) -> Connection {
        self.connect(target, Channel::Heartbeat)
    }

    async fn new_snapshot_client(&mut self, _: u64, target: &ServerInfo) -> Connection {
        self.connect(target, Channel::Snapshot)
    }
}

/// Sender of one kind of message to one server.
#[derive(Debug)]
pub(crate) struct Connection {
    network: Network,
    target: ServerInfo,
    channel: Channel,
    recoveries: Vec<Recovery>,
}

impl Connection {
    /// Sends a message. A rejection is returned as an error.
    async fn call(
        &self,
        body: RequestBody<'_>,
        timeout: Duration,
    ) -> Result<(Report, ResponseBody), String> {
        let Network { transport, view, .. } = &self.network;
        let channel = match &body {
            RequestBody::Append(_) => Channel::Replication,
            RequestBody::Compare(it) if matches!(**it, CompareRequest::Snapshot { .. }) => {
                Channel::Snapshot
            }
            RequestBody::Snapshot(_) => Channel::Snapshot,
            _ => Channel::Heartbeat,
        };
        // Every follower would ask a new leader for its history, which would delay the failover.
        let applied_term = view.publisher.version().applied.map(|id| id.leader_id.term);
        let is_new_leader =
            body.vote().is_some_and(|it| it.committed && Some(it.leader_id.term) > applied_term);
        let mut request = Request {
            cluster: view.cluster_id.for_message()?.ok_or("this server belongs to no cluster")?,
            to: self.target.raft_id,
            version: view.publisher.version().store.apply_version(),
            time: view.time.clock.corrected_millis(),
            recoveries: self.recoveries.clone(),
            session: Some(view.session),
            history: is_new_leader.then(|| self.network.history()),
            body,
        };
        // The address in the configuration may have changed since this connection was created.
        let membership = view.membership();
        let target = match request.body {
            RequestBody::Probe | RequestBody::ConfirmLeader(_) => &self.target,
            _ => membership.membership().get_node(&request.to).unwrap_or(&self.target),
        };
        let deadline = rt::now() + timeout;
        loop {
            let call = transport.call(target, channel, stored::encode(&request).into());
            let response = rt::timeout_at(deadline, call).await;
            let bytes = response.map_err(|_| NO_RESPONSE)?.map_err(|error| error.0)?;
            match stored::decode(&bytes).map_err(|error| format!("invalid response: {error}"))? {
                Response { body: ResponseBody::Rejected(reason), .. } => return Err(reason),
                Response { body: ResponseBody::NeedsHistory, .. } if request.history.is_none() => {
                    request.history = Some(self.network.history());
                }
                Response { report, body } => return Ok((report, body)),
            }
        }
    }

    /// Records a failure of replication in `term`. Logs it unless it repeats the previous one.
    fn failed(&self, term: u64, reason: &str) -> Unreachable<TypeConfig> {
        let is_new = self.network.view.update_follower(self.target.raft_id, term, |follower| {
            follower.error.replace(reason.into()).is_none_or(|before| *before != *reason)
        });
        if is_new == Some(true) {
            let ServerInfo { name, address, .. } = &self.target;
            failures::notice!(warn, server = %name, %address, error = reason, "failed to replicate the Raft log");
        }
        Unreachable::from_string(reason)
    }

    fn record_lost_entries(&self, term: u64) {
        failures::notice!(
            warn,
            server = %self.target.name,
            "a server has lost log entries that it had acknowledged, as after the restore of a disk image; replicating them again"
        );
        self.network.view.update_follower(self.target.raft_id, term, |follower| {
            follower.lost_through = follower.lost_through.max(follower.matched.take());
        });
    }

    async fn request_vote(
        &self,
        request: VoteRequest<TypeConfig>,
        kind: fn(Candidacy) -> RequestBody<'static>,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let body = kind(Candidacy {
            vote: (&request.vote).into(),
            last: request.last_log_id.as_ref().map(Into::into),
            is_transfer: request.leadership_transfer_from.is_some(),
        });
        let reason = match self.call(body, self.network.view.timers.lease()).await {
            Ok((_, ResponseBody::Vote { vote, is_granted, last })) => {
                self.network.vote_errors.lock().remove(&self.target.raft_id);
                return Ok(VoteResponse::new(Vote::from(vote), last.map(Into::into), is_granted));
            }
            Ok(_) => UNEXPECTED_RESPONSE.to_owned(),
            Err(reason) => reason,
        };
        // Elections repeat several times per second, so log each cause once.
        let before = self.network.vote_errors.lock().insert(self.target.raft_id, reason.clone());
        if before.as_ref() != Some(&reason) {
            let ServerInfo { name, address, .. } = &self.target;
            failures::notice!(warn, server = %name, %address, error = reason, "failed to request a vote");
        }
        Err(Unreachable::from_string(reason).into())
    }

    /// Sends a snapshot and returns the receiver's vote.
    async fn send_snapshot(
        &self,
        vote: Vote,
        meta: SnapshotMeta,
        data: SnapshotData,
    ) -> Result<Vote, String> {
        let unreadable = |error| {
            self.network.snapshots.report_read_failure();
            format!("cannot read the snapshot to send: {error}")
        };
        let source = SnapshotSource::open(meta, data).await.map_err(unreadable)?;
        let transfer = rt::random();
        let mut offset = 0;
        let mut verifier = Verifier::default();
        loop {
            if self.network.view.is_quarantined() {
                return Err("this server's state differs, so it sends no snapshot".into());
            }
            let (data, is_last) = source.read_chunk(offset).await.map_err(unreadable)?;
            verifier.write_all(&data).map_err(unreadable)?;
            if is_last {
                verifier.finish().map_err(unreadable)?;
            }
            let mebibytes =
                if is_last { u32::try_from(offset >> 20).unwrap_or(u32::MAX) } else { 0 };
            let chunk = SnapshotChunk {
                vote: (&vote).into(),
                transfer,
                offset,
                is_last,
                data: serde_bytes::Bytes::new(&data),
            };
            let timeout = CHUNK_TIMEOUT + INSTALL_TIMEOUT_PER_MIB * mebibytes;
            offset += data.len() as u64;
            match self.call(RequestBody::Snapshot(chunk), timeout).await?.1 {
                ResponseBody::Accepted if is_last => {
                    tracing::info!(server = %self.target.name, bytes = offset, "sent a snapshot");
                    return Ok(vote);
                }
                ResponseBody::Accepted => {}
                ResponseBody::HigherVote(higher) if Vote::from(higher) > vote => {
                    return Ok(higher.into());
                }
                _ => return Err(UNEXPECTED_RESPONSE.into()),
            }
        }
    }
}

impl RaftNetworkV2<TypeConfig> for Connection {
    type SnapshotData = SnapshotData;

    /// Sets its own timeouts: openraft enforces none, and suggests one that is too short for large
    /// entries and slow disks.
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        let view = &self.network.view;
        let target = self.target.raft_id;
        let term = request.vote.leader_id.term;
        let is_heartbeat = self.channel == Channel::Heartbeat;
        // The failure makes Raft release the entries, so that a snapshot can replace them.
        if !is_heartbeat
            && request.entries.is_empty()
            && self.network.log.is_unreadable_from(request.prev_log_id.next_index())
        {
            let reason = "the leader's log is damaged, so it will send a snapshot";
            return Err(self.failed(term, reason).into());
        }
        let append = Append::new(&request);
        let body =
            if is_heartbeat { RequestBody::Heartbeat(append) } else { RequestBody::Append(append) };
        let matched = view.update_follower(target, term, |follower| follower.matched).flatten();
        let sent_at = view.now();
        let call = self.call(body, view.timers.append_timeout());
        let response = if is_heartbeat {
            // One late heartbeat is not recorded as a failure of replication.
            let response = rt::timeout_at(rt::now() + view.timers.heartbeat_timeout(), call).await;
            response.map_err(|_| NetworkError::from_string(NO_RESPONSE))?
        } else {
            call.await
        };
        let (report, body) = response.map_err(|reason| self.failed(term, &reason))?;
        let response = match body {
            ResponseBody::Accepted => {
                let last = request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id);
                view.update_follower(target, term, |follower| {
                    if !is_heartbeat {
                        follower.matched = follower.matched.max(last);
                    }
                    // A heartbeat says nothing about a failure to send the missing entries.
                    let is_current = request.prev_log_id >= request.leader_commit;
                    if !is_heartbeat || is_current && !report.is_stalled {
                        follower.error = None;
                    }
                });
                Ok(last)
            }
            ResponseBody::Conflict => {
                // An append at the start of the log cannot conflict.
                let log_id =
                    request.prev_log_id.ok_or_else(|| self.failed(term, UNEXPECTED_RESPONSE))?;
                if Some(log_id) <= matched {
                    self.record_lost_entries(term);
                }
                Err(AppendError::Conflict { log_id, hint: None })
            }
            ResponseBody::HigherVote(vote) => {
                view.revoke_lease(term);
                return Ok(Err(AppendError::HigherVote(vote.into())));
            }
            _ => return Err(self.failed(term, UNEXPECTED_RESPONSE).into()),
        };
        view.record_ack(target, term, sent_at, report);
        Ok(response)
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.request_vote(request, RequestBody::Vote).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.request_vote(request, RequestBody::PreVote).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: SnapshotOf<TypeConfig, SnapshotData>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let term = vote.leader_id.term;
        let last = snapshot.meta.last_log_id;
        let sent = tokio::select! {
            biased;
            closed = cancel => return Err(StreamingError::Closed(closed)),
            sent = self.send_snapshot(vote, snapshot.meta, snapshot.snapshot) => sent,
        };
        let theirs =
            sent.map_err(|reason| StreamingError::Unreachable(self.failed(term, &reason)))?;
        if theirs == vote {
            self.network.view.update_follower(self.target.raft_id, term, |follower| {
                (follower.matched, follower.error) = (follower.matched.max(last), None);
            });
        }
        Ok(SnapshotResponse::new(theirs))
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        let view = &self.network.view;
        // This message releases the receiver from its promise. openraft also sends it unasked,
        // when the leader has removed itself.
        view.revoke_lease(request.from_leader().leader_id.term);
        let body = RequestBody::Transfer {
            vote: request.from_leader().into(),
            to: *request.to_node_id(),
            last: request.last_log_id().map(Into::into),
        };
        self.call(body, view.timers.lease()).await.map_err(Unreachable::from_string)?;
        Ok(Ok(()))
    }
}
