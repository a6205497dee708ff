//! Leader task that seeds the autopilot configuration from the agent's settings if none is stored.

use model::AutopilotConfig;
use state::{Command, TableId, query};

use crate::{replica::Replica, tasks::Term};

/// Seeds the autopilot configuration whenever none is stored, until this server loses leadership.
pub(crate) async fn maintain_autopilot_config(replica: &Replica, term: &Term) {
    let mut changes = replica.consensus().watch_tables(&[TableId::Autopilot]);
    loop {
        let has_failed = !seed_autopilot_config(replica).await;
        if !term.next_change(&mut changes, has_failed).await {
            return;
        }
    }
}

pub(crate) fn has_autopilot_config(replica: &Replica) -> bool {
    replica.store().query(&query::AutopilotGet).is_some()
}

/// Writes the agent's autopilot settings to the store unless a configuration is already stored.
/// Returns `false` if the write fails.
pub(crate) async fn seed_autopilot_config(replica: &Replica) -> bool {
    if has_autopilot_config(replica) {
        return true;
    }
    let config = replica.options().autopilot.clone();
    let written = replica.command(Command::AutopilotPut { config, cas: Some(0) }).await;
    if let Err(error) = &written {
        tracing::warn!(%error, "failed to write the autopilot configuration; retrying");
    }
    written.is_ok()
}

/// Returns the stored configuration, or the agent's until one is stored.
pub(super) fn current(replica: &Replica) -> AutopilotConfig {
    let stored = replica.store().query(&query::AutopilotGet);
    stored.as_deref().unwrap_or_else(|| &replica.options().autopilot).clone()
}
