//! The proxy's main loop: applies settings updates and drains on shutdown.

use std::sync::Arc;

use tokio::{sync::watch, time::timeout};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use crate::{
    authorizer::Authority, connection::ConnectionContext, counters::Counters,
    inbound::InboundProxy, limits::Limits, outbound::Upstreams, settings::Settings,
    suspension::Suspension,
};

/// A configured proxy, started with [`Proxy::run`].
#[derive(Debug)]
pub struct Proxy<A> {
    settings: watch::Receiver<Settings>,
    authority: A,
    limits: Limits,
    counters: Arc<Counters>,
    suspension: Suspension,
}

impl<A: Authority> Proxy<A> {
    /// Creates a proxy with the default limits.
    pub fn new(settings: watch::Receiver<Settings>, authority: A) -> Self {
        let (limits, suspension) = (Limits::default(), Suspension::never());
        Self { settings, authority, limits, counters: Arc::default(), suspension }
    }

    /// Overrides the default limits.
    #[must_use]
    pub fn with_limits(self, limits: Limits) -> Self {
        Self { limits, ..self }
    }

    /// Sets the flag that suspends the proxy.
    ///
    /// While `suspended` is `true`, all listeners are closed, so that TCP health checks of the
    /// proxy fail. Open connections are reset after [`Limits::drain_timeout`], because a suspended
    /// proxy receives no intention updates.
    #[must_use]
    pub fn with_suspension(self, suspended: watch::Receiver<bool>) -> Self {
        Self { suspension: Suspension(suspended), ..self }
    }

    /// Returns a handle to the proxy's counters.
    pub fn counters(&self) -> Arc<Counters> {
        Arc::clone(&self.counters)
    }

    /// Runs until `stop` is cancelled, then stops accepting and gives open connections
    /// [`Limits::drain_timeout`] to finish. All sockets are closed on return.
    pub async fn run(self, stop: CancellationToken) {
        let Self { mut settings, authority, limits, counters, mut suspension } = self;
        let (tasks, force_close) = (TaskTracker::new(), CancellationToken::new());
        // The guard terminates all connections if this future is dropped before it completes.
        let _force_close_guard = force_close.clone().drop_guard();
        let connections = ConnectionContext {
            counters,
            limits,
            tasks: tasks.clone(),
            force_close: force_close.clone(),
            suspension: suspension.clone(),
        };
        let mut inbound = InboundProxy::new(authority, connections.clone());
        let mut upstreams = Upstreams::new(connections);
        loop {
            let is_suspended = suspension.is_active();
            let current = settings.borrow_and_update().clone();
            if is_suspended {
                inbound.close().await;
                upstreams.close().await;
            } else {
                inbound.apply(&current).await;
                upstreams.apply(&current).await;
            }
            tokio::select! {
                () = stop.cancelled() => break,
                () = suspension.wait_for_state(!is_suspended) => {}
                // If the sender is dropped, this branch is disabled and the last settings stay in
                // effect.
                Ok(()) = settings.changed() => {}
            }
        }
        inbound.close().await;
        upstreams.close().await;
        tasks.close();
        if timeout(limits.drain_timeout, tasks.wait()).await.is_err() {
            force_close.cancel();
            tasks.wait().await;
        }
    }
}
