//! Derives the next step of a rollback from the servers' states.

use std::fmt;

use migration::{Phase, Progress, ServerStatus, State, Step, progress};
use model::standby::RollbackStatus;

use super::view::{View, names};
use crate::client::Client;

pub(super) const ROLLBACK_PATH: &str = "/v1/operator/migrate/rollback";

pub(super) enum RollbackStep {
    Freeze,
    /// Wait for these servers to write Consul's data.
    Export(Vec<ServerStatus>),
    Restart(Vec<ServerStatus>),
    Elect,
    /// The cause of a standstill, and its fix.
    Blocked(String),
    Done,
}

impl RollbackStep {
    pub(super) fn next(view: &View) -> Self {
        let Progress { phase, next } = progress(&view.servers);
        let has_leader = !view.select(|it| *it == State::Consul { is_leader: true }).is_empty();
        let down = names(&view.select(|state| *state == State::Unreachable), " and ");
        match (phase, next) {
            (Phase::Complete | Phase::Committed, _) => Self::Freeze,
            // Consul's data is untouched. The local server is the first, and is restarted last.
            (Phase::Standby, _) | (Phase::Fenced, Step::Blocked(_) | Step::Prepare(_)) => {
                let last = view.select(|state| matches!(state, State::Standby(_))).pop();
                Self::Restart(last.into_iter().collect())
            }
            (Phase::Fenced | Phase::Committing, step) => {
                Self::Blocked(format!("the cutover has to end first: {step}"))
            }
            (Phase::NotStarted, _) if !down.is_empty() => Self::Blocked(format!("start {down}")),
            (Phase::NotStarted, _) => {
                let empty = view.select(|state| !matches!(state, State::Consul { .. }));
                if !empty.is_empty() {
                    let empty = names(&empty, " and ");
                    return Self::Blocked(format!("{empty} must join a cluster or run Consul"));
                }
                if has_leader { Self::Done } else { Self::Elect }
            }
            (Phase::RollingBack, _) if !down.is_empty() => Self::Blocked(format!(
                "start {down} with the program that is installed; if that is impossible, start \
                 Consul on the servers that are rolled back"
            )),
            (Phase::RollingBack, _) => Self::after_freeze(view, has_leader),
        }
    }

    fn after_freeze(view: &View, has_leader: bool) -> Self {
        let pending = view.select(|it| !matches!(it, State::RolledBack | State::Consul { .. }));
        if !pending.is_empty() {
            return Self::Export(pending);
        }
        // The local server stays in the gossip pool until Consul has a leader, which would
        // otherwise deregister the nodes that it has not heard of yet.
        let exported = view.select(|state| *state == State::RolledBack).into_iter();
        let (local, others): (Vec<_>, Vec<_>) = exported.partition(|it| it.node == view.node);
        let is_needed_for_quorum = view.servers.len() <= 2;
        if !others.is_empty() {
            Self::Restart(others)
        } else if has_leader || is_needed_for_quorum {
            Self::Restart(local)
        } else {
            Self::Elect
        }
    }

    /// Replaces the wait for an export with the problem that a server reports, if any.
    pub(super) async fn explain(self, client: &Client) -> Self {
        if matches!(self, Self::Export(_))
            && let Ok(status) = client.get(ROLLBACK_PATH).fetch::<RollbackStatus>().await
            && let Some((name, problem)) =
                status.servers.into_iter().find_map(|server| Some((server.name, server.problem?)))
        {
            return Self::Blocked(format!("{name}: {problem}"));
        }
        self
    }
}

pub(super) fn can_cancel(view: &View) -> bool {
    view.select(|state| matches!(state, State::RolledBack | State::Consul { .. })).is_empty()
}

impl fmt::Display for RollbackStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Freeze => f.write_str("stop all writes"),
            Self::Export(servers) => {
                write!(f, "wait for {} to write Consul's data", names(servers, " and "))
            }
            Self::Restart(servers) => write!(f, "restart {} as Consul", names(servers, " and ")),
            Self::Elect => f.write_str("wait for Consul to elect a leader"),
            Self::Blocked(fix) => f.write_str(fix),
            Self::Done => f.write_str("none; all servers run Consul"),
        }
    }
}
