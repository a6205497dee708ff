//! The DNS server, which adds sockets, threads and recursion to the sans-I/O `dns` crate. Answers
//! come from the embedded server's local store, because DNS allows stale reads by default.

mod datagrams;
mod framing;
mod metric;
mod recursors;
mod sockets;
mod tcp;
mod udp;

use std::{
    cell::{Cell, OnceCell},
    fmt, io,
    net::IpAddr,
    sync::Arc,
    time::{SystemTime, UNIX_EPOCH},
};

use config::DnsConfig;
use dns::{
    AnswerContext, InvalidDomain, Lookup, PendingAnswer, PreparedQueryCall, Resolved, Responder,
    Step, Transport, Zone,
};
use metrics::Metrics;
use model::{Caller, Str};
use parking_lot::RwLock;
use server::ClusterClient;
use state::{
    ExecuteRequest, Executed, ServiceQuery,
    query::{self, QueryLookupError, Rows, StoreQuery},
};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use crate::{AgentTokens, RateLimiter, Rpc};

pub(crate) use sockets::DnsSockets;

/// Maximum number of concurrent recursive queries. Queries beyond the limit fail immediately with
/// SERVFAIL.
const MAX_RECURSIONS: usize = 1_024;

/// DNS server settings, excluding the listen addresses.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    /// Values of the `dns_config`, `domain`, `alt_domain` and `recursors` settings.
    pub(crate) config: Arc<DnsConfig>,
    /// Name of the local datacenter, in lower case.
    pub(crate) datacenter: String,
    /// This node's name.
    pub(crate) node: Str,
    /// The agent's partition, in lower case. It applies to DNS names that do not specify a
    /// partition.
    pub(crate) partition: String,
    /// Value of the `translate_wan_addrs` setting.
    pub(crate) translate_wan: bool,
}

/// Handle to the running DNS server.
#[derive(Clone, Debug)]
pub(crate) struct DnsServer {
    shared: Arc<Shared>,
}

/// Dependencies of the DNS server. DNS requests carry no ACL token, so the agent's DNS token is
/// used.
#[derive(Clone, Debug)]
pub(crate) struct DnsContext {
    pub(crate) cluster: ClusterClient,
    pub(crate) tokens: AgentTokens,
    /// Rate limiter. A DNS request that reads the store counts as one read.
    pub(crate) limiter: RateLimiter,
    pub(crate) metrics: Arc<Metrics>,
}

/// Local data source for DNS answers. Lookups return `None` if the agent's token is unknown.
trait DnsSource:
    TryLookup<ServiceQuery>
    + TryLookup<query::IngressInstances>
    + TryLookup<query::NodeList>
    + TryLookup<query::NodeServices>
    + TryLookup<query::NodeServicesByNameOrId>
    + TryLookup<query::VirtualAddressGet>
    + TryLookup<query::NamespaceGet>
    + Send
    + Sync
{
    fn execute(&self, request: ExecuteRequest) -> Option<Result<Executed, QueryLookupError>>;

    /// Returns `true` if the rate limiter admits this read.
    fn admit_read(&self, _read: &'static str) -> bool {
        true
    }

    /// Returns the metrics registry in which query timings are recorded, if any.
    fn metrics(&self) -> Option<&Metrics> {
        None
    }
}

/// Transport and source address of a query.
#[derive(Clone, Copy, Debug)]
struct QueryOrigin {
    transport: Transport,
    address: IpAddr,
}

struct Shared {
    source: Box<dyn DnsSource>,
    /// This node's name.
    node: Str,
    /// DNS zone and settings, replaced on reload.
    zone: RwLock<Arc<Zone>>,
    recursions: Arc<Semaphore>,
}

impl fmt::Debug for Shared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shared").field("zone", &self.zone()).finish_non_exhaustive()
    }
}

/// Serves DNS on `sockets` until `stopping` is cancelled. Threads and tasks are tracked by `tasks`.
/// Requires a Tokio runtime.
///
/// # Errors
/// Fails if a configured domain is invalid or a thread cannot be spawned.
pub(crate) fn serve(
    sockets: DnsSockets,
    context: DnsContext,
    settings: Settings,
    tasks: &TaskTracker,
    stopping: &CancellationToken,
) -> io::Result<DnsServer> {
    serve_from_source(sockets, Box::new(context), settings, tasks, stopping)
}

/// Runs store queries of one type for a [`DnsSource`]. A lookup returns `None` if the agent's DNS
/// token is unknown.
trait TryLookup<Q: StoreQuery> {
    fn try_lookup(&self, query: &Q) -> Option<Q::Rows>;
}

impl<Q: StoreQuery + server::RpcQuery<Output = <Q as StoreQuery>::Rows>> TryLookup<Q>
    for DnsContext
{
    fn try_lookup(&self, query: &Q) -> Option<Q::Rows> {
        let Self { cluster, tokens, .. } = self;
        if !cluster.acls_enabled() {
            return cluster.query_stale(&Caller::ANONYMOUS, query).ok();
        }
        let caller = tokens.dns_caller();
        cluster.identify(&caller).ok()?;
        // Data that the token may not read is treated as nonexistent.
        Some(cluster.query_stale(&caller, query).unwrap_or_else(|_| Q::Rows::denied()))
    }
}

impl DnsSource for DnsContext {
    fn metrics(&self) -> Option<&Metrics> {
        Some(&self.metrics)
    }

    fn execute(&self, request: ExecuteRequest) -> Option<Result<Executed, QueryLookupError>> {
        self.cluster.execute_stale(&self.tokens.dns_caller(), &request).ok()
    }

    fn admit_read(&self, read: &'static str) -> bool {
        self.limiter.admit(Rpc::Read(read)).is_ok()
    }
}

fn serve_from_source(
    sockets: DnsSockets,
    source: Box<dyn DnsSource>,
    settings: Settings,
    tasks: &TaskTracker,
    stopping: &CancellationToken,
) -> io::Result<DnsServer> {
    let node = settings.node.clone();
    let zone =
        zone(settings).map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))?;
    let shared = Arc::new(Shared {
        source,
        node,
        zone: RwLock::new(Arc::new(zone)),
        recursions: Arc::new(Semaphore::new(MAX_RECURSIONS)),
    });
    let DnsSockets { udp, tcp } = sockets;
    for listener in tcp {
        tcp::serve(&shared, listener, tasks, stopping)?;
    }
    udp::serve(&shared, udp, tasks, stopping)?;
    Ok(DnsServer { shared })
}

/// A query that DNS resolution runs.
trait DnsQuery: StoreQuery {
    /// Name of the RPC that Consul makes for this lookup, used to label rate limit metrics.
    const RPC: &'static str = "Health.ServiceNodes";
}

impl DnsQuery for query::NodeServices {
    const RPC: &'static str = "Catalog.NodeServices";
}

impl DnsQuery for query::NodeList {
    const RPC: &'static str = "Catalog.ListNodes";
}

impl DnsQuery for ServiceQuery {}
impl DnsQuery for query::IngressInstances {}
impl DnsQuery for query::NodeServicesByNameOrId {}
impl DnsQuery for query::VirtualAddressGet {}
impl DnsQuery for query::NamespaceGet {}

/// Store access for one DNS request. All reads of the request together count as a single read
/// against the rate limit.
struct RequestReads<'s> {
    source: &'s (dyn DnsSource + 'static),
    admitted: OnceCell<bool>,
    /// `false` once a read has failed, so that the response is an error rather than NXDOMAIN.
    reads_succeeded: Cell<bool>,
}

impl RequestReads<'_> {
    fn admit(&self, rpc: &'static str) -> Option<&(dyn DnsSource + 'static)> {
        self.admitted.get_or_init(|| self.source.admit_read(rpc)).then_some(self.source)
    }
}

impl<Q: DnsQuery> Lookup<Q> for RequestReads<'_>
where
    dyn DnsSource: TryLookup<Q>,
{
    fn lookup(&self, query: &Q) -> Q::Rows {
        self.admit(Q::RPC).and_then(|source| source.try_lookup(query)).unwrap_or_else(|| {
            self.reads_succeeded.set(false);
            Q::Rows::denied()
        })
    }
}

fn zone(settings: Settings) -> Result<Zone, InvalidDomain> {
    let Settings { config, datacenter, partition, translate_wan, .. } = settings;
    Zone::new(config, &datacenter, &partition, translate_wan)
}

impl DnsServer {
    /// Applies new settings.
    ///
    /// # Errors
    /// Fails on an invalid domain, leaving the old settings in effect.
    pub(crate) fn reload(&self, settings: Settings) -> Result<(), InvalidDomain> {
        let next = Arc::new(zone(settings)?);
        *self.shared.zone.write() = next;
        Ok(())
    }
}

impl Shared {
    fn zone(&self) -> Arc<Zone> {
        self.zone.read().clone()
    }

    /// Acquires a recursion permit, unless the limit is reached.
    fn try_acquire_recursion(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.recursions).try_acquire_owned().ok()
    }

    /// Processes a packet and returns the next action.
    fn handle_packet(&self, packet: &[u8], origin: QueryOrigin) -> Step {
        let (transport, started) = (origin.transport, raft::rt::now());
        let step = self.with_responder(Self::answer_context(), origin, |responder| {
            responder.respond(packet, transport)
        });
        if let Some((metrics, name)) =
            self.source.metrics().zip(metric::query_metric(packet, &step))
        {
            metrics.measure_since(name, started);
        }
        step
    }

    fn finish_answer(
        &self,
        pending: &PendingAnswer,
        resolved: &Resolved,
        origin: QueryOrigin,
    ) -> Option<Vec<u8>> {
        self.with_responder(pending.context, origin, |responder| {
            responder.finish(&pending.request, resolved, origin.transport)
        })
    }

    /// Runs `respond` with one snapshot of the configuration, so that a concurrent reload cannot
    /// affect the response.
    fn with_responder<T>(
        &self,
        context: AnswerContext,
        origin: QueryOrigin,
        respond: impl FnOnce(&Responder<'_>) -> T,
    ) -> T {
        let (source, admitted) = (&*self.source, OnceCell::new());
        let reads = RequestReads { source, admitted, reads_succeeded: Cell::new(true) };
        let (zone, reads_succeeded) = (self.zone(), &reads.reads_succeeded);
        let execute = |request: &PreparedQueryCall<'_>| {
            let execution = ExecuteRequest {
                partition: request.partition.into(),
                query: request.name.into(),
                limit: 0,
                connect: false,
                near: "".into(),
                agent: self.node.clone(),
                address: Some(request.subnet.unwrap_or(origin.address)),
                seed: context.seed,
            };
            let found =
                reads.admit("PreparedQuery.Execute").and_then(|source| source.execute(execution));
            reads_succeeded.set(reads_succeeded.get() && found.is_some());
            found?.ok()
        };
        let responder = Responder::new(&zone, &reads, context).with_prepared_queries(&execute);
        respond(&responder.with_token_validity(reads_succeeded))
    }

    fn answer_context() -> AnswerContext {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        AnswerContext { unix_seconds: since.as_secs(), seed: rand::random() }
    }
}

#[cfg(test)]
mod tests;
