//! The DNS server, which adds sockets, threads and recursion to the sans-I/O `dns` crate. Answers
//! come from the local store on a server, and from held subscriptions on a client agent, because
//! DNS allows stale reads by default. A request that needs the network is completed by a task.

mod datagrams;
pub(crate) mod empty_answers;
mod framing;
pub(crate) mod metric;
mod reads;
mod recursors;
mod sockets;
mod tcp;
mod udp;

use std::{
    fmt, io,
    net::IpAddr,
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use config::DnsConfig;
use dns::{AnswerContext, InvalidDomain, PreparedQueryCall, Responder, Step, Transport, Zone};
use model::{Str, Tenancy};
use parking_lot::RwLock;
use state::ExecuteRequest;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::{Instant, timeout_at},
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use self::{
    empty_answers::{EmptyAnswers, FailingName},
    reads::{DnsSource, Fetched, Misses, RequestReads},
};

pub(crate) use reads::DnsContext;
pub(crate) use sockets::DnsSockets;

/// Maximum number of concurrent requests that wait for a recursor, and likewise for a server.
/// Requests beyond the limit fail immediately with SERVFAIL.
const MAX_WAITING_REQUESTS: usize = 1_024;
/// Maximum time that a request waits for a server. Stub resolvers give up after five seconds.
const FETCH_TIMEOUT: Duration = Duration::from_secs(4);
/// Maximum number of times that a response is rebuilt. Each result can lead to further lookups,
/// such as those of CNAME targets.
const MAX_FETCH_ROUNDS: usize = 8;

/// DNS server settings, excluding the listen addresses.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    /// Values of the `dns_config`, `domain`, `alt_domain` and `recursors` settings.
    pub(crate) config: Arc<DnsConfig>,
    /// Name of the local datacenter, in lower case.
    pub(crate) datacenter: String,
    pub(crate) aliases: model::peering::DatacenterAliases,
    /// This node's name.
    pub(crate) node: Str,
    /// The agent's partition, in lower case. It applies to DNS names that do not specify a
    /// partition.
    pub(crate) partition: String,
    /// Value of the `translate_wan_addrs` setting.
    pub(crate) translate_wan: bool,
    /// Maximum age of the data in an answer; `None` is unlimited.
    pub(crate) max_stale: Option<Duration>,
}

/// Handle to the running DNS server.
#[derive(Clone, Debug)]
pub(crate) struct DnsServer {
    shared: Arc<Shared>,
}

/// Transport and source address of a query.
#[derive(Clone, Copy, Debug)]
pub(crate) struct QueryOrigin {
    pub(crate) transport: Transport,
    pub(crate) address: IpAddr,
}

struct Shared {
    source: Box<dyn DnsSource>,
    /// This node's name.
    node: Str,
    /// DNS zone and [`Settings::max_stale`], replaced on reload.
    zone: RwLock<(Arc<Zone>, Option<Duration>)>,
    recursions: Arc<Semaphore>,
    fetches: Arc<Semaphore>,
    /// `None` for a workload, which looks up names with its own token.
    empty_answers: Option<EmptyAnswers>,
}

/// The first attempt to answer a request.
struct Attempt {
    /// The next action. If there are misses, it is the failure to send if they cannot be fetched.
    step: Step,
    misses: Misses,
    context: AnswerContext,
    started: Instant,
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

fn serve_from_source(
    sockets: DnsSockets,
    source: Box<dyn DnsSource>,
    settings: Settings,
    tasks: &TaskTracker,
    stopping: &CancellationToken,
) -> io::Result<DnsServer> {
    let node = settings.node.clone();
    let max_stale = settings.max_stale;
    let zone =
        zone(settings).map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))?;
    let shared = Arc::new(Shared {
        source,
        node,
        zone: RwLock::new((Arc::new(zone), max_stale)),
        recursions: Arc::new(Semaphore::new(MAX_WAITING_REQUESTS)),
        fetches: Arc::new(Semaphore::new(MAX_WAITING_REQUESTS)),
        empty_answers: Some(EmptyAnswers::new()),
    });
    let DnsSockets { udp, tcp } = sockets;
    for listener in tcp {
        tcp::serve(&shared, listener, tasks, stopping)?;
    }
    udp::serve(&shared, udp, tasks, stopping)?;
    Ok(DnsServer { shared })
}

fn zone(settings: Settings) -> Result<Zone, InvalidDomain> {
    let Settings { config, datacenter, aliases, partition, translate_wan, .. } = settings;
    Ok(Zone::new(config, &datacenter, &partition, translate_wan)?.with_aliases(aliases))
}

impl DnsServer {
    /// Applies new settings.
    ///
    /// # Errors
    /// Fails on an invalid domain, leaving the old settings in effect.
    pub(crate) fn reload(&self, settings: Settings) -> Result<(), InvalidDomain> {
        let max_stale = settings.max_stale;
        *self.shared.zone.write() = (Arc::new(zone(settings)?), max_stale);
        Ok(())
    }

    pub(crate) fn failing_names(&self, now: Instant) -> Vec<FailingName> {
        self.shared.empty_answers.iter().flat_map(|it| it.failing(now)).collect()
    }

    /// Answers a workload in `tenancy` from `context`. Returns `None` if the packet is not a query.
    pub(crate) async fn answer_workload(
        &self,
        context: DnsContext,
        tenancy: &Tenancy,
        packet: &[u8],
        origin: QueryOrigin,
    ) -> Option<Vec<u8>> {
        let (zone, max_stale) = self.shared.zone.read().clone();
        let server = Shared {
            source: Box::new(context),
            node: self.shared.node.clone(),
            zone: RwLock::new((Arc::new(zone.for_workload(tenancy)), max_stale)),
            recursions: Arc::clone(&self.shared.recursions),
            fetches: Arc::clone(&self.shared.fetches),
            empty_answers: None,
        };
        server.answer(packet, origin).await
    }
}

impl Shared {
    fn zone(&self) -> Arc<Zone> {
        Arc::clone(&self.zone.read().0)
    }

    /// Returns the reply to a packet, or `None` if it is not a query.
    async fn answer(&self, packet: &[u8], origin: QueryOrigin) -> Option<Vec<u8>> {
        match self.handle_packet(packet, origin) {
            Attempt { step: Step::Reply(reply), misses, .. } if misses.is_empty() => Some(reply),
            Attempt { step: Step::Ignore, .. } => None,
            attempt => match self.admit(&attempt) {
                Ok(_permit) => self.complete(attempt, packet, origin).await,
                Err(reply) => reply,
            },
        }
    }

    /// Processes a packet without waiting.
    fn handle_packet(&self, packet: &[u8], origin: QueryOrigin) -> Attempt {
        let context = Self::answer_context();
        let started = raft::rt::now();
        let (step, misses) =
            self.with_responder(context, origin, &Fetched::default(), |responder| {
                responder.respond(packet, origin.transport)
            });
        if misses.is_empty() {
            self.measure(packet, &step, started);
            if let (Some(answers), Step::Reply(reply)) = (&self.empty_answers, &step) {
                answers.record(packet, reply, started);
            }
        }
        Attempt { step, misses, context, started }
    }

    fn measure(&self, packet: &[u8], step: &Step, started: Instant) {
        let Some(name) = metric::query_metric(packet, step) else { return };
        if let Some(metrics) = self.source.metrics() {
            metrics.measure_since(name, started);
        }
    }

    /// Reserves capacity to wait for what `attempt` needs. At the limit, returns the reply to send
    /// instead, if any.
    fn admit(&self, attempt: &Attempt) -> Result<OwnedSemaphorePermit, Option<Vec<u8>>> {
        let limit = if attempt.misses.is_empty() { &self.recursions } else { &self.fetches };
        Arc::clone(limit).try_acquire_owned().map_err(|_| recursors::failure_reply(&attempt.step))
    }

    /// Fetches the missing results, queries the recursors, and returns the reply for the client.
    /// The caller must hold a permit from [`Self::admit`].
    async fn complete(
        &self,
        attempt: Attempt,
        packet: &[u8],
        origin: QueryOrigin,
    ) -> Option<Vec<u8>> {
        let is_forwarded = matches!(attempt.step, Step::Forward(_));
        let reply = self.wait_for_reply(attempt, packet, origin).await?;
        match &self.empty_answers {
            Some(answers) if is_forwarded => {
                answers.record_external(packet, &reply, Instant::now())
            }
            Some(answers) => answers.record(packet, &reply, Instant::now()),
            None => {}
        }
        Some(reply)
    }

    async fn wait_for_reply(
        &self,
        attempt: Attempt,
        packet: &[u8],
        origin: QueryOrigin,
    ) -> Option<Vec<u8>> {
        let Attempt { step, misses, context, started } = attempt;
        let mut fetched = Fetched::default();
        let step = if misses.is_empty() {
            step
        } else {
            let respond = |responder: &Responder<'_>| responder.respond(packet, origin.transport);
            let Some(step) = self.refetch(misses, context, origin, &mut fetched, respond).await
            else {
                return recursors::failure_reply(&step);
            };
            self.measure(packet, &step, started);
            step
        };
        let zone = self.zone();
        match step {
            Step::Reply(reply) => Some(reply),
            Step::Ignore => None,
            Step::Forward(request) => {
                recursors::forward(&zone, &request, packet, origin.transport).await
            }
            Step::Resolve(pending) => {
                let resolved = recursors::resolve(&zone, &pending).await;
                let finish = |responder: &Responder<'_>| {
                    responder.finish(&pending.request, &resolved, origin.transport)
                };
                let reply = self.refetch(Vec::new(), pending.context, origin, &mut fetched, finish);
                reply.await.unwrap_or_else(|| dns::recurse::servfail(&pending.request))
            }
        }
    }

    /// Fetches `misses` and runs `respond`, until it lacks no result. Returns `None` on timeout.
    async fn refetch<T>(
        &self,
        mut misses: Misses,
        context: AnswerContext,
        origin: QueryOrigin,
        fetched: &mut Fetched,
        respond: impl Fn(&Responder<'_>) -> T,
    ) -> Option<T> {
        let deadline = Instant::now() + FETCH_TIMEOUT;
        for _ in 0..MAX_FETCH_ROUNDS {
            timeout_at(deadline, fetched.fetch(misses)).await.ok()?;
            let (response, lacking) = self.with_responder(context, origin, fetched, &respond);
            if lacking.is_empty() {
                return Some(response);
            }
            misses = lacking;
        }
        None
    }

    /// Runs `respond` with one snapshot of the configuration, so that a concurrent reload cannot
    /// affect the response. Also returns the reads that could not be completed without waiting.
    fn with_responder<T>(
        &self,
        context: AnswerContext,
        origin: QueryOrigin,
        fetched: &Fetched,
        respond: impl FnOnce(&Responder<'_>) -> T,
    ) -> (T, Misses) {
        let (zone, max_stale) = self.zone.read().clone();
        let reads = RequestReads::new(&*self.source, max_stale, fetched);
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
                tracks_all_targets: false,
                aliases: zone.aliases().clone(),
            };
            reads.execute(&execution)?.ok()
        };
        let responder = Responder::new(&zone, &reads, context).with_prepared_queries(&execute);
        (respond(&responder.with_read_failure(&reads.failure)), reads.take_misses())
    }

    fn answer_context() -> AnswerContext {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        AnswerContext { unix_seconds: since.as_secs(), seed: rand::random() }
    }
}

#[cfg(test)]
mod tests;
