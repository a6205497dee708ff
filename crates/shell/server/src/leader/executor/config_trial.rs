//! Rejects an invalid or too costly change of a config entry before it is proposed. In the log, its
//! validation would delay the following writes on every server.

use std::sync::Arc;

use raft::rt::{self, channel::Mutex};
use state::{ApplyError, Command};

use crate::{RpcError, replica::Replica};

/// Runs one trial at a time, so that trials take at most one thread.
#[derive(Debug, Default)]
pub(crate) struct ConfigTrial(Arc<Mutex<()>>);

impl ConfigTrial {
    pub(super) async fn run(&self, replica: &Replica, command: &Command) -> Result<(), RpcError> {
        let turn = Arc::clone(&self.0).lock_owned().await;
        // Skip the trial without the lease, because the store may then lack writes on which the
        // entry relies.
        let has_lease = replica.consensus().has_lease();
        let store = replica.store();
        if !has_lease || command.since() > store.apply_version() {
            return Ok(());
        }
        let command = command.clone();
        let trial = rt::run_blocking(move || {
            let _turn = turn;
            state::config_write_error(&store, &command)
        });
        match trial.await.map_err(|error| RpcError::internal(&error))? {
            Some(error @ ApplyError::ConfigEntry(_)) => Err(error.into()),
            _ => Ok(()),
        }
    }
}
