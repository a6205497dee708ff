//! Reads the next step of a rollback.

use migration::{RollbackStep, State};
use model::standby::RollbackStatus;

use super::view::View;
use crate::client::Client;

pub(super) const ROLLBACK_PATH: &str = "/v1/operator/migration/rollback";

/// Returns the next step, or the problem that keeps a server from writing its export.
pub(super) async fn next(client: &Client, view: &View) -> RollbackStep {
    let step = RollbackStep::next(&view.servers, &view.node);
    if matches!(step, RollbackStep::Export(_))
        && let Ok(status) = client.get(ROLLBACK_PATH).fetch::<RollbackStatus>().await
        && let Some((name, problem)) =
            status.servers.into_iter().find_map(|server| Some((server.name, server.problem?)))
    {
        return RollbackStep::Blocked(format!("{name}: {problem}"));
    }
    step
}

pub(super) fn can_cancel(view: &View) -> bool {
    view.select(|state| matches!(state, State::RolledBack | State::Consul { .. })).is_empty()
}
