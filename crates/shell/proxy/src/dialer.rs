//! Connection establishment to the endpoints of a cluster.

mod permits;
mod routes;

mod monitor;

mod selection;

use std::{fmt, io, sync::Arc};

use connector::forward::ProxySettings;
use mesh::plan::{Discovery, HOST_WAS_REMOVED, Transport, UpstreamTls};
use model::mesh::traffic::{LastError, Reason};
use parking_lot::RwLock;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use self::{monitor::DialWatch, routes::Routes};
pub(crate) use self::{
    monitor::Monitor,
    permits::{ClusterPermit, Permits},
    selection::{Dials, Selection},
};
pub(crate) use crate::cluster::Target;
use crate::{
    cluster::Clusters,
    connection::ConnectionContext,
    flows::{failure, reason_of},
    log_throttle::ThrottledLog,
    read_ahead::ReadAhead,
    removals::Removals,
    reverse::{Hubs, Sites},
    socket::ResetOnDrop,
    stream::Stream,
    tls::NOT_A_DNS_NAME,
};

/// An established connection to an endpoint.
#[derive(Debug)]
pub(crate) struct Upstream {
    pub(crate) stream: Stream,
    pub(crate) target: Target,
    pub(crate) permit: ClusterPermit,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum DialError {
    /// There is no endpoint to try.
    Unavailable(String),
    /// The cluster is at its connection limit.
    Overflow,
    /// The endpoint is unreachable; another one may work.
    Failed(Box<LastError>),
    ShuttingDown,
}

impl fmt::Display for DialError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Unavailable(reason) => reason,
            Self::Failed(error) => &error.detail,
            Self::Overflow => "too many connections are open: raise the upstream's MaxConnections",
            Self::ShuttingDown => "the proxy is shutting down",
        })
    }
}

impl DialError {
    pub(crate) fn failed(target: &Target, reason: Reason, detail: impl fmt::Display) -> Self {
        let endpoint = target.address.to_string().into();
        Self::Failed(Box::new(LastError { endpoint, ..failure(reason, detail) }))
    }

    fn is_timeout(&self) -> bool {
        matches!(self, Self::Failed(error) if error.reason == Reason::ConnectTimeout)
    }

    pub(crate) fn to_failure(&self) -> LastError {
        match self {
            Self::Unavailable(detail) => failure(Reason::NoHealthyEndpoint, detail),
            Self::Overflow => {
                failure(Reason::UpstreamLimit, "one of the upstream's Limits is reached")
            }
            Self::Failed(error) => LastError::clone(error),
            Self::ShuttingDown => failure(Reason::Other, self),
        }
    }
}

impl std::error::Error for DialError {}

#[derive(Debug)]
pub(crate) struct Dialer {
    pub(crate) routes: Arc<Routes>,
    pub(crate) monitor: Arc<Monitor>,
    connections: ConnectionContext,
    clusters: RwLock<Arc<Clusters>>,
    failures: ThrottledLog,
}

impl Dialer {
    pub(crate) fn new(connections: ConnectionContext) -> Self {
        let forward_proxy = ProxySettings::clone(&connections.forward_proxy);
        let routes =
            Arc::new(Routes { forward_proxy, sites: Sites::default(), hubs: Hubs::default() });
        Self {
            monitor: Monitor::new(Arc::clone(&routes), connections.clone()),
            routes,
            connections,
            clusters: RwLock::default(),
            failures: ThrottledLog::default(),
        }
    }

    pub(crate) fn clusters(&self) -> Arc<Clusters> {
        Arc::clone(&self.clusters.read())
    }

    pub(crate) fn set_clusters(&self, clusters: Arc<Clusters>) {
        *self.clusters.write() = clusters;
    }

    /// Connects to an endpoint, and tries others if the first is late or unreachable.
    pub(crate) async fn connect(&self, selection: Selection<'_>) -> Result<Upstream, DialError> {
        let first = self.select(&selection)?;
        if let (Transport::Tunnel(id), Some(flow)) = (&first.config().transport, selection.flow)
            && let Some(site) = self.routes.sites.by_id(id)
        {
            flow.watch(&site);
        }
        let permits = &Permits::default();
        let dial = |target, _| async move { self.connect_to(&target, permits).await };
        let (target, result) = self.race(&selection, first, dial).await;
        result.inspect_err(|error| self.count_overflow(&target, error))
    }

    /// Counts and logs a connection that has failed because of `MaxConnections`.
    pub(crate) fn count_overflow(&self, target: &Target, error: &DialError) {
        if *error == DialError::Overflow {
            target.stats().overflows.increment();
            self.failures.warn(format_args!("cannot reach {target}: {error}"));
        }
    }

    /// Makes one attempt to connect, and records its outcome in the endpoint's health.
    pub(crate) async fn connect_to(
        &self,
        target: &Target,
        permits: &Permits,
    ) -> Result<Upstream, DialError> {
        self.connect_reporting(target, permits, &mut None).await
    }

    /// Like [`Self::connect_to`], but also classifies an I/O error in `report`.
    pub(crate) async fn connect_reporting(
        &self,
        target: &Target,
        permits: &Permits,
        report: &mut Option<connector::gateway_report::Report>,
    ) -> Result<Upstream, DialError> {
        let config = target.config();
        let stats = target.stats();
        let max = target.limit(|limits| limits.max_connections);
        let permit = permits.acquire(&stats.open, max).ok_or(DialError::Overflow)?;
        let limit = config.connect_timeout;
        // The box keeps the handshake's state out of the task of an established connection.
        let opening = Box::pin(open(target, &self.routes, &self.connections.removals));
        let mut watch = DialWatch::new(&self.monitor, target);
        let result = tokio::select! {
            result = watch.time(timeout(limit, opening)) => result,
            () = self.connections.force_close.cancelled() => return Err(DialError::ShuttingDown),
        };
        let (kind, reason) = match result {
            Ok(Ok(mut stream)) => {
                stats.connections.increment();
                self.finish_dial(target, &mut stream, watch);
                return Ok(Upstream { stream, target: target.clone(), permit });
            }
            Ok(Err(error)) => {
                *report = Some(connector::gateway_report::Report::of_dial(&error));
                (reason_of(&error), describe_failure(target, &error))
            }
            Err(_) => (Reason::ConnectTimeout, format!("timed out after {limit:?}")),
        };
        stats.failed_dials.increment();
        // A probe would not notice a removed host, as it does not notice a wrong certificate.
        watch.finish(Err(if reason == HOST_WAS_REMOVED { Reason::Tls } else { kind }));
        match config.discovery {
            Discovery::Application(_) => self.failures.warn(format_args!(
                "cannot connect to the application at {}: {reason}",
                target.address
            )),
            _ if target.cluster.tls.as_ref().is_some_and(|tls| !tls.sends_server_name()) => {
                self.failures.warn(format_args!(
                    "cannot reach {target}: {reason}; if that is a gateway, {NOT_A_DNS_NAME}"
                ));
            }
            _ => self.failures.warn(format_args!("cannot reach {target}: {reason}")),
        }
        Err(DialError::failed(target, kind, reason))
    }

    /// The kernel also accepts connections for a frozen process. If TLS passes through, the dial
    /// therefore ends with the response to the caller's ClientHello.
    fn finish_dial(&self, target: &Target, stream: &mut Stream, mut watch: DialWatch) {
        if !target.cluster.passes_tls_through() {
            return watch.finish(Ok(()));
        }
        let first_read = stream.watch_first_read();
        self.connections.tasks.spawn(async move {
            if let Ok(has_data) = watch.time(first_read).await {
                watch.finish(has_data.then_some(()).ok_or(Reason::Reset));
            }
        });
    }
}

fn describe_failure(target: &Target, error: &io::Error) -> String {
    match &target.config().port {
        Some(port) if pki::is_unknown_port(error) => format!(
            "its proxy does not offer the port {port:?}: correct the name, or list the port at all \
             of its sidecars"
        ),
        // Envoy closes such a connection without an alert.
        Some(port) if reason_of(error) == Reason::Reset => {
            format!("{error}; check that its sidecars list the port {port:?}")
        }
        _ => pki::describe_handshake_error(error),
    }
}

async fn open(target: &Target, routes: &Routes, removals: &Arc<Removals>) -> io::Result<Stream> {
    let socket = routes.connect(target).await?;
    let traffic = &target.stats().traffic;
    let Some(tls) = &target.cluster.tls else {
        if let Some(port) = &target.config().port {
            pki::require_port(port, None)?;
        }
        return Ok(Stream::plain(socket, Vec::new(), traffic));
    };
    let connector = TlsConnector::from(tls.config().map_err(io::Error::other)?);
    // A gateway would keep a losing dial that is only closed, until its own next hop closes too.
    if target.is_imported() {
        socket.enable_reset_on_drop();
    }
    let stream = connector.connect(tls.server_name(), ReadAhead::new(socket, &[])).await?;
    if let Some(port) = &target.config().port {
        // After a clean close, the default port would take the connection for an empty request.
        let (transport, session) = stream.get_ref();
        pki::require_port(port, session.alpn_protocol())
            .inspect_err(|_| transport.get_ref().enable_reset_on_drop())?;
    }
    let issuers = || match &target.config().tls {
        Some(UpstreamTls::Mutual { peer, .. }) => vec![peer.clone()],
        _ => Vec::new(),
    };
    let certificates = stream.get_ref().1.peer_certificates().unwrap_or_default();
    let registration = removals.register(certificates, issuers);
    let mut stream = Stream::tls(stream.into(), traffic, registration);
    if target.is_imported() {
        stream.disable_reset_on_drop();
    }
    stream.requires_close_notify = target.config().requires_close_notify;
    if stream.is_remote_removed() {
        return Err(io::Error::other(HOST_WAS_REMOVED));
    }
    Ok(stream)
}
