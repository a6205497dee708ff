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

use http::{Request, Response};
use hyper::{
    body::Incoming,
    client::conn::{TrySendError, http1, http2},
};
use hyper_util::rt::TokioIo;
use mesh::{
    plan::{Protocol, UpstreamTls},
    request::MAX_HEAD_BYTES,
};
use model::{config_entry::UpstreamLimits, mesh::traffic::Reason};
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
    connection::ConnectionContext,
    dialer::{ClusterPermit, DialError, Dialer, Target, Upstream},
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
    _request: Option<GaugeGuard>,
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

    /// Returns a pooled or new connection, waiting for one if the cluster is at `MaxConnections`.
    pub(super) async fn lease(
        self: &Arc<Self>,
        dialer: &Dialer,
        target: &Target,
        required: Requirements,
    ) -> Result<Lease, DialError> {
        let stats = target.stats();
        let overflow = || {
            stats.overflows.increment();
            DialError::Overflow
        };
        let request = limit(target, |limits| limits.max_concurrent_requests)
            .map(|max| stats.requests.acquire(Some(max)).ok_or_else(overflow))
            .transpose()?;
        let mut pending = None;
        loop {
            match self.sender(dialer, target, required).await {
                Err(DialError::Overflow) => {}
                result => {
                    let (sender, is_reused) = result?;
                    let pool = Arc::clone(self);
                    let target = target.clone();
                    return Ok(Lease { pool, target, sender, is_reused, _request: request });
                }
            }

            // The cluster is at `MaxConnections`. Wait, unless too many requests already do.
            if pending.is_none() {
                let max = limit(target, |limits| limits.max_pending_requests).or(Some(MAX_PENDING));
                pending = Some(stats.pending.acquire(max).ok_or_else(overflow)?);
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
    ) -> Result<(Sender, bool), DialError> {
        while self.uses_http2(target, required) {
            let shared = self.multiplexed(target);
            let is_reused = shared.initialized();
            let opened = shared.get_or_init(|| Box::pin(self.open_http2(dialer, target))).await;
            let Some(connection) = opened.as_ref().map_err(DialError::clone)? else { break };
            // Try another connection if this one is full: more requests may have waited for it than
            // the server's limit allows.
            if let Some(_stream) = connection.reserve_stream() {
                let sender = connection.sender.clone();
                return Ok((Sender::Http2 { sender, shared, _stream }, is_reused));
            }
        }
        if let Http1Connection::Pooled { is_repeatable } = required.http1
            && let Some(sender) = self.take_idle(target, is_repeatable)
        {
            return Ok((Sender::Http1(sender, None), true));
        }
        Ok((Box::pin(self.open_http1(dialer, target, required.http1)).await?, false))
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

    fn take_idle(
        &self,
        target: &Target,
        is_repeatable: bool,
    ) -> Option<http1::SendRequest<RequestBody>> {
        let mut endpoints = self.endpoints.lock();
        let idle = &mut endpoints.as_mut()?.get_mut(target)?.http1;
        let newest = idle.iter().rposition(|(sender, _)| sender.is_ready())?;
        let (sender, since) = idle.remove(newest)?;
        (is_repeatable || is_proxy(target) || Instant::now() < since + MAX_IDLE_FOR_UNSAFE)
            .then_some(sender)
    }

    /// Returns an HTTP/2 connection with capacity for one more request. It may not be open yet.
    fn multiplexed(&self, target: &Target) -> Arc<SharedHttp2> {
        let mut endpoints = self.endpoints.lock();
        let Some(endpoints) = &mut *endpoints else { return Arc::default() };
        let all = &mut endpoints.entry(target.clone()).or_default().http2;
        all.retain(|(shared, _)| {
            shared
                .get()
                .is_none_or(|result| matches!(result, Ok(Some(it)) if !it.sender.is_closed()))
        });
        let has_capacity = |shared: &Arc<SharedHttp2>| match shared.get() {
            Some(Ok(Some(connection))) => connection.has_capacity(),
            _ => Arc::strong_count(shared) <= MAX_STREAMS as usize,
        };
        if let Some((shared, since)) = all.iter_mut().find(|(shared, _)| has_capacity(shared)) {
            *since = Instant::now();
            return Arc::clone(shared);
        }
        let shared = Arc::default();
        all.push((Arc::clone(&shared), Instant::now()));
        shared
    }

    async fn open_http1(
        &self,
        dialer: &Dialer,
        target: &Target,
        required: Http1Connection,
    ) -> Result<Sender, DialError> {
        let Upstream { stream, permit, .. } = connect(dialer, target).await?;
        let (io, protocol) = ServerIo::new(stream);
        let handshake = http1::Builder::new()
            .max_buf_size(MAX_HEAD_BYTES)
            .allow_obsolete_multiline_headers_in_responses(true)
            .handshake(TokioIo::new(io));
        let (sender, connection) =
            handshake.await.map_err(|error| DialError::failed(target, Reason::Reset, error))?;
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
    ) -> Result<Option<Multiplexed>, DialError> {
        let upstream = connect(dialer, target).await?;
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
        if !declares_http2(target) && (has_answered || !is_proxy(target)) {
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

fn is_proxy(target: &Target) -> bool {
    matches!(target.config().tls, Some(UpstreamTls::Mutual { .. }))
}

/// Returns one of the cluster's limits. Zero means no limit.
fn limit(target: &Target, field: fn(&UpstreamLimits) -> Option<i64>) -> Option<u64> {
    let max = field(target.config().limits.as_ref()?)?;
    u64::try_from(max).ok().filter(|max| *max > 0)
}

/// Connects, without letting the dialer log and count an overflow for which the request waits.
async fn connect(dialer: &Dialer, target: &Target) -> Result<Upstream, DialError> {
    match limit(target, |limits| limits.max_connections) {
        Some(max) if target.stats().open.get() >= max => Err(DialError::Overflow),
        _ => dialer.connect_to(target).await,
    }
}

impl Lease {
    pub(super) const fn is_http2(&self) -> bool {
        matches!(self.sender, Sender::Http2 { .. })
    }

    pub(super) fn backlogs(&self) -> Option<&Backlogs> {
        let Sender::Http2 { shared, .. } = &self.sender else { return None };
        Some(&*shared.get()?.as_ref().ok()?.as_ref()?.backlogs)
    }

    /// Returns `true` for a new HTTP/1 connection to an application that is declared as HTTP/2.
    pub(super) fn may_reject_version(&self) -> bool {
        matches!(self.sender, Sender::Http1(_, Some(_)))
            && declares_http2(&self.target)
            && !is_proxy(&self.target)
    }

    /// Returns `true` if the server answered HTTP/1 with HTTP/2, and so has processed nothing.
    pub(super) fn is_version_rejected(&self) -> bool {
        let Sender::Http1(_, Some(protocol)) = &self.sender else { return false };
        matches!(*protocol.borrow(), ServerProtocol::Http2 { .. })
    }

    pub(super) async fn send(
        &mut self,
        request: Request<RequestBody>,
    ) -> Result<Response<Incoming>, TrySendError<Request<RequestBody>>> {
        match &mut self.sender {
            Sender::Http1(sender, _) | Sender::Dedicated { sender, .. } => {
                sender.try_send_request(request).await
            }
            Sender::Http2 { sender, .. } => sender.try_send_request(request).await,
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
