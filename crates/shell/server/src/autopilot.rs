//! Writes the settings of autopilot that the agent was started with, where there are none yet.

use state::{Command, TableId, query};

use crate::{replica::Replica, tasks::Term};

/// Runs for as long as this server leads.
pub(crate) async fn keep_autopilot(replica: &Replica, term: &Term) {
    let mut changes = replica.consensus().subscribe_to(&[TableId::Autopilot]);
    loop {
        let has_failed = !write_autopilot(replica).await;
        if !term.next_change(&mut changes, has_failed).await {
            return;
        }
    }
}

pub(crate) fn has_autopilot(replica: &Replica) -> bool {
    replica.store().query(&query::AutopilotGet).is_some()
}

/// Writes the configured settings unless there are some. False if that failed.
pub(crate) async fn write_autopilot(replica: &Replica) -> bool {
    if has_autopilot(replica) {
        return true;
    }
    let config = replica.options().autopilot.clone();
    let written = replica.command(Command::AutopilotPut { config, cas: Some(0) }).await;
    if let Err(error) = &written {
        tracing::warn!(%error, "failed to write the settings of autopilot; it is tried again");
    }
    written.is_ok()
}
