//! Shared handling of requests that change this node's services and checks.

use std::time::Duration;

use model::tenancy::DEFAULT;
use tokio::time::{Instant, timeout};

use crate::{call::Call, error::HttpError};

/// Maximum time a request waits for its change to reach the catalog. The request succeeds even
/// after a timeout, because the agent has already persisted the change.
const SYNC_TIMEOUT: Duration = Duration::from_secs(3);

impl Call {
    /// Applies every acknowledged deletion of a tenancy. One that the agent learned of after the
    /// registration would drop it, even if the name had been created again by then.
    pub(crate) async fn prepare_registration(&self, namespace: &str) -> Result<(), HttpError> {
        let (local, cluster) = (self.api.agent().local(), self.cluster());
        if namespace == DEFAULT && &*local.node().partition == DEFAULT {
            return Ok(());
        }
        if cluster.known_status().leader.is_some() {
            drop(timeout(SYNC_TIMEOUT, cluster.refresh_tenancies()).await);
        }
        Ok(local.drop_deleted(|it| cluster.tenancy_version(it)).await?)
    }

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
