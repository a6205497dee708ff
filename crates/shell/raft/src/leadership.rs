//! Whether this server leads, and has applied everything that was committed before its election.

use openraft::{
    Raft, ServerState, async_runtime::watch::WatchReceiver, errors::Fatal,
    metrics::RaftServerMetrics,
};

use crate::{failure::Failure, machine::Machine, rt::channel::watch, types::TypeConfig};

/// This server's role in the cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Leadership {
    /// Whether it leads and its store has every write that was acknowledged before. Then the
    /// leader's duties may begin.
    pub is_leader: bool,
    /// The newest term that this server knows. Every start of a server and every change of leader
    /// begins a new one.
    pub term: u64,
}

/// Keeps `leadership` up to date until Raft ends. Then sets it to "not leading", and records the
/// reason if Raft failed.
pub(crate) async fn follow(
    raft: Raft<TypeConfig, Machine>,
    mut applied_term: watch::Receiver<u64>,
    leadership: watch::Sender<Leadership>,
    failure: Failure,
) {
    let mut metrics = raft.server_metrics();
    loop {
        let applied = *applied_term.borrow_and_update();
        let now = of(&metrics.borrow_and_update(), applied);
        leadership.send_if_modified(|before| {
            let is_new = *before != now;
            *before = now;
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
        // Has no effect if the log or the store has recorded its own reason before.
        Err(fatal) => failure.set(&format!("consensus has failed: {fatal}; start the agent anew")),
    }
    leadership.send_modify(|leadership| leadership.is_leader = false);
}

/// A leader begins its term with an entry of its own, after everything that was committed before.
/// Once it has applied an entry of its term, it has applied all of that too.
fn of(metrics: &RaftServerMetrics<TypeConfig>, applied_term: u64) -> Leadership {
    let term = metrics.vote.leader_id.term;
    Leadership { is_leader: metrics.state == ServerState::Leader && applied_term == term, term }
}
