//! Connection establishment to the endpoints of a cluster. Endpoints that were recently unreachable
//! are tried last.

use std::{
    collections::HashMap,
    fmt, io,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use connector::forward::ProxySettings;
use mesh::{
    ApplicationAddress,
    plan::{Discovery, EndpointsQuery, HOST_WAS_REMOVED, Transport, UpstreamTls},
};
use model::{
    Str,
    mesh::traffic::{LastError, Reason},
};
use parking_lot::{Mutex, RwLock};
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsConnector;

pub(crate) use crate::cluster::Target;
use crate::{
    cluster::{Cluster, Clusters},
    connection::ConnectionContext,
    flows::{FlowStats, Outage, failure, reason_of},
    log_throttle::ThrottledLog,
    read_ahead::ReadAhead,
    removals::Removals,
    reverse::{Hubs, Sites},
    socket::{Socket, connect_through},
    stats::GaugeGuard,
    stream::Stream,
    tls::NOT_A_DNS_NAME,
};

/// Pause between the dials that test whether an unreachable endpoint is back.
const PROBE_INTERVAL: Duration = Duration::from_secs(2);

/// A permit for one connection under a cluster's limit, released on drop.
pub(crate) type ClusterPermit = GaugeGuard;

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

/// The ways to an endpoint other than a direct connection.
#[derive(Debug)]
pub(crate) struct Routes {
    pub(crate) forward_proxy: ProxySettings,
    pub(crate) sites: Sites,
    pub(crate) hubs: Hubs,
}

impl Routes {
    async fn connect(&self, target: &Target) -> io::Result<Socket> {
        let limit = target.config().connect_timeout;
        match (&target.config().transport, &target.address) {
            (Transport::Tunnel(peering_id), _) => {
                let gone = || io::Error::other("the peering no longer has tunnels");
                let site = self.sites.by_id(peering_id).ok_or_else(gone)?;
                site.open_stream().map(Socket::Tunnel)
            }
            (Transport::ForwardProxy, ApplicationAddress::Tcp(to)) => {
                // Only imported services take a tunnel. The peering stream must not depend on one,
                // because it delivers the roots that tunnels need.
                if let Discovery::Query(EndpointsQuery::Connect { scope, .. }) =
                    &target.config().discovery
                    && let Some(hub) = self.hubs.by_name(&scope.peer)
                    && let Some(stream) = hub.open_forward_stream(to, limit).await?
                {
                    return Ok(Socket::Tunnel(stream));
                }
                connect_through(&self.forward_proxy, to, limit).await.map(Socket::Tcp)
            }
            _ => Socket::connect(&target.address).await,
        }
    }
}

#[derive(Debug)]
pub(crate) struct Dialer {
    pub(crate) routes: Arc<Routes>,
    connections: ConnectionContext,
    clusters: Arc<RwLock<Arc<Clusters>>>,
    /// The outages that flows report, by cluster and endpoint.
    outages: Mutex<HashMap<(Str, ApplicationAddress), Weak<Outage>>>,
    failures: ThrottledLog,
}

impl Dialer {
    pub(crate) fn new(connections: ConnectionContext) -> Self {
        let forward_proxy = ProxySettings::clone(&connections.forward_proxy);
        Self {
            routes: Arc::new(Routes {
                forward_proxy,
                sites: Sites::default(),
                hubs: Hubs::default(),
            }),
            connections,
            clusters: Arc::default(),
            outages: Mutex::default(),
            failures: ThrottledLog::default(),
        }
    }

    pub(crate) fn clusters(&self) -> Arc<Clusters> {
        Arc::clone(&self.clusters.read())
    }

    pub(crate) fn set_clusters(&self, clusters: Arc<Clusters>) {
        *self.clusters.write() = clusters;
    }

    /// Connects to an endpoint of the cluster `name`, trying others if the first is unreachable.
    pub(crate) async fn connect(
        &self,
        name: &str,
        flow: Option<&FlowStats>,
    ) -> Result<Upstream, DialError> {
        let mut target = self.select(name, &[])?;
        let mut tried = Vec::new();
        loop {
            let error = match self.connect_to(&target).await {
                Err(error @ DialError::Failed(_)) => error,
                result => return result,
            };
            tried.push(target.clone());
            match self.select(name, &tried) {
                Ok(next) if tried.len() < self.connections.limits.max_dial_attempts => {
                    self.note_outage(&target, &error, flow);
                    target = next;
                }
                _ => return Err(error),
            }
        }
    }

    /// Reports a failed dial that the call survives, until the endpoint is reachable again.
    pub(crate) fn note_outage(&self, target: &Target, error: &DialError, flow: Option<&FlowStats>) {
        let (Some(flow), DialError::Failed(error)) = (flow, error) else { return };
        if error.reason == Reason::FileLimit {
            return;
        }
        let mut outages = self.outages.lock();
        outages.retain(|_, it| it.upgrade().is_some_and(|it| !it.has_ended.load(Relaxed)));
        let known = outages.entry((target.name().clone(), target.address.clone())).or_default();
        let outage = known.upgrade().unwrap_or_else(|| {
            let outage = Arc::new(Outage {
                endpoint: error.endpoint.clone(),
                reason: error.reason,
                has_ended: AtomicBool::new(false),
            });
            *known = Arc::downgrade(&outage);
            let ConnectionContext { tasks, draining, removals, .. } = &self.connections;
            let clusters = Arc::clone(&self.clusters);
            let probing = probe(
                Arc::downgrade(&outage),
                target.clone(),
                clusters,
                Arc::clone(&self.routes),
                Arc::clone(removals),
            );
            tasks.spawn(draining.clone().run_until_cancelled_owned(Box::pin(probing)));
            outage
        });
        flow.record_outage(outage);
    }

    /// Chooses an endpoint that is not in `tried`. Of a failover cluster's members, the first with
    /// such an endpoint is used.
    pub(crate) fn select(&self, name: &str, tried: &[Target]) -> Result<Target, DialError> {
        self.pick(name, None, tried)
    }

    /// Like [`Self::select`], but equal hashes choose the same endpoint of a cluster whose policy
    /// is `ring_hash` or `maglev`.
    pub(crate) fn select_by_hash(
        &self,
        name: &str,
        hash: u64,
        tried: &[Target],
    ) -> Result<Target, DialError> {
        self.pick(name, Some(hash), tried)
    }

    fn pick(&self, name: &str, hash: Option<u64>, tried: &[Target]) -> Result<Target, DialError> {
        let clusters = self.clusters();
        let Some(cluster) = clusters.get(name) else {
            return Err(DialError::Unavailable(format!("{name} is no longer configured")));
        };
        let names = match &cluster.config.discovery {
            Discovery::Failover(names) => &names[..],
            _ => &[],
        };
        let members = || {
            let own = names.is_empty().then_some(cluster);
            own.into_iter().chain(names.iter().filter_map(|name| clusters.get(name)))
        };

        // Use an ejected endpoint only if no member of the cluster has another one.
        let pick =
            |is_last_resort| members().find_map(|member| member.pick(hash, tried, is_last_resort));
        pick(false).or_else(|| pick(true)).ok_or_else(|| {
            let reason = unavailable_reason(cluster, members());
            // Each failed attempt has already been logged.
            if tried.is_empty() {
                cluster.stats.unavailable.increment();
                let description = &cluster.config.description;
                self.failures.warn(format_args!("cannot reach {description}: {reason}"));
            }
            DialError::Unavailable(reason)
        })
    }

    /// Makes one attempt to connect, and ejects the endpoint if it fails.
    pub(crate) async fn connect_to(&self, target: &Target) -> Result<Upstream, DialError> {
        self.connect_reporting(target, &mut None).await
    }

    /// Like [`Self::connect_to`], but also classifies an I/O error in `report`.
    pub(crate) async fn connect_reporting(
        &self,
        target: &Target,
        report: &mut Option<connector::gateway_report::Report>,
    ) -> Result<Upstream, DialError> {
        let config = target.config();
        let stats = target.stats();
        let max = config.limits.as_ref().and_then(|limits| limits.max_connections);
        let max = max.and_then(|max| u64::try_from(max).ok()).filter(|max| *max > 0);
        let Some(permit) = stats.open.acquire(max) else {
            stats.overflows.increment();
            self.failures.warn(format_args!("cannot reach {target}: {}", DialError::Overflow));
            return Err(DialError::Overflow);
        };
        let limit = config.connect_timeout;
        // The box keeps the handshake's state out of the task of an established connection.
        let opening = Box::pin(open(target, &self.routes, &self.connections.removals));
        let (kind, reason) = tokio::select! {
            result = timeout(limit, opening) => match result {
                Ok(Ok(stream)) => {
                    stats.connections.increment();
                    target.set_ejection(None);
                    return Ok(Upstream { stream, target: target.clone(), permit });
                }
                Ok(Err(error)) => {
                    *report = Some(connector::gateway_report::Report::of_dial(&error));
                    (reason_of(&error), pki::describe_handshake_error(&error))
                }
                Err(_) => (Reason::ConnectTimeout, format!("timed out after {limit:?}")),
            },
            () = self.connections.force_close.cancelled() => return Err(DialError::ShuttingDown),
        };
        stats.failed_dials.increment();
        target.set_ejection(Some(Instant::now() + self.connections.limits.ejection_time));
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
}

/// Ends an outage once its endpoint is reachable, unhealthy or removed. Calls cannot show that in
/// time, because they avoid an ejected endpoint.
async fn probe(
    outage: Weak<Outage>,
    target: Target,
    clusters: Arc<RwLock<Arc<Clusters>>>,
    routes: Arc<Routes>,
    removals: Arc<Removals>,
) {
    while outage.strong_count() > 0 {
        sleep(PROBE_INTERVAL).await;
        let cluster = clusters.read().get(target.name()).cloned();
        let Some(current) = cluster.and_then(|cluster| cluster.find(&target)) else { break };
        let result =
            timeout(current.config().connect_timeout, open(&current, &routes, &removals)).await;
        if matches!(result, Ok(Ok(_))) {
            break;
        }
    }
    if let Some(outage) = outage.upgrade() {
        outage.has_ended.store(true, Relaxed);
    }
}

fn unavailable_reason<'c>(
    cluster: &Arc<Cluster>,
    members: impl Iterator<Item = &'c Arc<Cluster>>,
) -> String {
    let reasons = members.map(|member| {
        if Arc::ptr_eq(member, cluster) {
            member.unavailable_reason()
        } else {
            format!("{}: {}", member.config.description, member.unavailable_reason())
        }
    });
    reasons.collect::<Vec<_>>().join("; ")
}

async fn open(target: &Target, routes: &Routes, removals: &Arc<Removals>) -> io::Result<Stream> {
    let socket = routes.connect(target).await?;
    let traffic = &target.stats().traffic;
    let Some(tls) = &target.cluster.tls else {
        return Ok(Stream::plain(socket, Vec::new(), traffic));
    };
    let connector = TlsConnector::from(tls.config().map_err(io::Error::other)?);
    let stream = connector.connect(tls.server_name(), ReadAhead::new(socket, &[])).await?;
    let issuers = || match &target.config().tls {
        Some(UpstreamTls::Mutual { peer, .. }) => vec![peer.clone()],
        _ => Vec::new(),
    };
    let certificates = stream.get_ref().1.peer_certificates().unwrap_or_default();
    let registration = removals.register(certificates, issuers);
    let mut stream = Stream::tls(stream.into(), traffic, registration);
    stream.requires_close_notify = target.config().requires_close_notify;
    if stream.is_remote_removed() {
        return Err(io::Error::other(HOST_WAS_REMOVED));
    }
    Ok(stream)
}
