//! Shared handling of requests that change this node's services and checks.

use std::time::Duration;

use tokio::time::Instant;

use crate::call::Call;

/// Maximum time a request waits for its change to reach the catalog. The request succeeds even
/// after a timeout, because the agent has already persisted the change.
const SYNC_TIMEOUT: Duration = Duration::from_secs(3);

impl Call {
    /// Waits until local changes are in the catalog, so that a client can read its own
    /// registration. Gives up after [`SYNC_TIMEOUT`], since there may be no leader; the agent then
    /// syncs in the background.
    pub(crate) async fn flush_local(&self) {
        if let Err(error) = self.api.agent().local().flush(Instant::now() + SYNC_TIMEOUT).await {
            tracing::warn!(%error, "local service changes have not been synced to the catalog yet");
        }
    }
}
