//! The proxy's main loop: applies updates, follows the suspension flag and drains on shutdown.

use std::{
    pin::pin,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use connector::forward::ProxySettings;
use futures_util::{
    FutureExt,
    future::{BoxFuture, select},
};
use mesh::plan::Update;
use tokio::{
    sync::{mpsc, watch},
    time::{sleep, timeout},
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use crate::{
    access_log::AccessLog,
    authorizer::Authority,
    configuration::{Configuration, OpenPorts},
    connection::ConnectionContext,
    handover::{Handover, Stage},
    limits::Limits,
    serve::Server,
    stats::Counters,
    suspension::Suspension,
};

/// Time that a sidecar's last calls get after its upstream ports have closed. It is short, because
/// the application's new calls are refused until the next process starts.
const LAST_CALLS_TIMEOUT: Duration = Duration::from_millis(250);
/// Further time for the HTTP requests among them. Unlike a refused request, one that is reset may
/// have had an effect.
const LAST_REQUESTS_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum time for which a retired process keeps its connections.
pub const MAX_RETIREMENT: Duration = Duration::from_secs(3_600);
/// Time for which a retired process keeps its tunnels usable, for the calls that it has accepted.
const RETIREMENT_DELAY: Duration = Duration::from_secs(1);

/// A configured proxy, started with [`Proxy::run`].
#[derive(Debug)]
pub struct Proxy {
    updates: mpsc::Receiver<Update>,
    authority: Box<dyn Authority>,
    limits: Limits,
    counters: Arc<Counters>,
    suspension: Suspension,
    forward_proxy: Arc<ProxySettings>,
    handover: Arc<Handover>,
}

impl Proxy {
    /// Creates a proxy with the default limits. It listens once it has received a plan.
    pub fn new(updates: mpsc::Receiver<Update>, authority: impl Authority) -> Self {
        let authority = Box::new(authority);
        let limits = Limits::default();
        let suspension = Suspension::never();
        let forward_proxy = Arc::new(ProxySettings::from_env());
        Self {
            updates,
            authority,
            limits,
            counters: Arc::default(),
            suspension,
            forward_proxy,
            handover: Arc::default(),
        }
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

    /// Lets the proxy replace another process, or be replaced. Once retired, it stops with its last
    /// connection, or after [`MAX_RETIREMENT`].
    #[must_use]
    pub fn with_handover(self, handover: Arc<Handover>) -> Self {
        Self { handover, ..self }
    }

    /// Returns a handle to the proxy's statistics and status.
    pub fn counters(&self) -> Arc<Counters> {
        Arc::clone(&self.counters)
    }

    /// Runs until `stop` is cancelled, then gives open connections [`Limits::drain_timeout`] to
    /// finish. Only a sidecar's upstream ports stay open meanwhile, because its application has no
    /// other proxy. All sockets are closed on return.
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
            updates,
            authority,
            limits,
            counters,
            suspension: requested,
            forward_proxy,
            handover,
        } = self;
        let tasks = TaskTracker::new();
        let accepted = TaskTracker::new();
        let late_http = TaskTracker::new();
        let force_close = CancellationToken::new();
        // The guard terminates all connections if this future is dropped before it completes.
        let _force_close_guard = force_close.clone().drop_guard();
        let draining = force_close.child_token();
        let suspended = watch::Sender::new(false);
        let connections = ConnectionContext {
            counters: Arc::clone(&counters),
            limits,
            tasks: tasks.clone(),
            accepted: accepted.clone(),
            late_http: late_http.clone(),
            stopping: stop.clone(),
            draining: draining.clone(),
            force_close: force_close.clone(),
            suspension: Suspension(suspended.subscribe()),
            removals: Arc::default(),
            denials: Arc::default(),
            failures: Arc::default(),
            access_log,
            handover: Arc::clone(&handover),
            forward_proxy,
        };
        let configuration = Configuration::new(Server::new(authority, connections));
        let ports = OpenPorts::All;
        let stage = handover.subscribe();
        let mut main =
            MainLoop { configuration, updates, requested, suspended, counters, ports, stage };
        let retired = handover.retired().then(|()| sleep(RETIREMENT_DELAY));
        main.run_until(stop.run_until_cancelled(retired)).await;

        let keeps_upstreams = handover.stage().is_owner() && main.configuration.has_upstreams();
        let stopped = stop.cancelled().then(|()| sleep(limits.drain_timeout));
        let expired = timeout(MAX_RETIREMENT, stopped).map(|_| ()).shared();
        main.set_ports(if keeps_upstreams { OpenPorts::Upstreams } else { OpenPorts::None }).await;
        accepted.close();
        main.run_until(select(pin!(accepted.wait()), expired.clone())).await;

        main.set_ports(OpenPorts::None).await;
        draining.cancel();
        tasks.close();
        if keeps_upstreams {
            let _ = timeout(LAST_CALLS_TIMEOUT, tasks.wait()).await;
            late_http.close();
            let _ = timeout(LAST_REQUESTS_TIMEOUT, late_http.wait()).await;
        } else {
            // Tunnels may still be delivering the data of connections that have ended.
            main.run_until(select(pin!(tasks.wait()), expired)).await;
        }
        force_close.cancel();
        tasks.wait().await;
    }
}

/// The inputs of a running proxy. They also apply while it drains, so that a denial ends a
/// connection at any time.
struct MainLoop {
    configuration: Configuration,
    updates: mpsc::Receiver<Update>,
    requested: Suspension,
    suspended: watch::Sender<bool>,
    counters: Arc<Counters>,
    /// The ports that are open unless the proxy is suspended.
    ports: OpenPorts,
    stage: watch::Receiver<Stage>,
}

impl MainLoop {
    async fn run_until(&mut self, end: impl Future) {
        let mut end = pin!(end.map(drop));
        loop {
            let is_suspended = *self.suspended.borrow();
            tokio::select! {
                biased;
                () = &mut end => return,
                () = self.requested.wait_for_state(!is_suspended) => {
                    self.set_suspended(!is_suspended).await;
                }
                Ok(()) = self.stage.changed() => {
                    if *self.stage.borrow_and_update() == Stage::Yielding {
                        self.configuration.request_new_tunnels();
                    }
                }
                // If the sender is dropped, this branch is disabled and the last configuration
                // stays in effect.
                Some(update) = self.updates.recv() => self.configuration.apply(update).await,
            }
        }
    }

    async fn set_suspended(&mut self, is_suspended: bool) {
        if !is_suspended {
            // Apply the queued updates before resuming, so that no caller is admitted by outdated
            // intentions.
            for _ in 0..self.updates.len() {
                let Ok(update) = self.updates.try_recv() else { break };
                self.configuration.apply(update).await;
            }
        }
        self.suspended.send_replace(is_suspended);
        self.counters.is_suspended.store(is_suspended, Relaxed);
        self.set_ports(self.ports).await;
    }

    async fn set_ports(&mut self, ports: OpenPorts) {
        self.ports = ports;
        let is_suspended = *self.suspended.borrow();
        self.configuration.set_open_ports(if is_suspended { OpenPorts::None } else { ports }).await;
    }
}
