//! Reads the next step of a rollback.

use migration::{RollbackStep, State, seal::last_server};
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

/// Returns the server on which the rollback was begun, if that is not the responding one.
pub(super) async fn other_last_server(client: &Client, view: &View) -> Option<String> {
    let status: RollbackStatus = client.get(ROLLBACK_PATH).fetch().await.ok()?;
    last_server(&status.servers).map(|it| it.name.to_string()).filter(|name| *name != view.node)
}

pub(super) fn can_cancel(view: &View) -> bool {
    view.select(|state| matches!(state, State::RolledBack | State::Consul { .. })).is_empty()
}
