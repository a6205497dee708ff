//! Writes the settings of autopilot that the agent was started with, where there are none yet.

use state::{Answer, Command, Query, TableId};
use tokio_util::sync::CancellationToken;

use crate::Server;

impl Server {
    /// Runs for as long as this server leads.
    pub(super) async fn keep_autopilot(&self, term: &CancellationToken) {
        let mut changes = self.consensus().subscribe_to(&[TableId::Autopilot]);
        loop {
            let has_failed = !self.write_autopilot().await;
            if !self.called_for(&mut changes, has_failed, term).await {
                return;
            }
        }
    }

    pub(super) fn has_autopilot(&self) -> bool {
        !matches!(self.store().answer(&Query::Autopilot).0, Answer::Autopilot(None))
    }

    /// Writes the configured settings unless there are some. False if that failed.
    pub(super) async fn write_autopilot(&self) -> bool {
        if self.has_autopilot() {
            return true;
        }
        let config = self.options().autopilot.clone();
        let written = self.command(Command::AutopilotPut { config, cas: Some(0) }).await;
        if let Err(error) = &written {
            tracing::warn!(%error, "failed to write the settings of autopilot; it is tried again");
        }
        written.is_ok()
    }
}
