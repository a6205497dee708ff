//! Moves a running server that missed a `peers.json` recovery into the recovered cluster.
//!
//! Servers of the recovered cluster attach their `lineage` to a probe. The receiver takes the new
//! cluster ID only if that ID derives from its current one, its current cluster has no leader, and
//! it gives up no entry that it knows to be committed. A mistaken recovery therefore cannot
//! overwrite the data of a cluster that has kept working.

use std::{fmt::Display, sync::Arc};

use openraft::{
    EntryPayload, Membership, Raft,
    raft::{AppendEntriesRequest, VoteRequest},
};

use crate::{
    identity::{ClusterId, ServerInfo},
    leadership::ClusterView,
    lineage::{self, FOLLOWER_TERM_STEP, TERM_STEP},
    log::LogStore,
    machine::StateMachine,
    message::Recovery,
    rt,
    types::{Entry, LogId, TypeConfig, Vote, log_id},
};

/// The Raft ID that stands for the operator in the votes that an adoption writes. Real Raft IDs are
/// random.
pub(crate) const OPERATOR: u64 = 0;

pub(crate) struct Adoption {
    pub(crate) raft: Raft<TypeConfig, StateMachine>,
    pub(crate) log: LogStore,
    pub(crate) view: Arc<ClusterView>,
}

impl Adoption {
    /// Enters `cluster` if `recoveries` lead there from this server's cluster.
    pub(crate) async fn run(
        self,
        cluster: ClusterId,
        recoveries: &[Recovery],
    ) -> Result<(), String> {
        let Some(former) = self.view.cluster_id.get() else { return Ok(()) };
        let Some(missed) = lineage::first_missed(recoveries, former, cluster) else {
            return Ok(());
        };
        let local = &self.view.local;
        if self.view.leader.borrow().is_some() {
            return Err(format!(
                "{local} follows a leader of the cluster from before the recovery with peers.json; choose the cluster whose data you keep, then stop each server of the other, move the raft subdirectory of its data_dir elsewhere and start it again"
            ));
        }
        let position = self.raft.with_raft_state(|state| {
            (state.log_ids.last().copied(), state.local_committed().copied(), *state.vote_ref())
        });
        let (last, committed, vote) = position.await.map_err(failed)?;
        let servers = missed.servers.clone().into_membership().map_err(failed)?;
        // A voter that `peers.json` lists may keep entries beyond the fork, because its log can
        // still win the recovered cluster's first election.
        let is_candidate = missed.is_pending && servers.voter_ids().any(|id| id == local.raft_id);
        let fork = LogId::from(missed.fork);
        if !is_candidate && committed.is_some_and(|id| id > fork || id.index > fork.index) {
            return Err(ahead_error(local));
        }
        // Run the steps in their own task, so that a cancelled request cannot stop between them.
        let task = rt::spawn(async move {
            let Some(_change) = self.view.cluster_id.begin_change(former) else { return Ok(()) };
            // Save the new cluster ID and a raised vote in one commit, so that a crash cannot leave
            // this server in the new cluster with a vote of the former one.
            let term = last.map_or(0, |id| id.leader_id.term) + FOLLOWER_TERM_STEP;
            let raised = (term > vote.leader_id.term).then(|| Vote::new(term, OPERATOR));
            self.log.save_cluster_id_with_vote(cluster, raised).await.map_err(failed)?;
            self.view.cluster_id.set(cluster);
            tracing::warn!(cluster_id = %cluster, "following the cluster that was recovered with peers.json");
            self.leave_former_terms(last, is_candidate.then_some(servers)).await
        });
        task.await.map_err(failed)?
    }

    /// Raises the vote above all terms of the former cluster. If `servers` is given, first appends
    /// that configuration to the log, as applying `peers.json` would.
    async fn leave_former_terms(
        &self,
        mut last: Option<LogId>,
        servers: Option<Membership<u64, ServerInfo>>,
    ) -> Result<(), String> {
        let last_term = last.map_or(0, |id| id.leader_id.term);
        let mut term = last_term + FOLLOWER_TERM_STEP;
        self.view.revoke_lease(last_term + TERM_STEP);
        if let (Some(servers), Some(previous)) = (servers, last) {
            let log_id = log_id(last_term + TERM_STEP, previous.index + 1);
            let request = AppendEntriesRequest {
                vote: Vote::new_committed(term, OPERATOR),
                prev_log_id: last,
                entries: vec![Entry { log_id, payload: EntryPayload::Membership(servers) }],
                leader_commit: None,
            };
            self.raft.append_entries(request).await.map_err(failed)?.map_err(failed)?;
            last = Some(log_id);
            term = last_term + 2 * TERM_STEP;
        }
        let vote = Vote::new(term, OPERATOR);
        // Mark the request as a transfer by the last leader, which overrides that leader's lease.
        let former = self.raft.with_raft_state(|state| *state.vote_ref()).await.map_err(failed)?;
        let request =
            VoteRequest { vote, last_log_id: last, leadership_transfer_from: Some(former) };
        if self.raft.vote(request).await.map_err(failed)?.vote.leader_id.term < term {
            return Err(failed("Raft has kept its former term; restart that server"));
        }
        Ok(())
    }
}

/// Rejects a leader whose log conflicts with this server's state. `ids` are log IDs from the
/// leader's message. Raft assumes that this never happens, but a recovery or a restored disk can
/// cause it.
pub(crate) fn check_history(
    view: &ClusterView,
    mut ids: impl Iterator<Item = LogId>,
) -> Result<(), String> {
    let applied = view.publisher.version().applied;
    let leads_alone = view.is_sole_voter() && view.has_lease();
    if leads_alone || applied.is_some_and(|applied| ids.any(|id| lineage::diverges(id, applied))) {
        return Err(ahead_error(&view.local));
    }
    Ok(())
}

fn ahead_error(server: &ServerInfo) -> String {
    format!(
        "{server} has committed entries that the cluster lacks; save them there with `consul snapshot save -stale`, and see docs/operations/recovery.md"
    )
}

fn failed(error: impl Display) -> String {
    format!("it cannot enter the recovered cluster: {error}")
}
