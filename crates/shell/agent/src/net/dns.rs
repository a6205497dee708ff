//! The DNS listener: sockets, threads and recursors around the pure answers of the `dns` crate.
//! Answers come from the store of the server inside this agent as it stands: by default, DNS
//! answers may be stale.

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
use dns::{InvalidDomain, Moment, Resolved, Responder, Step, Transport, Unfinished, Wanted, Zone};
use metrics::Metrics;
use model::{Caller, Str};
use parking_lot::RwLock;
use server::Door;
use state::{Answer, Executed, Execution, NoQuery, Query};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use crate::{OwnTokens, RateLimiter, Rpc};

pub(crate) use sockets::DnsSockets;

/// Number of questions that recursors work on at a time. Further ones are answered with a failure
/// at once.
const MAX_RECURSIONS: usize = 1_024;

/// The settings of the listener, apart from its sockets.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    /// `dns_config`, `domain`, `alt_domain`, `recursors`.
    pub(crate) config: Arc<DnsConfig>,
    /// This datacenter, in lower case.
    pub(crate) datacenter: String,
    /// This node's name.
    pub(crate) node: Str,
    /// The agent's partition in lower case, which is meant by names without one.
    pub(crate) partition: String,
    /// `translate_wan_addrs`.
    pub(crate) translate_wan: bool,
}

/// A running listener.
#[derive(Clone, Debug)]
pub(crate) struct Dns {
    shared: Arc<Shared>,
}

/// The way to answers, and whose rights count: DNS has no tokens, so the agent's own do.
#[derive(Clone, Debug)]
pub(crate) struct Asking {
    /// The way into the cluster.
    pub(crate) door: Door,
    /// The agent's tokens.
    pub(crate) tokens: OwnTokens,
    /// A DNS request that reads the store counts as one read.
    pub(crate) limiter: RateLimiter,
    pub(crate) metrics: Arc<Metrics>,
}

/// Answers from what this agent's store holds now. `None` if nobody is known by the agent's token.
trait Source: Send + Sync {
    fn ask(&self, query: &Query) -> Option<Answer>;
    fn execute(&self, wanted: Execution) -> Option<Result<Executed, NoQuery>>;

    /// Whether the rate limit lets a request make this read.
    fn admits(&self, _read: &'static str) -> bool {
        true
    }

    /// Where the times of queries are recorded.
    fn metrics(&self) -> Option<&Metrics> {
        None
    }
}

/// How a question came.
#[derive(Clone, Copy, Debug)]
struct Sender {
    transport: Transport,
    address: IpAddr,
}

struct Shared {
    source: Box<dyn Source>,
    /// This node's name.
    node: Str,
    /// The configured names and settings; a reload replaces them.
    zone: RwLock<Arc<Zone>>,
    recursions: Arc<Semaphore>,
}

impl fmt::Debug for Shared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shared").field("zone", &self.zone()).finish_non_exhaustive()
    }
}

/// Answers questions on `sockets` until `stopping` is cancelled; `tasks` counts the threads and
/// tasks. Must be called within a tokio runtime.
///
/// # Errors
/// A configured domain that is no domain name, or a system that refuses another thread.
pub(crate) fn serve(
    sockets: DnsSockets,
    asking: Asking,
    settings: Settings,
    tasks: &TaskTracker,
    stopping: &CancellationToken,
) -> io::Result<Dns> {
    serve_answers(sockets, Box::new(asking), settings, tasks, stopping)
}

impl Source for Asking {
    fn metrics(&self) -> Option<&Metrics> {
        Some(&self.metrics)
    }

    fn ask(&self, query: &Query) -> Option<Answer> {
        let Self { door, tokens, .. } = self;
        if !door.has_access_control() {
            return door.ask_at_hand(&Caller::ANONYMOUS, query).ok();
        }
        let caller = tokens.dns_caller();
        door.identify(&caller).ok()?;
        // A client without the right to see something is answered as if it did not exist.
        Some(door.ask_at_hand(&caller, query).unwrap_or_else(|_| Answer::Nodes(Vec::new())))
    }

    fn execute(&self, wanted: Execution) -> Option<Result<Executed, NoQuery>> {
        self.door.execute_at_hand(&self.tokens.dns_caller(), wanted).ok()
    }

    fn admits(&self, read: &'static str) -> bool {
        self.limiter.admit(Rpc::Read(read)).is_ok()
    }
}

fn serve_answers(
    sockets: DnsSockets,
    source: Box<dyn Source>,
    settings: Settings,
    tasks: &TaskTracker,
    stopping: &CancellationToken,
) -> io::Result<Dns> {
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
    Ok(Dns { shared })
}

/// The RPC that Consul makes for this lookup.
const fn rpc_name(query: &Query) -> &'static str {
    match query {
        Query::Node { .. } => "Catalog.NodeServices",
        Query::Nodes(_) => "Catalog.ListNodes",
        _ => "Health.ServiceNodes",
    }
}

fn zone(settings: Settings) -> Result<Zone, InvalidDomain> {
    let Settings { config, datacenter, partition, translate_wan, .. } = settings;
    Zone::new(config, &datacenter, &partition, translate_wan)
}

impl Dns {
    /// Answers by another configuration from now on.
    ///
    /// # Errors
    /// [`InvalidDomain`]; the old configuration stays.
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

    /// Permission to ask recursors, unless too many questions wait for them.
    fn recursion(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.recursions).try_acquire_owned().ok()
    }

    /// What to do about a packet.
    fn step(&self, packet: &[u8], sender: Sender) -> Step {
        let (transport, began) = (sender.transport, raft::rt::now());
        let step =
            self.respond(Self::moment(), sender, |responder| responder.respond(packet, transport));
        if let Some((metrics, name)) = self.source.metrics().zip(metric::name_of(packet, &step)) {
            metrics.measure_since(name, began);
        }
        step
    }

    fn finish(
        &self,
        unfinished: &Unfinished,
        resolved: &Resolved,
        sender: Sender,
    ) -> Option<Vec<u8>> {
        self.respond(unfinished.moment, sender, |responder| {
            responder.finish(&unfinished.request, resolved, sender.transport)
        })
    }

    /// Runs `act` with one version of the configuration, so that an answer does not mix two.
    fn respond<T>(
        &self,
        moment: Moment,
        sender: Sender,
        act: impl FnOnce(&Responder<'_>) -> T,
    ) -> T {
        let (zone, is_known) = (self.zone(), Cell::new(true));
        let admitted = OnceCell::new();
        let source =
            |read| admitted.get_or_init(|| self.source.admits(read)).then_some(&self.source);
        let ask = |query: &Query| {
            source(rpc_name(query)).and_then(|source| source.ask(query)).unwrap_or_else(|| {
                is_known.set(false);
                Answer::Nodes(Vec::new())
            })
        };
        let execute = |wanted: &Wanted<'_>| {
            let execution = Execution {
                partition: wanted.partition.into(),
                query: wanted.name.into(),
                limit: 0,
                connect: false,
                near: "".into(),
                agent: self.node.clone(),
                address: Some(wanted.subnet.unwrap_or(sender.address)),
                seed: moment.seed,
            };
            let found = source("PreparedQuery.Execute").and_then(|it| it.execute(execution));
            is_known.set(is_known.get() && found.is_some());
            found?.ok()
        };
        let responder = Responder::new(&zone, &ask, moment).executing(&execute);
        act(&responder.failing_unless(&is_known))
    }

    fn moment() -> Moment {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Moment { unix_seconds: since.as_secs(), seed: rand::random() }
    }
}

#[cfg(test)]
mod tests;
