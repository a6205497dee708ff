//! Drives [`mesh::endpoint_health`]: times the dials, runs the probes and logs the ejections.

use std::{
    io,
    pin::pin,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use mesh::{
    ApplicationAddress, HostPort,
    endpoint_health::{ClusterHealth, DialEvent, Effect, PROBE_INTERVAL},
    plan::Transport,
};
use model::mesh::traffic::Reason;
use tokio::{
    io::AsyncWriteExt,
    time::{sleep, timeout},
};

use super::routes::Routes;
use crate::{
    client_hello,
    cluster::{Cluster, Target, now},
    connection::ConnectionContext,
    flows::reason_of,
    log_throttle::ThrottledLog,
    stream::Stream,
};

#[derive(Debug)]
pub(crate) struct Monitor {
    routes: Arc<Routes>,
    connections: ConnectionContext,
    ejections: ThrottledLog,
    restorations: ThrottledLog,
}

impl Monitor {
    pub(super) fn new(routes: Arc<Routes>, connections: ConnectionContext) -> Arc<Self> {
        let (ejections, restorations) = Default::default();
        Arc::new(Self { routes, connections, ejections, restorations })
    }

    /// Changes a cluster's health, and carries out the effects. Returns `None` for the application.
    pub(crate) fn update<T>(
        self: &Arc<Self>,
        cluster: &Arc<Cluster>,
        change: impl FnOnce(&mut ClusterHealth) -> T,
    ) -> Option<T> {
        let mut state = cluster.health.as_ref()?.state.lock();
        let result = change(&mut state);
        if let Some(effects) = state.take_effects() {
            drop(state);
            effects.into_iter().for_each(|(address, effect)| self.apply(cluster, address, effect));
        }
        Some(result)
    }

    /// Like [`Self::update`], for one endpoint.
    pub(crate) fn update_endpoint<T>(
        self: &Arc<Self>,
        target: &Target,
        change: impl FnOnce(&mut ClusterHealth, &HostPort) -> T,
    ) -> Option<T> {
        let address = target.host_port()?;
        self.update(&target.cluster, |state| change(state, address))
    }

    #[cold]
    fn apply(self: &Arc<Self>, cluster: &Arc<Cluster>, address: HostPort, effect: Effect) {
        let address = ApplicationAddress::Tcp(address);
        let target = Target { cluster: Arc::clone(cluster), address };
        match effect {
            Effect::StartProbes => {
                let ConnectionContext { tasks, draining, .. } = &self.connections;
                let probing = Box::pin(Arc::clone(self).run_probes(target));
                tasks.spawn(draining.clone().run_until_cancelled_owned(probing));
            }
            Effect::Ejected(reason) => {
                cluster.stats.ejections.increment();
                let cause = match reason {
                    Reason::ErrorResponse => "its requests fail",
                    Reason::ConnectTimeout => "it does not respond",
                    Reason::Tls => "its TLS handshake fails",
                    _ => "its connections fail",
                };
                self.ejections.warn(format_args!("ejected {target}, because {cause}"));
            }
            Effect::Restored => self.restorations.info(format_args!("{target} works again")),
        }
    }

    async fn run_probes(self: Arc<Self>, target: Target) {
        let next_probe = || {
            let health =
                target.cluster.health.as_ref().filter(|it| !it.is_removed.load(Relaxed))?;
            let list = &health.endpoints.get().endpoints;
            self.update_endpoint(&target, |state, to| state.next_probe(to, list, now()))?
        };
        while let Some(limit) = next_probe() {
            let mut watch = DialWatch::new(&self, &target);
            watch.record = ClusterHealth::record_probe;
            let result = watch.time(timeout(limit, self.probe(&target))).await;
            let result = result.unwrap_or_else(|elapsed| Err(elapsed.into()));
            watch.finish(result.as_ref().map_err(reason_of).copied());
            if result.is_err() {
                sleep(PROBE_INTERVAL).await;
            }
        }
    }

    /// Connects, and waits for any response to a ClientHello if the endpoint speaks TLS. The
    /// handshake never ends, so a sidecar neither authorizes it nor dials its application.
    async fn probe(&self, target: &Target) -> io::Result<()> {
        let socket = self.routes.connect(target).await?;
        let Some(name) = target.cluster.server_name() else { return Ok(()) };
        let mut stream = Stream::plain(socket, Vec::new(), &Arc::default());
        stream.write_all(&client_hello::probe(name)?).await?;
        stream.peek_more().await?.then_some(()).ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
    }
}

/// A dial or a probe in progress. Dropping it has a probe find its outcome.
#[derive(Debug)]
pub(super) struct DialWatch {
    monitor: Arc<Monitor>,
    target: Target,
    record: fn(&mut ClusterHealth, &HostPort, DialEvent, Duration, Duration),
    started_at: Duration,
    /// `None` once the dial is late, and for the application.
    late_at: Option<Duration>,
    last_event: DialEvent,
}

impl DialWatch {
    pub(super) fn new(monitor: &Arc<Monitor>, target: &Target) -> Self {
        let started_at = now();
        Self {
            monitor: Arc::clone(monitor),
            target: target.clone(),
            record: ClusterHealth::record_dial,
            started_at,
            late_at: monitor.update_endpoint(target, |state, to| started_at + state.dial_delay(to)),
            last_event: DialEvent::Abandoned,
        }
    }

    /// Runs one step of the dial, and records it if the dial becomes late meanwhile.
    pub(super) async fn time<T>(&mut self, step: impl Future<Output = T>) -> T {
        let mut step = pin!(step);
        if let Some(late_at) = self.late_at {
            if let Ok(output) = timeout(late_at.saturating_sub(now()), &mut step).await {
                return output;
            }
            self.late_at = None;
            self.record(DialEvent::Late);
        }
        step.await
    }

    pub(super) fn finish(mut self, result: Result<(), Reason>) {
        let Cluster { config, health, .. } = &*self.target.cluster;
        let is_ignored = |reason| match reason {
            // The tunnels are full, or their own status says that there is none.
            Reason::ConnectFailed => matches!(config.transport, Transport::Tunnel(_)),
            // Envoy would report each probe of a name that it does not forward as a failed call.
            Reason::Reset => !health.as_ref().is_some_and(|it| it.has_alternatives()),
            _ => false,
        };
        self.last_event = match result {
            Ok(()) => DialEvent::Succeeded,
            Err(reason) if is_ignored(reason) => DialEvent::Failed(Reason::Other),
            Err(reason) => DialEvent::Failed(reason),
        };
    }

    fn record(&self, event: DialEvent) {
        let Self { monitor, target, record, started_at, .. } = self;
        monitor.update_endpoint(target, |state, to| record(state, to, event, *started_at, now()));
    }
}

impl Drop for DialWatch {
    fn drop(&mut self) {
        self.record(self.last_event);
    }
}
