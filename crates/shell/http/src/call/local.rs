//! Shared handling of requests that change this node's services and checks.

use std::time::Duration;

use tokio::time::Instant;

use crate::call::Call;

/// Maximum time a request waits for its change to reach the catalog. The request succeeds even
/// after a timeout, because the agent has already persisted the change.
const SYNC_TIMEOUT: Duration = Duration::from_secs(3);

impl Call {
    /// Waits until local changes are in the catalog, so that a client can read its own
    /// registration. Does not wait while there is no leader or syncing fails; the agent then syncs
    /// in the background.
    pub(crate) async fn flush_local(&self) {
        let agent = self.api.agent();
        if agent.server().is_some() {
            // A sole server is elected within moments of its start.
            let status = agent.cluster().known_status();
            if status.leader.is_none() && status.servers.len() != 1 {
                return;
            }
        }
        if let Err(error) =
            agent.local().sync_control().flush_unless_failing(Instant::now() + SYNC_TIMEOUT).await
        {
            failures::notice!(warn, %error, "local service changes have not been synced to the catalog yet");
        }
    }
}
