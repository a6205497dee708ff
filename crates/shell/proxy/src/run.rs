//! The proxy's main loop: applies updates, follows the suspension flag and drains on shutdown.

use std::sync::{Arc, atomic::Ordering::Relaxed};

use connector::forward::ProxySettings;
use futures_util::future::BoxFuture;
use mesh::plan::Update;
use tokio::{
    sync::{mpsc, watch},
    time::timeout,
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use crate::{
    access_log::AccessLog, authorizer::Authority, configuration::Configuration,
    connection::ConnectionContext, limits::Limits, serve::Server, stats::Counters,
    suspension::Suspension,
};

/// A configured proxy, started with [`Proxy::run`].
#[derive(Debug)]
pub struct Proxy {
    updates: mpsc::Receiver<Update>,
    authority: Box<dyn Authority>,
    limits: Limits,
    counters: Arc<Counters>,
    suspension: Suspension,
    forward_proxy: Arc<ProxySettings>,
}

impl Proxy {
    /// Creates a proxy with the default limits. It listens once it has received a plan.
    pub fn new(updates: mpsc::Receiver<Update>, authority: impl Authority) -> Self {
        let authority = Box::new(authority);
        let limits = Limits::default();
        let suspension = Suspension::never();
        let forward_proxy = Arc::new(ProxySettings::from_env());
        Self { updates, authority, limits, counters: Arc::default(), suspension, forward_proxy }
    }

    /// Overrides the default limits.
    #[must_use]
    pub fn with_limits(self, limits: Limits) -> Self {
        Self { limits, ..self }
    }

    /// Overrides `HTTPS_PROXY` and `NO_PROXY`, which only an outbound-only gateway uses.
    #[must_use]
    pub fn with_forward_proxy(self, settings: ProxySettings) -> Self {
        Self { forward_proxy: Arc::new(settings), ..self }
    }

    /// Sets the flag that suspends the proxy.
    ///
    /// While `suspended` is `true`, all listeners are closed, so that TCP health checks of the
    /// proxy fail. Open connections are reset after [`Limits::drain_timeout`], because a suspended
    /// proxy receives no intention updates. Updates that were sent before the flag was cleared are
    /// applied before the proxy resumes.
    #[must_use]
    pub fn with_suspension(self, suspended: watch::Receiver<bool>) -> Self {
        Self { suspension: Suspension(suspended), ..self }
    }

    /// Returns a handle to the proxy's statistics and status.
    pub fn counters(&self) -> Arc<Counters> {
        Arc::clone(&self.counters)
    }

    /// Runs until `stop` is cancelled, then stops accepting and gives open connections
    /// [`Limits::drain_timeout`] to finish. All sockets are closed on return.
    // A future's code is generated in the crate that polls or boxes it. The box keeps the data path
    // out of the caller's crate, which may be optimized for size.
    #[inline(never)]
    pub fn run(self, stop: CancellationToken) -> BoxFuture<'static, ()> {
        let log = Arc::new(AccessLog::default());
        let proxy = Box::pin(self.run_until(stop, Arc::clone(&log)));
        Box::pin(async move { log.write_during(proxy).await })
    }

    async fn run_until(self, stop: CancellationToken, access_log: Arc<AccessLog>) {
        let Self {
            mut updates,
            authority,
            limits,
            counters,
            suspension: mut requested,
            forward_proxy,
        } = self;
        let tasks = TaskTracker::new();
        let force_close = CancellationToken::new();
        // The guard terminates all connections if this future is dropped before it completes.
        let _force_close_guard = force_close.clone().drop_guard();
        let draining = force_close.child_token();
        let suspended = watch::Sender::new(false);
        let connections = ConnectionContext {
            counters: Arc::clone(&counters),
            limits,
            tasks: tasks.clone(),
            draining: draining.clone(),
            force_close: force_close.clone(),
            suspension: Suspension(suspended.subscribe()),
            removals: Arc::default(),
            denials: Arc::default(),
            failures: Arc::default(),
            access_log,
            forward_proxy,
        };
        let mut configuration = Configuration::new(Server::new(authority, connections));
        loop {
            let is_suspended = *suspended.borrow();
            tokio::select! {
                biased;
                () = stop.cancelled() => break,
                () = requested.wait_for_state(!is_suspended) => {
                    if is_suspended {
                        // Apply the queued updates before resuming, so that no caller is admitted
                        // by outdated intentions.
                        for _ in 0..updates.len() {
                            let Ok(update) = updates.try_recv() else { break };
                            configuration.apply(update).await;
                        }
                    }
                    suspended.send_replace(!is_suspended);
                    counters.is_suspended.store(!is_suspended, Relaxed);
                    configuration.set_accepting(is_suspended).await;
                }
                // If the sender is dropped, this branch is disabled and the last configuration
                // stays in effect.
                Some(update) = updates.recv() => configuration.apply(update).await,
            }
        }

        // Drain: close the ports, let open connections finish, and then reset the remaining ones.
        configuration.set_accepting(false).await;
        draining.cancel();
        tasks.close();
        if timeout(limits.drain_timeout, tasks.wait()).await.is_err() {
            force_close.cancel();
            tasks.wait().await;
        }
    }
}
