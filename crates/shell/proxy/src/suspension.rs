//! Suspension: the control plane rejects the proxy, so its cached settings must not be used.

use std::{future::pending, time::Duration};

use tokio::{sync::watch, time::timeout};

/// Whether the proxy is suspended. The last value holds when the sender is gone.
#[derive(Clone, Debug)]
pub(crate) struct Suspension(pub(crate) watch::Receiver<bool>);

impl Suspension {
    pub(crate) fn never() -> Self {
        Self(watch::channel(false).1)
    }

    pub(crate) fn is_active(&self) -> bool {
        *self.0.borrow()
    }

    /// Returns once [`Self::is_active`] has this value.
    pub(crate) async fn becomes(&mut self, active: bool) {
        let is_final = self.0.wait_for(|now| *now == active).await.is_err();
        if is_final {
            pending::<()>().await;
        }
    }

    /// Returns once a suspension has lasted for `grace` without a break.
    pub(crate) async fn outlasts(mut self, grace: Duration) {
        loop {
            self.becomes(true).await;
            if timeout(grace, self.becomes(false)).await.is_err() {
                return;
            }
        }
    }
}
