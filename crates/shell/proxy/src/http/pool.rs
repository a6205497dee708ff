//! Reusable connections to the endpoints of all clusters.
//!
//! The endpoint is selected for each request, and only then is a connection looked up. A connection
//! is therefore never used after its endpoint, certificate or roots have left the configuration.
//!
//! A request keeps its client's HTTP version, because an application may speak only that one,
//! whatever its service declares. An endpoint that rejects it gets the declared version.

use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use futures_util::future::Either;
use http::{Request, Response};
use hyper::{
    body::Incoming,
    client::conn::{TrySendError, http1, http2},
};
use hyper_util::rt::TokioIo;
use mesh::{plan::Protocol, request::MAX_HEAD_BYTES};
use model::mesh::traffic::Reason;
use parking_lot::Mutex;
use tokio::{
    sync::{Notify, OnceCell, watch},
    time::{Instant, sleep, timeout},
};

use super::{
    backlog::Backlogs,
    executor::Executor,
    multiplexed::{MAX_STREAMS, Multiplexed},
    request_body::RequestBody,
    server_io::ServerIo,
    settings::ServerProtocol,
};
use crate::{
    cluster,
    connection::ConnectionContext,
    dialer::{ClusterPermit, DialError, Dialer, Permits, Selection, Target, Upstream},
    shared_link::SharedLink,
    stats::GaugeGuard,
};

/// Maximum number of idle HTTP/1 connections per endpoint.
const MAX_IDLE: usize = 256;
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum idle time after which a connection to an application is still used for a request that
/// cannot be repeated. It is below common keep-alive timeouts, so that the server does not close
/// the connection while the request is in flight.
const MAX_IDLE_FOR_UNSAFE: Duration = Duration::from_secs(1);
/// Time for which an endpoint gets only its declared HTTP version after it rejected the other.
const VERSION_FALLBACK_TIME: Duration = Duration::from_secs(60);
/// Minimum interval at which late responses close idle connections, since long polls are late too.
const PURGE_INTERVAL: Duration = Duration::from_secs(3);
/// Minimum wait after which a cancelled request counts as such a response.
const MIN_PURGE_WAIT: Duration = Duration::from_millis(200);
/// Number of the newest idle connections to a gateway that are used in turn. They can take
/// different paths, and an unused one would hide its fault until the next burst of requests.
const ROTATED_CONNECTIONS: usize = 8;
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);
/// Default for the requests that wait for a connection under `MaxConnections`, as in Envoy.
const MAX_PENDING: u64 = 1_024;
/// Interval at which a waiting request checks for closed connections.
const PENDING_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Debug)]
pub(crate) struct Pool {
    /// `None` once the proxy drains.
    endpoints: Mutex<Option<HashMap<Target, Connections>>>,
    released: Notify,
    connections: ConnectionContext,
}

/// The connections to one endpoint, each with the time of its last use.
#[derive(Debug, Default)]
struct Connections {
    /// Idle connections, oldest first.
    http1: VecDeque<(http1::SendRequest<RequestBody>, Instant)>,
    http2: Vec<(Arc<SharedHttp2>, Instant)>,
    /// Deadline until which only the declared HTTP version is used.
    declared_until: Option<Instant>,
    purged_at: Option<Instant>,
}

impl Connections {
    /// Returns `true` while only the declared HTTP version may be used. An open HTTP/2 connection
    /// extends the deadline: it shows that the server has not restarted, so HTTP/1 would fail
    /// again.
    fn needs_declared_version(&mut self) -> bool {
        let is_open = |(shared, _): &(Arc<SharedHttp2>, _)| matches!(shared.get(), Some(Ok(Some(it))) if !it.sender.is_closed());
        self.declared_until
            .take_if(|end| *end <= Instant::now() && !self.http2.iter().any(is_open));
        self.declared_until.is_some()
    }
}

/// An HTTP/2 connection, or the attempt to open it that its first requests share. Every request
/// holds one reference. `None` if the endpoint is declared as HTTP/1 and has rejected HTTP/2.
type SharedHttp2 = OnceCell<Result<Option<Multiplexed>, DialError>>;

/// The kind of connection that a request needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Requirements {
    pub(super) prefers_http2: bool,
    pub(super) http1: Http1Connection,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Http1Connection {
    Pooled {
        is_repeatable: bool,
    },
    /// A new connection, after a pooled one turned out to be closed.
    New,
    /// A new connection that does not return to the pool, for a request that HTTP/2 cannot carry.
    Dedicated,
}

/// The use of a connection for one request.
#[derive(Debug)]
pub(super) struct Lease {
    pool: Arc<Pool>,
    pub(super) target: Target,
    sender: Sender,
    pub(super) is_reused: bool,
    /// Counts the request towards `MaxConcurrentRequests`.
    _request: Option<ClusterPermit>,
    load: Option<Box<Load>>,
}

pub(super) type SendResult = Result<Response<Incoming>, TrySendError<Request<RequestBody>>>;

/// Ends a request in its endpoint's health when dropped.
#[derive(Debug)]
struct Load(Target);

impl Drop for Load {
    fn drop(&mut self) {
        if let Some((mut health, address)) = self.0.health() {
            health.end_request(address);
        }
    }
}

#[derive(Debug)]
enum Sender {
    /// A pooled HTTP/1 connection. A new one also reports the protocol of the server's reply.
    Http1(http1::SendRequest<RequestBody>, Option<watch::Receiver<ServerProtocol>>),
    /// A connection outside the pool. It may outlive hyper's task, so the lease holds its permit.
    Dedicated {
        sender: http1::SendRequest<RequestBody>,
        _permit: ClusterPermit,
    },
    Http2 {
        sender: http2::SendRequest<RequestBody>,
        shared: Arc<SharedHttp2>,
        _stream: GaugeGuard,
    },
}

impl Sender {
    /// Returns `None` unless the connection is open, and has capacity.
    fn http2(shared: Arc<SharedHttp2>) -> Option<Self> {
        let connection = shared.get()?.as_ref().ok()?.as_ref()?;
        let _stream = connection.reserve_stream()?;
        Some(Self::Http2 { sender: connection.sender.clone(), _stream, shared })
    }
}

impl Pool {
    pub(crate) fn new(connections: ConnectionContext) -> Arc<Self> {
        let endpoints = Mutex::new(Some(HashMap::new()));
        let pool = Arc::new(Self { endpoints, released: Notify::new(), connections });
        pool.connections.tasks.spawn(Arc::clone(&pool).sweep_until_drain());
        pool
    }

    async fn sweep_until_drain(self: Arc<Self>) {
        let draining = &self.connections.draining;
        while draining.run_until_cancelled(sleep(SWEEP_INTERVAL)).await.is_some() {
            let now = Instant::now();
            self.close_idle(|_, since| now.duration_since(since) >= IDLE_TIMEOUT);
        }
        *self.endpoints.lock() = None;
    }

    /// Closes the idle connections that `is_unwanted` selects by endpoint and last use.
    fn close_idle(&self, is_unwanted: impl Fn(&Target, Instant) -> bool) {
        let mut endpoints = self.endpoints.lock();
        let Some(endpoints) = &mut *endpoints else { return };
        endpoints.retain(|target, connections| {
            let Connections { http1, http2, .. } = connections;
            http1.retain(|(sender, since)| !sender.is_closed() && !is_unwanted(target, *since));
            http2.retain(|(shared, since)| {
                Arc::strong_count(shared) > 1 || !is_unwanted(target, *since)
            });
            !http1.is_empty() || !http2.is_empty() || connections.needs_declared_version()
        });
    }

    /// Returns an open connection, if the request needs neither a dial nor a wait.
    pub(super) fn reuse(
        self: &Arc<Self>,
        target: &Target,
        required: Requirements,
    ) -> Option<Lease> {
        let request = match target.limit(|limits| limits.max_concurrent_requests) {
            Some(max) => Some(Arc::new(target.stats().requests.acquire(Some(max))?)),
            None => None,
        };
        let sender = if self.uses_http2(target, required) {
            Sender::http2(self.multiplexed(target, true))?
        } else {
            self.take_idle(target, required.http1)?
        };
        Some(self.new_lease(target.clone(), sender, true, request))
    }

    fn new_lease(
        self: &Arc<Self>,
        target: Target,
        sender: Sender,
        is_reused: bool,
        _request: Option<ClusterPermit>,
    ) -> Lease {
        Lease { pool: Arc::clone(self), target, sender, is_reused, _request, load: None }
    }

    /// Returns a connection to `target` or, if that is late or unreachable, to another endpoint,
    /// which then replaces it. Waits for a connection if the cluster is at `MaxConnections`.
    pub(super) async fn lease(
        self: &Arc<Self>,
        dialer: &Dialer,
        selection: &Selection<'_>,
        target: &mut Target,
        required: Requirements,
    ) -> Result<Lease, DialError> {
        let permits = &Permits::default();
        let admit = |target: &Target| {
            let max = target.limit(|limits| limits.max_concurrent_requests);
            let requests = &target.stats().requests;
            max.map(|_| permits.acquire(requests, max).ok_or(DialError::Overflow)).transpose()
        };
        let dial = |target: Target, has_rival: bool| async move {
            // A pooled connection would win the race although its endpoint may be frozen.
            let may_reuse =
                !has_rival || target.health().is_none_or(|(health, to)| health.is_reachable(to));
            let request = admit(&target)?;
            let (sender, is_reused) =
                self.sender(dialer, &target, required, may_reuse, permits).await?;
            Ok(self.new_lease(target, sender, is_reused, request))
        };
        let mut pending = None;
        loop {
            let (last, result) = dialer.race(selection, target.clone(), dial).await;
            *target = last;
            if !matches!(result, Err(DialError::Overflow)) {
                return result;
            }

            // Wait for a connection, unless too many requests are in progress or waiting.
            let stats = target.stats();
            let max = target.limit(|limits| limits.max_pending_requests).or(Some(MAX_PENDING));
            pending =
                admit(target).ok().and_then(|_| pending.or_else(|| stats.pending.acquire(max)));
            if pending.is_none() {
                stats.overflows.increment();
                return result;
            }
            // Idle connections that this request cannot use must not occupy the cluster's limit.
            let now = Instant::now();
            self.close_idle(|other, since| {
                other.name() == target.name() && now.duration_since(since) >= PENDING_INTERVAL
            });
            let _ = timeout(PENDING_INTERVAL, self.released.notified()).await;
        }
    }

    /// Returns a connection, and `true` if it has been used before.
    async fn sender(
        &self,
        dialer: &Dialer,
        target: &Target,
        required: Requirements,
        may_reuse: bool,
        permits: &Permits,
    ) -> Result<(Sender, bool), DialError> {
        while self.uses_http2(target, required) {
            let shared = self.multiplexed(target, may_reuse);
            let is_reused = shared.initialized();
            let open = || Box::pin(self.open_http2(dialer, target, permits));
            if shared.get_or_init(open).await.as_ref().map_err(DialError::clone)?.is_none() {
                break;
            }
            // Try another connection if this one is full: more requests may have waited for it than
            // the server's limit allows.
            if let Some(sender) = Sender::http2(shared) {
                return Ok((sender, is_reused));
            }
            permits.give_up(&target.stats().open);
        }
        if may_reuse && let Some(sender) = self.take_idle(target, required.http1) {
            return Ok((sender, true));
        }
        let upstream = dialer.connect_to(target, permits).await?;
        Ok((Box::pin(self.open_http1(upstream, required.http1)).await?, false))
    }

    fn uses_http2(&self, target: &Target, required: Requirements) -> bool {
        let declared = declares_http2(target);
        let needs_declared = || {
            let mut endpoints = self.endpoints.lock();
            let connections = endpoints.as_mut().and_then(|all| all.get_mut(target));
            connections.is_some_and(Connections::needs_declared_version)
        };
        if required.http1 == Http1Connection::Dedicated {
            false
        } else if required.prefers_http2 == declared || needs_declared() {
            declared
        } else {
            required.prefers_http2
        }
    }

    /// Records that the endpoint has rejected an HTTP version. Requests then use the declared
    /// version or, if that is the rejected one, their client's version.
    fn record_rejection(&self, target: &Target, is_http2: bool) {
        if let Some(endpoints) = &mut *self.endpoints.lock() {
            endpoints.entry(target.clone()).or_default().declared_until = (is_http2
                != declares_http2(target))
            .then(|| Instant::now() + VERSION_FALLBACK_TIME);
        }
    }

    fn take_idle(&self, target: &Target, required: Http1Connection) -> Option<Sender> {
        let Http1Connection::Pooled { is_repeatable } = required else { return None };
        let mut endpoints = self.endpoints.lock();
        let idle = &mut endpoints.as_mut()?.get_mut(target)?.http1;
        let ready = (0..idle.len()).rev().filter(|index| idle[*index].0.is_ready());
        let index =
            ready.take(if target.is_imported() { ROTATED_CONNECTIONS } else { 1 }).last()?;
        let (sender, since) = idle.remove(index)?;
        (is_repeatable || target.is_proxy() || Instant::now() < since + MAX_IDLE_FOR_UNSAFE)
            .then_some(Sender::Http1(sender, None))
    }

    /// Returns an HTTP/2 connection with capacity for one more request. It may not be open yet.
    fn multiplexed(&self, target: &Target, may_reuse: bool) -> Arc<SharedHttp2> {
        // The dials of a gateway can take different paths, so a request does not join a late one.
        let max_dial_age = || {
            let (health, address) = target.health().filter(|_| target.is_imported())?;
            Some(health.dial_delay(address))
        };
        let max = target.limit(|limits| limits.max_connections);
        let is_at_limit = max.is_some_and(|max| target.stats().open.get() >= max);
        let now = Instant::now();
        let mut endpoints = self.endpoints.lock();
        let Some(endpoints) = &mut *endpoints else { return Arc::default() };
        let all = &mut endpoints.entry(target.clone()).or_default().http2;
        let mut found = None;
        let mut last_resort = None;
        all.retain_mut(|(shared, since)| {
            let requests = Arc::strong_count(shared) - 1;
            let (has_capacity, is_avoided) = match shared.get() {
                Some(Ok(Some(it))) if !it.sender.is_closed() => {
                    let is_avoided = it.is_avoided();
                    (it.has_capacity() && !(is_avoided && it.link.is_lost()), is_avoided)
                }
                None if requests > 0 => (
                    requests < MAX_STREAMS as usize,
                    max_dial_age().is_some_and(|age| now >= *since + age),
                ),
                _ => return false,
            };
            if is_avoided && requests == 0 {
                return false;
            }
            let slot = if is_avoided { &mut last_resort } else { &mut found };
            if has_capacity && slot.is_none() && (may_reuse || !shared.initialized()) {
                *slot = Some(Arc::clone(shared));
                *since = if shared.initialized() { now } else { *since };
            }
            true
        });
        found.or_else(|| last_resort.filter(|_| is_at_limit)).unwrap_or_else(|| {
            let shared = Arc::default();
            all.push((Arc::clone(&shared), now));
            shared
        })
    }

    async fn open_http1(
        &self,
        Upstream { stream, target, permit }: Upstream,
        required: Http1Connection,
    ) -> Result<Sender, DialError> {
        let (io, protocol) = ServerIo::new(stream);
        let handshake = http1::Builder::new()
            .max_buf_size(MAX_HEAD_BYTES)
            .allow_obsolete_multiline_headers_in_responses(true)
            .handshake(TokioIo::new(io));
        let (sender, connection) =
            handshake.await.map_err(|error| DialError::failed(&target, Reason::Reset, error))?;
        let (sender, permit) = if required == Http1Connection::Dedicated {
            (Sender::Dedicated { sender, _permit: permit }, None)
        } else {
            (Sender::Http1(sender, Some(protocol)), Some(permit))
        };
        Executor::new(&self.connections).drive(connection.with_upgrades(), permit);
        Ok(sender)
    }

    async fn open_http2(
        &self,
        dialer: &Dialer,
        target: &Target,
        permits: &Permits,
    ) -> Result<Option<Multiplexed>, DialError> {
        let upstream = dialer.connect_to(target, permits).await?;
        let detected = match Multiplexed::open(upstream, Executor::new(&self.connections)).await {
            Ok(connection) => return Ok(Some(connection)),
            Err(detected) => detected,
        };
        // Record a rejection only if the server replied. Some applications reject HTTP/2 by closing
        // the connection, but so does an HTTP/2 server that is restarting.
        let has_answered = detected == ServerProtocol::Other;
        if has_answered {
            self.record_rejection(target, true);
        }
        if !declares_http2(target) && (has_answered || !target.is_proxy()) {
            return Ok(None);
        }
        let reason = if has_answered {
            "it does not speak HTTP/2; set the service's protocol to http or tcp"
        } else {
            "it closed the connection or stayed silent during the HTTP/2 handshake"
        };
        self.connections.failures.warn(format_args!("no response from {target}: {reason}"));
        let kind = if has_answered { Reason::Protocol } else { Reason::Reset };
        Err(DialError::failed(target, kind, reason))
    }
}

fn declares_http2(target: &Target) -> bool {
    matches!(target.config().protocol, Protocol::Http2 | Protocol::Grpc)
}

impl Lease {
    pub(super) const fn is_http2(&self) -> bool {
        matches!(self.sender, Sender::Http2 { .. })
    }

    fn multiplexed(&self) -> Option<&Multiplexed> {
        let Sender::Http2 { shared, .. } = &self.sender else { return None };
        shared.get()?.as_ref().ok()?.as_ref()
    }

    pub(super) fn backlogs(&self) -> Option<&Backlogs> {
        Some(&self.multiplexed()?.backlogs)
    }

    pub(super) fn link(&self) -> Option<&SharedLink> {
        Some(&self.multiplexed()?.link)
    }

    /// Returns `true` for a new HTTP/1 connection to an application that is declared as HTTP/2.
    pub(super) fn may_reject_version(&self) -> bool {
        matches!(self.sender, Sender::Http1(_, Some(_)))
            && declares_http2(&self.target)
            && !self.target.is_proxy()
    }

    /// Returns `true` if the server answered HTTP/1 with HTTP/2, and so has processed nothing.
    pub(super) fn is_version_rejected(&self) -> bool {
        let Sender::Http1(_, Some(protocol)) = &self.sender else { return false };
        matches!(*protocol.borrow(), ServerProtocol::Http2 { .. })
    }

    pub(super) fn send(
        &mut self,
        request: Request<RequestBody>,
    ) -> impl Future<Output = SendResult> + use<> {
        match &mut self.sender {
            Sender::Http1(sender, _) | Sender::Dedicated { sender, .. } => {
                Either::Left(sender.try_send_request(request))
            }
            Sender::Http2 { sender, .. } => Either::Right(sender.try_send_request(request)),
        }
    }

    /// Keeps counting the request as its endpoint's load for as long as the lease lasts.
    pub(super) fn end_request_on_drop(&mut self) {
        self.load = Some(Box::new(Load(self.target.clone())));
    }

    /// Notes that the response has failed after its head.
    pub(super) fn record_late_error(&self) {
        if let Some((mut health, address)) = self.target.health() {
            health.record_late_error(address, cluster::now());
        }
    }

    /// Closes the connections that have been idle since before this request, which has had no
    /// response for `waited`. A firewall may have forgotten them all, and each would fail calls.
    pub(super) fn close_unverified(&self, waited: Duration) {
        let now = Instant::now();
        if self.is_reused
            && waited >= MIN_PURGE_WAIT
            && let Some(endpoints) = &mut *self.pool.endpoints.lock()
            && let Some(connections) = endpoints.get_mut(&self.target)
            && connections.purged_at.is_none_or(|at| now >= at + PURGE_INTERVAL)
        {
            connections.purged_at = Some(now);
            connections.http1.retain(|(_, since)| *since + waited > now);
            connections
                .http2
                .retain(|(shared, since)| Arc::strong_count(shared) > 1 || *since + waited > now);
        }
    }

    /// Makes the connection available again, after the whole response has been read.
    pub(super) fn release(self) {
        let Self { pool, target, sender: Sender::Http1(sender, _), .. } = self else { return };
        let has_waiters = target.stats().pending.get() > 0;
        if let Some(endpoints) = &mut *pool.endpoints.lock()
            && !sender.is_closed()
        {
            let idle = &mut endpoints.entry(target).or_default().http1;
            if idle.len() >= MAX_IDLE {
                idle.pop_front();
            }
            idle.push_back((sender, Instant::now()));
        }
        if has_waiters {
            pool.released.notify_one();
        }
    }

    /// Stops using the connection for new requests, and records if its server rejected the HTTP
    /// version. Requests in progress continue.
    pub(super) fn retire(&self) {
        if self.is_version_rejected() {
            self.pool.record_rejection(&self.target, false);
        }
        if let Sender::Http2 { shared, .. } = &self.sender
            && let Some(endpoints) = &mut *self.pool.endpoints.lock()
            && let Some(connections) = endpoints.get_mut(&self.target)
        {
            connections.http2.retain(|(other, _)| !Arc::ptr_eq(other, shared));
        }
    }
}
