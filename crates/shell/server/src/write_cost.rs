//! Enforces `limits.max_write_cost` on the leader, before a client's write is proposed.
//!
//! A repeated request is checked too. If its first attempt was applied, it raises nothing and
//! passes.

use std::sync::Arc;

use raft::rt::{self, channel::Mutex};
use state::{Command, cost};

use crate::{RpcError, replica::Replica};

/// Checks a command that is not a config entry.
pub(crate) fn check(replica: &Replica, command: &Command) -> Result<(), RpcError> {
    let Some(limit) = replica.options().max_write_cost else { return Ok(()) };
    Ok(cost::check(&replica.store(), command, limit)?)
}

/// Commits the changes of health in a registration that [`check`] has rejected with `error`.
pub(crate) async fn keep_health(replica: &Replica, command: &Command, error: RpcError) -> RpcError {
    let Some(health) = cost::health_changes(&replica.store(), command) else { return error };
    match replica.command(health).await {
        Ok(_) => RpcError::TooLarge(format!("{error}; only the status of its checks was updated")),
        Err(failure) => failure,
    }
}

/// Checks one config entry at a time, because a check can need as much memory as the limit.
#[derive(Debug, Default)]
pub(crate) struct ConfigCost(Arc<Mutex<()>>);

impl ConfigCost {
    pub(crate) async fn check(&self, replica: &Replica, command: &Command) -> Result<(), RpcError> {
        let Some(limit) = replica.options().max_write_cost else { return Ok(()) };
        let turn = Arc::clone(&self.0).lock_owned().await;
        let store = replica.store();
        let command = command.clone();
        let check = rt::run_blocking(move || {
            let _turn = turn;
            cost::check(&store, &command, limit)
        });
        Ok(check.await.map_err(|error| RpcError::internal(&error))??)
    }
}
