//! The aggregated discovery service (ADS), which configures Envoy over delta xDS.
//!
//! This module admits a stream: it reads the token and the first request, which names the proxy.
//! [`AdsStream`] then serves it.
//!
//! A proxy without an agent can use any server. Its stream is therefore served only by a server
//! that is current, and ends when the server leaves, loses its leader or is overloaded.

pub(crate) mod balancer;
mod codec;
pub(crate) mod exposure;
mod node;
mod reports;

use std::{
    convert::Infallible,
    net::IpAddr,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    task::{Context, Poll},
    time::Duration,
};

use failures::Failure;
use futures_util::{
    FutureExt, StreamExt,
    future::BoxFuture,
    stream::{self, poll_fn},
};
use local_state::Local;
use mesh::planner::Implementation;
use metrics::Metrics;
use model::{Caller, Scope, Secret, Str, acl::ANONYMOUS_SECRET};
use pki::ListenerTls;
use proxy_config::{
    AdsStream, CatalogProxy, EnvoyProxy, ProxyConfigs, ProxyRegistry, ProxySource, ReportKeys,
    ReportingEnvoy, close_listeners,
};
use server::{ReadOptions, Server};
use state::query::NodeServices;
use throttle::KeyedLogThrottle;
use tokio::{
    sync::{mpsc, oneshot},
    time::{Instant, timeout},
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use tonic::{Request, Status, Streaming, body::Body, server::NamedService, service::Routes};
use xds::{
    bootstrap::CREDENTIAL_KEY,
    proto::{DeltaDiscoveryRequest, Node},
    traffic::AGENT_CLUSTER,
};

use self::{
    balancer::{BalancedStream, Balancer, DRAIN_INTERVAL},
    codec::Responses,
    node::ConnectedProxy,
    reports::ReportService,
};
use crate::{
    net::{
        connections::Connections,
        grpc::admission::{Admission, GrpcCall},
    },
    xds_access::XdsAccess,
};

const DELTA_PATH: &str =
    "/envoy.service.discovery.v3.AggregatedDiscoveryService/DeltaAggregatedResources";
/// Approximate memory that decoding adds to each resource name of a request, in bytes.
const DECODED_NAME_BYTES: usize = 96;
const FIRST_REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of streams from one address that have yet to send their first request. They are
/// not authorized, and each may buffer a request.
const MAX_OPENING_STREAMS: usize = 256;
/// Maximum time for which a stream waits for the registration of its proxy. Envoy is often started
/// at the same moment, and backs off after a failure.
const REGISTRATION_TIMEOUT: Duration = Duration::from_secs(5);

/// The gRPC service. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct AdsService(Arc<AdsContext>);

/// The parts of the agent that the service uses.
#[derive(Debug)]
pub(crate) struct AdsContext {
    pub(crate) configs: ProxyConfigs,
    pub(crate) access: Arc<XdsAccess>,
    pub(crate) local: Local,
    pub(crate) admission: Admission,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) counts: Arc<StreamCounts>,
    pub(crate) opening: Connections,
    pub(crate) report_keys: Arc<ReportKeys>,
    pub(crate) tls: Arc<ListenerTls>,
    pub(crate) is_connect_enabled: bool,
    pub(crate) has_acls: bool,
    pub(crate) server: Option<Server>,
    /// Limits the warnings about streams, because Envoy reconnects every second or two.
    pub(crate) warnings: KeyedLogThrottle,
    /// Time after which an Envoy that has not answered a response is reported.
    pub(crate) ack_timeout: Duration,
    pub(crate) tasks: TaskTracker,
    pub(crate) stopping: CancellationToken,
}

/// The numbers of open streams, for metrics and balancing.
#[derive(Debug, Default)]
pub(crate) struct StreamCounts {
    pub(crate) all: AtomicUsize,
    /// Streams without a token, and all streams if ACLs are disabled.
    pub(crate) unauthenticated: AtomicUsize,
    /// Number of servers among which streams are balanced; 0 if balancing is disabled.
    pub(crate) servers: AtomicUsize,
    balancer: Balancer,
}

impl AdsService {
    pub(crate) fn new(context: AdsContext) -> Self {
        context.report_keys.register_caches(&context.metrics);
        Self(Arc::new(context))
    }

    /// Adds the ADS service to `routes`, and the service at which Envoys report their calls.
    pub(crate) fn add_to(self, routes: Routes) -> Routes {
        routes.add_service(ReportService(Arc::clone(&self.0.report_keys))).add_service(self)
    }

    pub(crate) fn start_balancing(&self, is_enabled: bool) {
        let Some(server) = self.0.server.clone().filter(|_| is_enabled) else { return };
        let context = Arc::clone(&self.0);
        self.0.tasks.spawn(async move {
            context.stopping.run_until_cancelled(context.balance(&server)).await;
        });
    }
}

impl NamedService for AdsService {
    const NAME: &'static str = "envoy.service.discovery.v3.AggregatedDiscoveryService";
}

impl tower::Service<http::Request<Body>> for AdsService {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let context = Arc::clone(&self.0);
        Box::pin(async move {
            if request.uri().path() != DELTA_PATH {
                let text = "only delta xDS is served; set api_type to DELTA_GRPC in the bootstrap";
                return Ok(Status::unimplemented(text).into_http());
            }
            let has_agent_cluster = request.uri().host() == Some(AGENT_CLUSTER);
            let open = match codec::requests(request) {
                Ok(request) => context.open(request, has_agent_cluster).boxed(),
                Err(status) => return Ok(status.into_http()),
            };
            Ok(open.await.map_or_else(Status::into_http, codec::respond))
        })
    }
}

impl AdsContext {
    async fn open(
        self: Arc<Self>,
        request: Request<Streaming<DeltaDiscoveryRequest>>,
        has_agent_cluster: bool,
    ) -> Result<Responses, Status> {
        let opened_at = Instant::now();
        if !self.is_connect_enabled {
            return Err(Status::failed_precondition(
                "Connect is disabled; set connect { enabled = true } in the agent's configuration",
            ));
        }
        let (metadata, extensions, mut requests) = request.into_parts();
        let GrpcCall { client, permit, token } = GrpcCall::admit("xDS", &metadata, &extensions)?;
        let is_unauthenticated = !self.has_acls
            || token.as_ref().is_none_or(|it| it.expose().eq_ignore_ascii_case(ANONYMOUS_SECRET));
        let opening =
            self.opening.try_acquire(client.ip, MAX_OPENING_STREAMS).ok_or_else(|| {
                Status::resource_exhausted(
                    "too many xDS streams are being opened from this address",
                )
            })?;
        let mut first = first_request(&mut requests).await?;
        let names = first.resource_names_subscribe.len()
            + first.resource_names_unsubscribe.len()
            + first.initial_resource_versions.len();
        permit.charge(names * DECODED_NAME_BYTES);
        // Release the permit before waiting for a leader. After a crash all proxies behind one
        // address wait at once, and would exceed `MAX_OPENING_STREAMS`.
        drop(opening);
        let caller = self.admission.tokens.caller(token);
        let proxy = Box::pin(self.identify_proxy(first.node.take(), &caller)).await?;
        let balanced = self.admit_movable(&proxy.source).await?;
        if is_unauthenticated && !client.is_local && !client.is_verified {
            let credential = metadata.get(CREDENTIAL_KEY).and_then(|value| value.to_str().ok());
            let credential = credential.map(|text| Secret::new(text.to_owned()));
            let ip = client.ip.to_canonical();
            if let Err(status) = Box::pin(self.admit_anonymous(ip, &proxy, credential)).await {
                // Only a deregistered proxy keeps its listeners, so that it can finish its calls.
                if Box::pin(self.registered_address(&proxy.source)).await.is_none() {
                    return Err(status);
                }
                let removal = Box::pin(close_listeners(first, &mut requests)).await;
                let responses = removal.map(Ok).into_iter().chain([Err(status)]);
                return Ok(stream::iter(responses).boxed());
            }
        }
        if let ProxySource::Local(id) = &proxy.source {
            let mut changes = self.local.subscribe();
            let registered = async {
                while !self.local.proxies().has_proxy(id) && changes.changed().await.is_ok() {}
            };
            self.stopping.run_until_cancelled(timeout(REGISTRATION_TIMEOUT, registered)).await;
        }
        let watch = self.configs.watch(
            caller,
            proxy.source.clone(),
            Implementation::Envoy,
            proxy.software.clone(),
        );

        // One response waits at most. The others are built when the client has read it.
        let (sender, mut responses) = mpsc::channel(1);
        let (end, status) = oneshot::channel();
        let metrics = Arc::clone(&self.metrics);
        let id = proxy.id.clone();
        let reporting = proxy.reporting_minor.and_then(|minor| {
            let addresses = if has_agent_cluster {
                Vec::new()
            } else {
                reports::addresses(client.local_address?, &self.local.node().address)
            };
            let tls = client.has_tls.then(|| Arc::clone(&self.tls));
            Some(ReportingEnvoy {
                keys: Arc::clone(&self.report_keys),
                minor,
                addresses,
                tls,
                needs_certificate: client.is_verified,
            })
        });
        let envoy = EnvoyProxy {
            id: proxy.id,
            release: proxy.release,
            drain_time: proxy.drain_time,
            reporting,
        };
        let stream =
            AdsStream::new(envoy, watch, requests, sender, metrics, opened_at, self.ack_timeout);
        let context = Arc::clone(&self);
        self.tasks.spawn(async move {
            let StreamCounts { all, unauthenticated, .. } = &*context.counts;
            let counters =
                || [all].into_iter().chain(is_unauthenticated.then_some(unauthenticated));
            counters().for_each(|counter| _ = counter.fetch_add(1, Relaxed));
            let on_authorized = || permit.mark_authorized();
            let running = stream.run(first, &on_authorized);
            let status = tokio::select! {
                biased;
                () = context.stopping.cancelled() => {
                    Some(Status::unavailable("the agent is shutting down"))
                }
                status = context.moved(balanced.as_ref()) => Some(status),
                status = running => status.inspect(|status| {
                    context.warn(&format!("xDS stream of proxy {id} ended: {}", status.message()));
                }),
            };
            counters().for_each(|counter| _ = counter.fetch_sub(1, Relaxed));
            // The client may have disconnected.
            let _ = end.send(status);
        });
        let responses = poll_fn(move |cx| responses.poll_recv(cx)).map(|response| Ok(*response));
        let status = status.into_stream().filter_map(|status| async { status.ok()?.map(Err) });
        Ok(responses.chain(status).boxed())
    }

    /// Admits the stream of a proxy without an agent, which any server could serve: waits until
    /// this server is current, and adds the stream to the balancer. Returns `None` for any other
    /// stream.
    async fn admit_movable(&self, source: &ProxySource) -> Result<Option<BalancedStream>, Status> {
        let (ProxySource::Catalog(proxy), Some(_)) = (source, &self.server) else {
            return Ok(None);
        };
        self.admission.availability.check()?;
        // Catch up with the leader first, or this server could replace newer intentions that the
        // proxy has received from its previous server.
        self.admission.cluster.wait_ready().await.map_err(|error| {
            Status::unavailable(format!("this server may be outdated: {error}; try another server"))
        })?;
        self.counts.balancer.admit(proxy, Instant::now()).map(Some)
    }

    /// Waits until the stream must move to another server, because this one is unavailable or
    /// overloaded. Envoy keeps its configuration while it reconnects.
    async fn moved(&self, stream: Option<&BalancedStream>) -> Status {
        let Some(stream) = stream else { return std::future::pending().await };
        tokio::select! {
            status = self.admission.availability.ended() => status,
            status = stream.drained() => status,
        }
    }

    /// Periodically ends the streams that exceed this server's share. Never returns.
    async fn balance(&self, server: &Server) {
        let healthy = self.admission.availability.servers();
        loop {
            let servers = healthy.borrow().len().max(1);
            self.counts.servers.store(servers, Relaxed);
            let usage = || server.store().usage();
            for _ in 0..self.counts.balancer.drain(servers, usage, Instant::now()) {
                self.metrics.count("xds.server.streamDrained");
            }
            raft::rt::next_tick(DRAIN_INTERVAL).await;
        }
    }

    /// Identifies the proxy of a stream. An invalid token is rejected later, by the stream's watch.
    async fn identify_proxy(
        &self,
        node: Option<Node>,
        caller: &Caller,
    ) -> Result<ConnectedProxy, Status> {
        let cluster = &self.admission.cluster;
        if self.has_acls {
            cluster.prepare(caller).await;
        }
        let identity = cluster.identify(caller).ok();
        let proxy = node::identify(node, self.local.node(), |request| {
            identity.map_or_else(|| request.fallback(), |it| it.last_resolved().tenancy_of(request))
        });
        proxy.inspect_err(|status| self.warn(&format!("xDS stream rejected: {}", status.message())))
    }

    fn warn(&self, message: &str) {
        if self.warnings.is_due(message, Instant::now()) {
            failures::raise!(warn, Failure::Proxy, "", "{message}");
        }
    }

    /// Admits a client of another machine that has neither a token nor a certificate, if it has a
    /// credential for the proxy or connects from the proxy's registered address.
    async fn admit_anonymous(
        &self,
        client: IpAddr,
        proxy: &ConnectedProxy,
        credential: Option<Secret<String>>,
    ) -> Result<(), Status> {
        if self.access.admits(client, &proxy.digest, credential).await
            || self
                .registered_address(&proxy.source)
                .await
                .is_some_and(|it| it.parse() == Ok(client))
        {
            return Ok(());
        }
        let text = format!(
            "{client} has no valid credential for proxy \"{}\"; start Envoy with this agent's \
             `consul connect envoy`, or add its network to xds.allowed_cidrs",
            proxy.id
        );
        // Throttle by address only. The client chooses the proxy ID, and could vary it to flood the
        // log.
        if self.warnings.is_due(&client.to_string(), Instant::now()) {
            failures::raise!(warn, Failure::Proxy, "", "xDS stream rejected: {text}");
        }
        Err(Status::permission_denied(text))
    }

    /// Returns the address of a registered proxy, which may be empty or a host name.
    async fn registered_address(&self, source: &ProxySource) -> Option<Str> {
        Some(match source {
            ProxySource::Local(id) => self.local.service(&id.namespace, &id.id)?.address,
            ProxySource::Other(_) => return None,
            ProxySource::Catalog(CatalogProxy { partition, node, id }) => {
                let query = NodeServices {
                    scope: Scope::local(partition),
                    namespace: id.namespace.clone(),
                    node: node.clone(),
                };
                let Admission { cluster, tokens, .. } = &self.admission;
                let caller = tokens.caller(None);
                let read = cluster.query(&caller, &query, ReadOptions::STALE).await.ok()?;
                let (node, services) = read.result.into_value()?;
                let own = &services.iter().find(|service| service.id == id.id)?.address;
                if own.is_empty() { node.address.clone() } else { own.clone() }
            }
        })
    }
}

async fn first_request(
    requests: &mut Streaming<DeltaDiscoveryRequest>,
) -> Result<DeltaDiscoveryRequest, Status> {
    match timeout(FIRST_REQUEST_TIMEOUT, requests.message()).await {
        Ok(request) => {
            request?.ok_or_else(|| Status::invalid_argument("the stream has no request"))
        }
        Err(_) => Err(Status::deadline_exceeded("timed out waiting for the first request")),
    }
}
