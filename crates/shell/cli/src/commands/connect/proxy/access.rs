//! Tracks whether the agent accepts the proxy's token. Cached intentions apply only while the agent
//! is unreachable: after a rejection, the proxy is suspended until the agent sends a plan again.

use tokio::sync::{Notify, watch};

#[derive(Debug, Default)]
pub(super) struct TokenStatus {
    suspended: watch::Sender<bool>,
    /// Triggers an immediate plan read instead of waiting for the blocking query.
    pub(super) recheck: Notify,
}

impl TokenStatus {
    /// Returns a receiver that holds `true` while the proxy is suspended.
    pub(super) fn subscribe(&self) -> watch::Receiver<bool> {
        self.suspended.subscribe()
    }

    pub(super) fn suspend(&self) {
        if self.set_suspended(true) {
            tracing::error!(
                "the agent rejects the proxy's token; refusing new connections, and closing \
                 open ones in {:?} unless the token is accepted again",
                proxy::Limits::default().drain_timeout
            );
        }
    }

    pub(super) fn resume(&self) {
        if self.set_suspended(false) {
            tracing::info!("the agent accepted the proxy's token; accepting connections again");
        }
    }

    /// Sets the flag and returns `true` if it changed.
    fn set_suspended(&self, suspended: bool) -> bool {
        self.suspended
            .send_if_modified(|current| std::mem::replace(current, suspended) != suspended)
    }
}
