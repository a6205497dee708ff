//! What requests about this node's services and checks have in common.

use std::time::Duration;

use tokio::time::Instant;

use crate::call::Call;

/// How long a request waits for its change to reach the catalog. After that the change is
/// acknowledged all the same: it is on this agent's disk by then.
const PATIENCE: Duration = Duration::from_secs(3);

impl Call {
    /// Waits until the catalog holds a change, so that a client that registers and then reads finds
    /// it. Gives up after [`PATIENCE`]: without a leader the wait would never end, and the agent
    /// tells the catalog as soon as it can.
    pub(crate) async fn flush_local(&self) {
        if let Err(error) = self.api.agent().local().flush(Instant::now() + PATIENCE).await {
            tracing::warn!(%error, "a change of this node's services is not in the catalog yet");
        }
    }
}
