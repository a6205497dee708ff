//! Background tasks that follow Raft's state: they publish leadership, drive heartbeats, and keep a
//! server with a failing disk or a differing state from leading. A server without peers runs no
//! timer.

use std::{sync::Arc, time::Duration};

use openraft::{
    Raft, ServerState, alias::WatchReceiverOf, async_runtime::watch::WatchReceiver, errors::Fatal,
    metrics::RaftServerMetrics,
};

use crate::{
    failure::HealthTracker, leader_time::LogClock, leadership::ClusterView, log::LogStore,
    machine::StateMachine, membership::Configurator, rt, timers::HEARTBEAT_INTERVAL,
    types::TypeConfig,
};

const MAINTENANCE_INTERVAL: Duration = Duration::from_millis(250);
/// Time after which a server with peers stores its commit index without a new entry. A leader that
/// an old disk image has helped to elect can overwrite the entries beyond that index.
const COMMIT_SAVE_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub(crate) struct Supervisor {
    pub(crate) raft: Raft<TypeConfig, StateMachine>,
    pub(crate) view: Arc<ClusterView>,
    pub(crate) configurator: Arc<Configurator>,
    pub(crate) health: HealthTracker,
    pub(crate) log: LogStore,
    pub(crate) time: Arc<LogClock>,
}

impl Supervisor {
    /// Updates the view until Raft stops, then gives up leadership and records any fatal error.
    pub(crate) async fn track(self) {
        let Self { raft, view, health, .. } = &self;
        let mut metrics = raft.server_metrics();
        let mut applied_term = view.publisher.applied_term();
        let mut next_heartbeat = rt::now();
        let mut leader_seen_at = rt::now();
        let mut handed_over_term = 0;
        let mut next_commit_save = rt::now();
        loop {
            applied_term.mark_unchanged();
            let seen = metrics.borrow_and_update().clone();
            let is_raft_leader = seen.state == ServerState::Leader;
            self.configurator.observe_raft();
            let has_peers = self.has_peers();
            if has_peers {
                let can_write = health.rejection_reason().is_none() && self.log.stall().is_none();
                if is_raft_leader || view.leader.borrow().is_some() {
                    leader_seen_at = rt::now();
                }
                // A quarantined server is a candidate only after the others have failed to elect a
                // leader. It may have the longest log, which it must then pass on.
                let may_stand = !view.is_quarantined()
                    || rt::now() >= leader_seen_at + view.timers.leader_timeout() * 2;
                let may_campaign =
                    view.may_vote() && can_write && may_stand && !view.is_listening();
                // Setting the switch wakes Raft even if its value stays the same.
                if raft.runtime_config().is_elect_enabled() != may_campaign {
                    raft.runtime_config().elect(may_campaign);
                }
                if is_raft_leader && view.is_quarantined() {
                    let term = view.leadership.borrow().term;
                    if term > handed_over_term && self.configurator.hand_over(term).await {
                        handed_over_term = term;
                    }
                }
                if can_write && rt::now() >= next_commit_save {
                    next_commit_save = rt::now() + COMMIT_SAVE_INTERVAL;
                    self.log.flush_commit_index();
                }
                if !is_raft_leader && !view.is_sole_voter() {
                    self.time.follow(view.publisher.version().store.now());
                }
            }
            if has_peers && rt::now() >= next_heartbeat {
                next_heartbeat = rt::now() + HEARTBEAT_INTERVAL;
                if view.should_send_heartbeat() && raft.trigger().heartbeat().await.is_err() {
                    break;
                }
            }
            let ended = tokio::select! {
                biased;
                is_running = wait_for_role_change(&mut metrics, &seen) => !is_running,
                changed = applied_term.changed() => changed.is_err(),
                () = rt::sleep_until(next_heartbeat), if has_peers => false,
            };
            if ended {
                break;
            }
        }
        match &raft.metrics().borrow_watched().running_state {
            Ok(()) | Err(Fatal::Stopped) => {}
            // `set_failed` keeps the earlier reason if the log or the state machine has already
            // recorded a failure.
            Err(fatal) => {
                health.set_failed(&format!("Raft failed: {fatal}; restart the agent"));
                // With two other voters, the next start has them replace the damaged log.
                if self.log.has_lost_entry()
                    && view.membership().membership().voter_ids().count() > 2
                {
                    view.restart.send_replace(true);
                }
            }
        }
        view.stop();
    }

    /// While this server leads others, hands over leadership if its disk fails and repairs the
    /// configuration. These steps wait for other servers, so they must not delay heartbeats.
    pub(crate) async fn maintain(self) {
        let mut leadership = self.view.leadership.clone();
        let mut metrics = self.raft.server_metrics();
        while leadership.wait_for(|now| now.is_leader).await.is_ok() {
            if metrics.borrow_and_update().membership_config.membership().nodes().count() <= 1 {
                if metrics.changed().await.is_err() {
                    return;
                }
                continue;
            }
            // Transfer leadership because of a stalled disk only if a quorum has synced further
            // than this server. If the other disks are as slow, an election would only interrupt
            // reads too.
            let is_left_behind =
                self.log.stall().is_some() && self.view.has_quorum_beyond(self.log.synced_index());
            if is_left_behind || self.health.rejection_reason().is_some() {
                // Without a quorum of others no successor can be elected, and reads would stop too.
                if self.view.has_quorum_of_others()
                    && let Err(error) = self.configurator.transfer_leadership(None).await
                {
                    tracing::warn!(%error, "failed to transfer leadership after a disk failure");
                }
            } else if self.configurator.needs_repair()
                && let Err(error) = self.configurator.repair().await
            {
                tracing::debug!(%error, "failed to repair the Raft configuration; retrying");
            }
            rt::next_tick(MAINTENANCE_INTERVAL).await;
        }
    }

    fn has_peers(&self) -> bool {
        let stored = self.view.membership();
        stored.membership().nodes().any(|(raft_id, _)| *raft_id != self.view.local.raft_id)
    }
}

/// Waits until the role, the vote or the configuration differs from `seen`. A follower's metrics
/// also change with every message from the leader. Returns `false` if Raft has stopped.
async fn wait_for_role_change(
    metrics: &mut WatchReceiverOf<TypeConfig, RaftServerMetrics<TypeConfig>>,
    seen: &RaftServerMetrics<TypeConfig>,
) -> bool {
    while metrics.changed().await.is_ok() {
        let now = metrics.borrow_and_update();
        if now.state != seen.state
            || now.vote != seen.vote
            || now.membership_config.log_id() != seen.membership_config.log_id()
        {
            return true;
        }
    }
    false
}
