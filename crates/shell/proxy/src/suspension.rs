//! Proxy suspension. A proxy is suspended while the control plane rejects its requests, because its
//! cached settings can then no longer be trusted.

use std::{future::pending, time::Duration};

use tokio::{sync::watch, time::timeout};

/// The proxy's suspension flag. If the sender is dropped, the last value stays in effect.
#[derive(Clone, Debug)]
pub(crate) struct Suspension(pub(crate) watch::Receiver<bool>);

impl Suspension {
    pub(crate) fn never() -> Self {
        Self(watch::channel(false).1)
    }

    pub(crate) fn is_active(&self) -> bool {
        *self.0.borrow()
    }

    /// Waits until [`Self::is_active`] equals `active`.
    pub(crate) async fn wait_for_state(&mut self, active: bool) {
        let is_closed = self.0.wait_for(|current| *current == active).await.is_err();
        if is_closed {
            pending::<()>().await;
        }
    }

    /// Waits until the proxy has been suspended continuously for the duration `grace`.
    pub(crate) async fn wait_until_active_for(mut self, grace: Duration) {
        loop {
            self.wait_for_state(true).await;
            if timeout(grace, self.wait_for_state(false)).await.is_err() {
                return;
            }
        }
    }
}
