//! Sends reads to the servers: retries, the second server that is asked when the first is silent,
//! the rate limit, and the periodic choice of another server.

use std::{
    net::SocketAddr,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicI64, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use metrics::Metrics;
use model::{Caller, Timestamp, error_phrase::UNDECODABLE_REQUEST};
use parking_lot::Mutex;
use raft::rt::{self, channel::Semaphore};
use rpc::Lane;
use throttle::TokenBucket;

use super::{
    options::{ClientOptions, RpcLimits},
    servers::{Servers, random_below},
    write_rate::WriteRate,
};
use crate::{
    ClusterLinks, Consistency, RpcError,
    forward::{Effect, Failure, Forwarder, Route},
    read::message::{Payload, READ, ReadMeta, ReadReply, ReadRequest, Subject, Target, Version},
};

/// Time without a reply after which a second server is asked.
pub(super) const SILENCE: Duration = Duration::from_secs(1);
/// Duration of a write after which its server is pinged.
const SLOW_WRITE: Duration = Duration::from_millis(250);
/// Time by which a server may exceed the wait time of a watch before it is replaced.
const WATCH_GRACE: Duration = Duration::from_secs(60);
/// Minimum time between two choices of server.
const REBALANCE_INTERVAL: Duration = Duration::from_secs(120);
/// Interval at which a lost connection to the second server is opened again.
const WARM_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct Upstream {
    pub(super) servers: Servers,
    pub(super) forwarder: Forwarder,
    pub(super) metrics: Arc<Metrics>,
    pub(super) write_rate: WriteRate,
    links: ClusterLinks,
    limiter: Mutex<Limiter>,
    /// The servers' wall clock minus this agent's, in nanoseconds.
    clock_offset: AtomicI64,
    /// One permit, so that slow writes share a ping.
    pings: Semaphore,
    replies: AtomicU64,
}

#[derive(Debug)]
struct Limiter {
    limits: RpcLimits,
    /// `None` if the rate is unlimited.
    bucket: Option<TokenBucket>,
}

impl Limiter {
    fn new(limits: RpcLimits) -> Self {
        let full = |rate| TokenBucket::full(rate, limits.max_burst.into(), rt::now());
        Self { limits, bucket: limits.rate.map(full) }
    }
}

/// A server's reply.
#[derive(Debug)]
pub(super) struct Fetched {
    pub(super) meta: ReadMeta,
    pub(super) body: Option<Payload>,
    pub(super) delta: Option<Payload>,
    /// See [`super::servers::Position::epoch`].
    pub(super) epoch: u64,
}

impl Upstream {
    pub(super) fn new(options: &ClientOptions) -> Self {
        let (links, metrics) = (options.links.clone(), Arc::clone(&options.metrics));
        Self {
            servers: Servers::new(options.datacenter.clone(), links.gossip.members()),
            forwarder: Forwarder::new(links.clone(), options.rpc_hold_timeout, metrics.clone()),
            metrics,
            write_rate: WriteRate::new(),
            links,
            limiter: Mutex::new(Limiter::new(options.limits)),
            clock_offset: AtomicI64::new(0),
            pings: Semaphore::new(1),
            replies: AtomicU64::new(0),
        }
    }

    /// Returns the number of successful replies so far.
    pub(super) fn replies(&self) -> u64 {
        self.replies.load(Relaxed)
    }

    pub(super) fn target(&self, caller: &Caller, subject: Subject) -> Target {
        Target { credentials: self.forwarder.credentials(caller), subject, accepts_delta: false }
    }

    pub(super) fn set_limits(&self, limits: RpcLimits) {
        let mut limiter = self.limiter.lock();
        if limiter.limits != limits {
            *limiter = Limiter::new(limits);
        }
    }

    /// Counts a caller's request against `limits.rpc_rate`. Requests that only keep a result or a
    /// token up to date are not counted.
    pub(super) fn admit(&self) -> Result<(), RpcError> {
        self.metrics.count("client.rpc");
        if self.limiter.lock().bucket.as_mut().is_none_or(|bucket| bucket.try_take(rt::now())) {
            return Ok(());
        }
        self.metrics.count("client.rpc.exceeded");
        Err(RpcError::RpcRateExceeded)
    }

    /// Returns the time on the servers' clock, which is that of the timestamps in their results.
    pub(super) fn now(&self) -> Timestamp {
        Timestamp(local_time().0.saturating_add(self.clock_offset.load(Relaxed)))
    }

    /// Reads without blocking, from one server after the other until `rpc_hold_timeout`.
    pub(super) async fn read(
        &self,
        target: &Target,
        consistency: Consistency,
        known: Option<Version>,
    ) -> Result<Fetched, RpcError> {
        self.servers.require()?;
        let mut attempts = 0;
        let read = self.forwarder.hold(&self.servers, Effect::None, |server, _| {
            // Without a quorum, no reachable server may ever apply the highest index seen.
            let accepts_lag = attempts >= self.servers.count();
            attempts += 1;
            self.ask_either(server, move |server| {
                self.call(server, target, consistency, known, Duration::ZERO, accepts_lag)
            })
        });
        let timeout = self.limiter.lock().limits.timeout;
        let Some(deadline) = rt::now().checked_add(timeout).filter(|_| !timeout.is_zero()) else {
            return read.await;
        };
        rt::timeout_at(deadline, read).await.unwrap_or_else(|_| {
            Err(RpcError::Unavailable(format!(
                "no server answered within {timeout:?}; check the servers' health, or raise \
                 limits.rpc_client_timeout"
            )))
        })
    }

    /// Waits at the server in use for a version other than `known`. Returns `None` if the watch
    /// must be resumed at another server; that is reported after a random part of `spread()`, so
    /// that the watches of one agent do not all arrive together.
    pub(super) async fn watch(
        &self,
        target: &Target,
        consistency: Consistency,
        known: Version,
        wait: Duration,
        spread: impl Fn() -> Duration,
    ) -> Option<Result<Fetched, RpcError>> {
        let server = self.servers.target()?;
        let wait = wait + random_part(wait / 4);
        let call = self.call(server, target, consistency, Some(known), wait, true);
        let replaced = async {
            self.servers.replaced(Some(server)).await;
            rt::sleep(random_part(spread())).await;
        };
        let result = tokio::select! {
            biased;
            result = rt::timeout_at(rt::now() + wait + WATCH_GRACE, call) => result,
            () = replaced => return None,
        };
        match result {
            Ok(Ok(fetched)) => Some(Ok(fetched)),
            Ok(Err(Failure::Failed(error))) if !error.is_retry_safe() => Some(Err(error)),
            _ => {
                self.servers.failed(&server);
                None
            }
        }
    }

    /// Runs a request that has its own retry loop, such as a write. If its server falls silent,
    /// another is chosen, which makes the loop resend the request.
    pub(super) async fn supervise<T>(
        &self,
        request: impl Future<Output = Result<T, RpcError>>,
    ) -> Result<T, RpcError> {
        self.servers.require()?;
        self.admit()?;
        let mut request = pin!(request);
        loop {
            let ping = async {
                rt::sleep(SLOW_WRITE).await;
                if let (Ok(_permit), Some(server)) =
                    (self.pings.try_acquire(), self.servers.target())
                {
                    drop(Box::pin(self.ask_either(server, |server| self.ping(server))).await);
                }
            };
            tokio::select! {
                biased;
                result = &mut request => {
                    self.replies.fetch_add(u64::from(result.is_ok()), Relaxed);
                    return result;
                }
                () = ping => {}
            }
        }
    }

    /// Keeps a connection to a second server ready, and periodically chooses the server anew, so
    /// that the load spreads to servers that have joined or returned. An agent that writes often
    /// uses the leader instead, which saves a follower from relaying each write.
    pub(super) async fn maintain(&self, leader: impl Fn() -> Option<SocketAddr>) {
        let mut busy = self.write_rate.watch_busy();
        let mut members = self.links.gossip.members();
        let next_choice = || rt::now() + REBALANCE_INTERVAL + random_part(REBALANCE_INTERVAL / 2);
        let (mut choose_at, mut warmed) = (next_choice(), Vec::new());
        loop {
            let mut preferred = self.servers.all();
            preferred.truncate(2);
            for server in preferred.iter().filter(|server| !warmed.contains(*server)) {
                self.links.rpc.warm(*server, Lane::Request);
            }
            warmed = preferred;
            let in_use = warmed.first().copied();
            tokio::select! {
                biased;
                () = rt::sleep_until(choose_at) => {
                    self.rebalance().await;
                    choose_at = next_choice();
                }
                () = self.servers.replaced(in_use) => {}
                Ok(()) = busy.changed() => {
                    if let Some(leader) = leader() {
                        self.try_server(leader).await;
                    }
                    choose_at = next_choice();
                    warmed.clear();
                }
                Ok(()) = members.changed() => {}
                () = rt::sleep(WARM_INTERVAL) => warmed.clear(),
            }
        }
    }

    /// Moves to `server` if it is a live alternative and responds.
    async fn try_server(&self, server: SocketAddr) {
        let is_alternative = self.servers.all().into_iter().skip(1).any(|other| other == server);
        if is_alternative && self.round_trip(server).await.is_some() {
            self.servers.drain_to(server);
        }
    }

    /// Moves to the faster of two random servers.
    pub(super) async fn rebalance(&self) {
        let mut others = self.servers.all();
        if others.len() < 2 {
            return;
        }
        let mut draw = || others.swap_remove(random_below(others.len()));
        let (one, other) = (draw(), draw());
        let (one_time, other_time) = tokio::join!(self.round_trip(one), self.round_trip(other));
        let timed = [one_time.zip(Some(one)), other_time.zip(Some(other))];
        if let Some((_, server)) = timed.into_iter().flatten().min_by_key(|(time, _)| *time) {
            self.servers.drain_to(server);
        }
    }

    /// Measures a ping. Returns `None` if the server is silent, lags or knows no leader.
    async fn round_trip(&self, server: SocketAddr) -> Option<Duration> {
        let measure = async {
            // The first ping may have to connect.
            self.ping(server).await.ok()?;
            let start = rt::now();
            let meta = self.ping(server).await.ok()?.meta;
            (meta.known_leader && !meta.is_lagging()).then(|| rt::now() - start)
        };
        rt::timeout_at(rt::now() + SILENCE, measure).await.ok()?
    }

    async fn ping(&self, server: SocketAddr) -> Result<Fetched, Failure> {
        let target = Target::anonymous(Subject::Ping);
        self.call(server, &target, Consistency::Stale, None, Duration::ZERO, true).await
    }

    /// Asks `server`, and after [`SILENCE`] another as well. The other replaces it by answering
    /// first.
    async fn ask_either<F: Future<Output = Result<Fetched, Failure>>>(
        &self,
        server: SocketAddr,
        ask: impl Fn(SocketAddr) -> F,
    ) -> Result<Fetched, Failure> {
        let second = async {
            rt::sleep(SILENCE).await;
            match Box::pin(ask(self.servers.alternative(server)?)).await {
                Err(Failure::Failed(error)) if !error.is_retry_safe() => Some(Err(error.into())),
                result => result.ok().map(Ok),
            }
        };
        tokio::select! {
            biased;
            result = ask(server) => result,
            Some(result) = second => {
                self.servers.failed(&server);
                result
            }
        }
    }

    async fn call(
        &self,
        server: SocketAddr,
        target: &Target,
        consistency: Consistency,
        known: Option<Version>,
        wait: Duration,
        accepts_lag: bool,
    ) -> Result<Fetched, Failure> {
        let sent = self.servers.position();
        let floor = if accepts_lag { 0 } else { sent.seen };
        let request = ReadRequest { target, consistency, floor, known, wait };
        let reply = self.forwarder.call(server, READ, &request).await;
        let ReadReply { mut meta, body, delta } =
            reply.map_err(|failure| explain_unsupported(failure, &target.subject))?;
        let is_current = consistency != Consistency::Stale || !accepts_lag;
        let epoch = self.servers.observe_read(sent, meta.applied, is_current);
        if is_current {
            meta.covers = meta.covers.max(sent.seen.min(meta.applied));
        }
        self.clock_offset.store(meta.now.0.saturating_sub(local_time().0), Relaxed);
        self.replies.fetch_add(1, Relaxed);
        Ok(Fetched { meta, body, delta, epoch })
    }
}

/// Replaces the decoding error with which an older server rejects a newer query. Released servers
/// identify that error only by its text.
fn explain_unsupported(failure: Failure, subject: &Subject) -> Failure {
    match (&failure, subject) {
        (Failure::Failed(RpcError::InvalidRequest(text)), Subject::Query(query))
            if text.contains(UNDECODABLE_REQUEST) =>
        {
            query.unsupported_error().map_or(failure, Failure::Failed)
        }
        _ => failure,
    }
}

fn local_time() -> Timestamp {
    Timestamp::from_millis(rt::unix_millis())
}

/// Returns a random duration of at most `whole`.
pub(super) fn random_part(whole: Duration) -> Duration {
    whole * u32::try_from(random_below(1_000)).unwrap_or(0) / 1_000
}

#[test]
fn names_the_feature_that_an_older_server_lacks() {
    use crate::{forward::decode, read::rpc_query::QueryRequest};

    let watch = serde_json::json!({"partition": "default", "query": "db", "connect": false});
    let query = QueryRequest::PreparedQueryWatch(serde_json::from_value(watch).unwrap());
    let subject = Subject::Query(query);
    let explain = |error: RpcError| match explain_unsupported(error.into(), &subject) {
        Failure::Failed(error) => error.to_string(),
        _ => panic!("the failure has become transient"),
    };
    let text = explain(decode::<QueryRequest>(b"\x81\xa7Unknown\xc0").unwrap_err());
    assert!(text.starts_with("a server does not support blocking on the execution"), "{text}");
    assert_eq!(explain(RpcError::InvalidRequest("other".into())), "other");
}
