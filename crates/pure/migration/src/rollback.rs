//! Derives the next step of a rollback from the servers' states.

use std::fmt;

use crate::{
    progress::{Phase, Progress, Step, progress},
    status::{ServerStatus, State, names},
};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RollbackStep {
    Freeze,
    /// Wait for these servers to write Consul's data.
    Export(Vec<ServerStatus>),
    Restart(Vec<ServerStatus>),
    Elect,
    /// The reason that the rollback cannot advance, with the fix.
    Blocked(String),
    Done,
}

impl RollbackStep {
    /// Returns the next step of a command that runs on the server `node`, the first of `servers`.
    pub fn next(servers: &[ServerStatus], node: &str) -> Self {
        let Progress { phase, next } = progress(servers);
        let has_leader = !select(servers, |it| *it == State::Consul { is_leader: true }).is_empty();
        let down = names(&select(servers, |state| *state == State::Unreachable));
        match (phase, next) {
            (Phase::Complete | Phase::Committed, _) => Self::Freeze,
            // Consul's data is untouched, so restarting each standby as Consul is enough. Take them
            // from the end of the list, so that the local server is restarted last.
            (Phase::Standby, _) | (Phase::Fenced, Step::Blocked(_) | Step::Prepare(_)) => {
                let last = select(servers, |state| matches!(state, State::Standby(_))).pop();
                Self::Restart(last.into_iter().collect())
            }
            (Phase::Fenced | Phase::Committing, step) => {
                Self::Blocked(format!("the cutover has to end first: {step}"))
            }
            (Phase::NotStarted, _) if !down.is_empty() => {
                Self::Blocked(format!("start {down} with Consul"))
            }
            (Phase::NotStarted, _) => {
                let empty = select(servers, |state| !matches!(state, State::Consul { .. }));
                if !empty.is_empty() {
                    let empty = names(&empty);
                    return Self::Blocked(format!("{empty} must join a cluster or run Consul"));
                }
                if has_leader { Self::Done } else { Self::Elect }
            }
            (Phase::RollingBack, _) if !down.is_empty() => Self::Blocked(format!(
                "start {down} with the program that is installed; if that is impossible, start \
                 Consul on the servers that are rolled back"
            )),
            (Phase::RollingBack, _) => Self::after_freeze(servers, node, has_leader),
        }
    }

    fn after_freeze(servers: &[ServerStatus], node: &str, has_leader: bool) -> Self {
        let pending = select(servers, |it| !matches!(it, State::RolledBack | State::Consul { .. }));
        if !pending.is_empty() {
            return Self::Export(pending);
        }
        // Restart the local server last, so that it stays in the gossip pool until Consul has a
        // leader. That leader would otherwise deregister the nodes that it has not heard of yet.
        let exported = select(servers, |state| *state == State::RolledBack).into_iter();
        let (local, others): (Vec<_>, Vec<_>) = exported.partition(|it| it.node == node);
        let is_needed_for_quorum = servers.len() <= 2;
        if !others.is_empty() {
            Self::Restart(others)
        } else if has_leader || is_needed_for_quorum {
            Self::Restart(local)
        } else {
            Self::Elect
        }
    }
}

impl fmt::Display for RollbackStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Freeze => f.write_str("stop all writes"),
            Self::Export(servers) => {
                write!(f, "wait for {} to write Consul's data", names(servers))
            }
            Self::Restart(servers) => write!(f, "restart {} as Consul", names(servers)),
            Self::Elect => f.write_str("wait for Consul to elect a leader"),
            Self::Blocked(fix) => f.write_str(fix),
            Self::Done => f.write_str("none; all servers run Consul"),
        }
    }
}

fn select(servers: &[ServerStatus], test: impl Fn(&State) -> bool) -> Vec<ServerStatus> {
    servers.iter().filter(|server| test(&server.state)).cloned().collect()
}
