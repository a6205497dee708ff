//! Cluster reads for DNS answers.
//!
//! A response is built synchronously, on a thread that must not wait. If a read needs the network,
//! the response is discarded, a task fetches the result into the request's [`Fetched`], and the
//! response is built again.

use std::{
    any::Any,
    cell::{OnceCell, RefCell},
    sync::{Arc, LazyLock},
    time::{Duration, Instant},
};

use dns::{CandidateCache, Lookup, ReadFailure, SharedRows, unshared};
use futures_util::future::{BoxFuture, join_all};
use metrics::Metrics;
use model::{
    Caller, Tenancy,
    acl::{Access, Names, Permission, Resource},
    tenancy::DEFAULT,
};
use server::{AnyQuery, AnyResult, CachedResult, ClusterClient, ReadOptions, RpcError, RpcQuery};
use state::{
    ExecuteRequest, Executed,
    query::{self, QueryLookupError, Rows, StoreQuery},
};
use throttle::LogThrottle;

use crate::{AgentTokens, RateLimiter, Rpc};

pub(super) type Execution = Result<Executed, QueryLookupError>;

/// The outcome of a synchronous read.
pub(super) enum Read<T> {
    Done(Result<T, ReadFailure>),
    Pending(BoxFuture<'static, Result<T, ReadFailure>>),
}

/// A result from the cache of a server or a client agent.
struct CachedRows<R>(Arc<CachedResult<R>>);

impl<R: Rows> SharedRows<R> for CachedRows<R> {
    fn rows(&self) -> &R {
        self.0.value()
    }

    fn candidates(&self) -> Option<&CandidateCache> {
        self.0.derived()
    }
}

/// Dependencies of the DNS server.
#[derive(Clone, Debug)]
pub(crate) struct DnsContext {
    pub(crate) cluster: ClusterClient,
    pub(crate) is_server: bool,
    pub(crate) tokens: AgentTokens,
    /// The caller of a DNS query that arrived over gRPC. `None` for a query over UDP or TCP, which
    /// carries no token and uses the agent's DNS token.
    pub(crate) caller: Option<Caller>,
    /// Rate limiter. A DNS request that reads the store counts as one read.
    pub(crate) limiter: RateLimiter,
    pub(crate) metrics: Arc<Metrics>,
}

/// Data source for DNS answers. `max_stale` limits the age of the data; `None` is unlimited.
pub(super) trait DnsSource:
    TryLookup<query::ServiceInstances>
    + TryLookup<query::GroupInstances>
    + TryLookup<query::IngressInstances>
    + TryLookup<query::NodeList>
    + TryLookup<query::NodeServices>
    + TryLookup<query::NodeServicesByNameOrId>
    + TryLookup<query::VirtualAddressGet>
    + TryLookup<query::NamespaceGet>
    + Send
    + Sync
{
    fn execute(&self, request: &ExecuteRequest, max_stale: Option<Duration>) -> Read<Execution>;

    /// Returns `true` if the rate limiter admits this read.
    fn admit_read(&self, _read: &'static str) -> bool {
        true
    }

    /// Returns the metrics registry in which query timings are recorded, if any.
    fn metrics(&self) -> Option<&Metrics> {
        None
    }
}

/// Runs store queries of one type for a [`DnsSource`].
pub(super) trait TryLookup<Q: StoreQuery> {
    fn try_lookup(
        &self,
        query: &Q,
        max_stale: Option<Duration>,
    ) -> Read<Arc<dyn SharedRows<Q::Rows>>>;
}

impl DnsContext {
    fn caller(&self) -> Caller {
        if self.cluster.acls_enabled() {
            self.caller.clone().unwrap_or_else(|| self.tokens.dns_caller())
        } else {
            Caller::ANONYMOUS
        }
    }

    /// Logs a lookup in a namespace that the DNS token does not cover. Its response cannot say so,
    /// and equals that for a missing service.
    fn warn_of_hidden_namespace(&self, caller: &Caller, query: &dyn Any) {
        static LOG: LazyLock<LogThrottle<60>> = LazyLock::new(LogThrottle::default);
        let (partition, namespace) = if let Some(query::ServiceInstances(it)) = query.downcast_ref()
        {
            (&it.scope.partition, &it.namespace)
        } else if let Some(query::NamespaceGet { tenancy }) = query.downcast_ref() {
            (&tenancy.partition, &tenancy.namespace)
        } else {
            return;
        };
        if &**namespace == DEFAULT || self.caller.is_some() || !self.cluster.acls_enabled() {
            return;
        }
        let tenancy = Tenancy { partition: partition.clone(), namespace: namespace.clone() };
        let read = Permission {
            resource: Resource::Service,
            access: Access::Read,
            names: Names::Any,
            tenancy,
        };
        let is_hidden = self.cluster.identify(caller).is_ok_and(|identity| {
            let implied = identity.authorizer().map(|it| it.implied());
            !identity.is_unresolved()
                && !identity.allows(&read)
                && !implied.is_some_and(|it| it.covers_namespace(partition, namespace))
        });
        if is_hidden
            && self.cluster.has_namespace(&read.tenancy)
            && LOG.admit(Instant::now()).is_some()
        {
            // This is no failure, because it may be intended.
            failures::notice!(
                warn,
                %partition,
                %namespace,
                "dns: a lookup found nothing, because the DNS token lacks service:read in its \
                 namespace; add service:read and node:read there to acl.tokens.dns"
            );
        }
    }
}

impl<Q: StoreQuery + RpcQuery<Output = <Q as StoreQuery>::Rows>> TryLookup<Q> for DnsContext {
    fn try_lookup(
        &self,
        query: &Q,
        max_stale: Option<Duration>,
    ) -> Read<Arc<dyn SharedRows<Q::Rows>>> {
        let caller = self.caller();
        self.warn_of_hidden_namespace(&caller, query);
        if max_stale.is_none() {
            match self.cluster.query_stale_any(&caller, query.erased()) {
                Err(error) if error.is_retry_safe() => {}
                read => return Read::Done(rows_or_denied(read)),
            }
        }
        let cluster = self.cluster.clone();
        let query = query.clone();
        Read::Pending(Box::pin(async move {
            cluster.prepare(&caller).await;
            rows_or_denied(match max_stale {
                None => cluster.fetch_stale_any(&caller, query.erased()).await,
                Some(limit) => read_within(&cluster, &caller, query.erased(), limit).await,
            })
        }))
    }
}

impl DnsSource for DnsContext {
    fn metrics(&self) -> Option<&Metrics> {
        Some(&self.metrics)
    }

    fn execute(&self, request: &ExecuteRequest, max_stale: Option<Duration>) -> Read<Execution> {
        let caller = self.caller();
        if max_stale.is_none() {
            match self.cluster.execute_stale(&caller, request) {
                Err(error) if error.is_retry_safe() && !self.is_server => {}
                read => return Read::Done(read.map_err(read_failure)),
            }
        }
        let cluster = self.cluster.clone();
        let request = request.clone();
        Read::Pending(Box::pin(async move {
            let execution = match max_stale {
                None => cluster.fetch_execution(&caller, &request).await,
                Some(limit) => {
                    into_value(read_within(&cluster, &caller, request.erased(), limit).await)
                }
            };
            execution.map_err(read_failure)
        }))
    }

    fn admit_read(&self, read: &'static str) -> bool {
        self.limiter.admit(Rpc::Read(read)).is_ok()
    }
}

/// Treats data that the token may not read as nonexistent.
fn rows_or_denied<R: Rows>(
    read: Result<AnyResult, RpcError>,
) -> Result<Arc<dyn SharedRows<R>>, ReadFailure> {
    match read.and_then(AnyResult::downcast::<R>) {
        Ok(result) => Ok(Arc::new(CachedRows(result))),
        Err(RpcError::PermissionDenied(_)) => Ok(unshared(R::denied())),
        Err(error) => Err(read_failure(error)),
    }
}

fn read_failure(error: RpcError) -> ReadFailure {
    tracing::debug!(%error, "failed to read the data for a DNS answer");
    match error {
        RpcError::InvalidRequest(message) => ReadFailure::Rejected(message),
        _ => ReadFailure::Unavailable,
    }
}

/// Reads from any server, and through the leader if that result is older than `max_stale`.
async fn read_within(
    cluster: &ClusterClient,
    caller: &Caller,
    query: AnyQuery<'_>,
    max_stale: Duration,
) -> Result<AnyResult, RpcError> {
    if !max_stale.is_zero() {
        let read = cluster.query_any(caller, query, ReadOptions::STALE).await?;
        if read.last_contact <= max_stale {
            return Ok(read.result);
        }
    }
    Ok(cluster.query_any(caller, query, ReadOptions::default()).await?.result)
}

fn into_value<T: Clone + Send + Sync + 'static>(
    read: Result<AnyResult, RpcError>,
) -> Result<T, RpcError> {
    Ok(read?.downcast::<T>()?.into_value())
}

/// A query that DNS resolution runs.
pub(super) trait DnsQuery: StoreQuery {
    /// Name of the RPC that Consul makes for this lookup, used to label rate limit metrics.
    const RPC: &'static str = "Health.ServiceNodes";
}

impl DnsQuery for query::NodeServices {
    const RPC: &'static str = "Catalog.NodeServices";
}

impl DnsQuery for query::NodeList {
    const RPC: &'static str = "Catalog.ListNodes";
}

impl DnsQuery for query::ServiceInstances {}
impl DnsQuery for query::GroupInstances {}
impl DnsQuery for query::IngressInstances {}
impl DnsQuery for query::NodeServicesByNameOrId {}
impl DnsQuery for query::VirtualAddressGet {}
impl DnsQuery for query::NamespaceGet {}

/// A query with its result, as `(Q, Result<T, ReadFailure>)`.
type FetchedResult = Box<dyn Any + Send + Sync>;

/// The reads that a response lacks.
pub(super) type Misses = Vec<BoxFuture<'static, FetchedResult>>;

/// The results that were fetched for one request.
#[derive(Default)]
pub(super) struct Fetched(Vec<FetchedResult>);

impl Fetched {
    pub(super) async fn fetch(&mut self, misses: Misses) {
        self.0.extend(join_all(misses).await);
    }
}

/// Store access for one attempt to build a response. All reads of a request together count as a
/// single read against the rate limit.
pub(super) struct RequestReads<'s> {
    source: &'s (dyn DnsSource + 'static),
    max_stale: Option<Duration>,
    fetched: &'s Fetched,
    admitted: OnceCell<bool>,
    misses: RefCell<Misses>,
    /// Set once a read has failed or is pending, so that the response is an error rather than
    /// NXDOMAIN.
    pub(super) failure: OnceCell<ReadFailure>,
}

impl<'s> RequestReads<'s> {
    pub(super) fn new(
        source: &'s (dyn DnsSource + 'static),
        max_stale: Option<Duration>,
        fetched: &'s Fetched,
    ) -> Self {
        let admitted = if fetched.0.is_empty() { OnceCell::new() } else { OnceCell::from(true) };
        let misses = RefCell::default();
        Self { source, max_stale, fetched, admitted, misses, failure: OnceCell::new() }
    }

    pub(super) fn execute(&self, request: &ExecuteRequest) -> Option<Execution> {
        self.read("PreparedQuery.Execute", request, || self.source.execute(request, self.max_stale))
    }

    pub(super) fn take_misses(&self) -> Misses {
        self.misses.take()
    }

    fn read<Q, T>(&self, rpc: &'static str, query: &Q, read: impl FnOnce() -> Read<T>) -> Option<T>
    where
        Q: Clone + PartialEq + Send + Sync + 'static,
        T: Clone + Send + Sync + 'static,
    {
        let mut fetched =
            self.fetched.0.iter().filter_map(|it| it.downcast_ref::<(Q, Result<T, ReadFailure>)>());
        let result = match fetched.find(|(other, _)| other == query) {
            Some((_, result)) => result.clone(),
            None if !self.admitted.get_or_init(|| self.source.admit_read(rpc)) => {
                Err(ReadFailure::Unavailable)
            }
            None => match read() {
                Read::Done(result) => result,
                Read::Pending(result) => {
                    let query = query.clone();
                    let miss = async move { Box::new((query, result.await)) as FetchedResult };
                    self.misses.borrow_mut().push(Box::pin(miss));
                    Err(ReadFailure::Unavailable)
                }
            },
        };
        result.map_err(|failure| self.failure.set(failure)).ok()
    }
}

impl<Q: DnsQuery> Lookup<Q> for RequestReads<'_>
where
    dyn DnsSource: TryLookup<Q>,
{
    fn lookup(&self, query: &Q) -> Arc<dyn SharedRows<Q::Rows>> {
        let read = || self.source.try_lookup(query, self.max_stale);
        self.read(Q::RPC, query, read).unwrap_or_else(|| unshared(Q::Rows::denied()))
    }
}
