//! Leadership tracking. A server counts as leader only once it has applied all entries committed
//! before its election.

use openraft::{
    Raft, ServerState, async_runtime::watch::WatchReceiver, errors::Fatal,
    metrics::RaftServerMetrics,
};

use crate::{failure::HealthTracker, machine::StateMachine, rt::channel::watch, types::TypeConfig};

/// This server's role in the cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Leadership {
    /// `true` if this server is the leader and has applied all previously acknowledged writes, so
    /// leader tasks may start.
    pub is_leader: bool,
    /// Latest known Raft term. A new term begins at every server start and every leader change.
    pub term: u64,
}

/// Updates `leadership` until Raft stops, then clears `is_leader` and records any fatal error.
pub(crate) async fn track(
    raft: Raft<TypeConfig, StateMachine>,
    mut applied_term: watch::Receiver<u64>,
    leadership: watch::Sender<Leadership>,
    health: HealthTracker,
) {
    let mut metrics = raft.server_metrics();
    loop {
        let applied = *applied_term.borrow_and_update();
        let current = from_metrics(&metrics.borrow_and_update(), applied);
        leadership.send_if_modified(|before| {
            let is_new = *before != current;
            *before = current;
            is_new
        });
        let ended = tokio::select! {
            changed = metrics.changed() => changed.is_err(),
            changed = applied_term.changed() => changed.is_err(),
        };
        if ended {
            break;
        }
    }
    match &raft.metrics().borrow_watched().running_state {
        Ok(()) | Err(Fatal::Stopped) => {}
        // `set_failed` keeps the earlier reason if the log or the state machine has already
        // recorded a failure.
        Err(fatal) => health.set_failed(&format!("Raft failed: {fatal}; restart the agent")),
    }
    leadership.send_modify(|leadership| leadership.is_leader = false);
}

/// Derives leadership from Raft's metrics. A leader appends an entry at the start of its term, so
/// applying any entry of that term implies that all earlier commits are applied.
fn from_metrics(metrics: &RaftServerMetrics<TypeConfig>, applied_term: u64) -> Leadership {
    let term = metrics.vote.leader_id.term;
    Leadership { is_leader: metrics.state == ServerState::Leader && applied_term == term, term }
}
