//! Tracks whether the agent accepts the proxy's ACL token.
//!
//! Cached intentions apply only while the agent is unreachable. If the agent rejects the token, the
//! proxy stops accepting connections until it can fetch its configuration again.

use tokio::sync::{Notify, watch};

/// The agent's latest verdict on the proxy's token.
#[derive(Debug, Default)]
pub struct TokenStatus {
    suspended: watch::Sender<bool>,
    /// Signals that the proxy's configuration should be fetched immediately, without waiting for
    /// the next update.
    pub(crate) recheck: Notify,
}

impl TokenStatus {
    /// Returns a receiver that holds `true` while the proxy is suspended.
    pub fn subscribe(&self) -> watch::Receiver<bool> {
        self.suspended.subscribe()
    }

    pub(crate) fn suspend(&self) {
        if self.set_suspended(true) {
            tracing::error!(
                "the agent rejects the proxy's token; refusing new connections, and closing \
                 open ones in {:?} unless the token is accepted again",
                proxy::Limits::default().drain_timeout
            );
        }
    }

    pub(crate) fn resume(&self) {
        if self.set_suspended(false) {
            tracing::info!("the agent accepted the proxy's token; accepting connections again");
        }
    }

    /// Sets the `suspended` flag and returns `true` if its value changed.
    fn set_suspended(&self, suspended: bool) -> bool {
        self.suspended
            .send_if_modified(|current| std::mem::replace(current, suspended) != suspended)
    }
}
