//! Reusable connections to the endpoints of all clusters.
//!
//! The endpoint is selected for each request, and only then is a connection looked up. A connection
//! is therefore never used after its endpoint, certificate or roots have left the configuration.

use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use http::{Request, Response};
use hyper::{
    body::Incoming,
    client::conn::{TrySendError, http1, http2},
    rt::Executor as _,
};
use hyper_util::rt::TokioIo;
use mesh::{plan::UpstreamTls, request::MAX_HEAD_BYTES};
use model::config_entry::UpstreamLimits;
use parking_lot::Mutex;
use tokio::{
    sync::{Notify, OnceCell},
    time::{Instant, sleep, timeout},
};

use super::{executor::Executor, request_body::RequestBody};
use crate::{
    connection::ConnectionContext,
    dialer::{ClusterPermit, DialError, Dialer, Target, Upstream},
    stats::GaugeGuard,
};

/// Maximum size of the unforwarded part of one HTTP/2 body, in bytes.
pub(super) const STREAM_WINDOW: u32 = 1 << 20;
/// Maximum number of concurrent requests on an HTTP/2 connection. Further ones open another.
const MAX_STREAMS: u32 = 100;
/// Maximum number of idle HTTP/1 connections per endpoint.
const MAX_IDLE: usize = 256;
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum idle time of a connection to an application that carries a request which cannot be
/// repeated. It is below the keep-alive timeouts of servers, so the two never race.
const MAX_IDLE_FOR_UNSAFE: Duration = Duration::from_secs(1);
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
    http2: Vec<(Arc<Multiplexed>, Instant)>,
}

/// An HTTP/2 connection, or the attempt to open it that its first requests share. Every request
/// holds one reference.
type Multiplexed = OnceCell<Result<http2::SendRequest<RequestBody>, DialError>>;

/// The kind of connection that a request needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Need {
    Http1 {
        is_repeatable: bool,
    },
    /// A new HTTP/1 connection, after a pooled one turned out to be closed.
    NewHttp1,
    /// A new HTTP/1 connection that does not return to the pool.
    Upgrade,
    Http2,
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
    Http1(http1::SendRequest<RequestBody>),
    /// The connection outlives hyper's task, so the lease holds its permit.
    Upgrade {
        sender: http1::SendRequest<RequestBody>,
        _permit: ClusterPermit,
    },
    Http2(http2::SendRequest<RequestBody>, Arc<Multiplexed>),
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
        endpoints.retain(|target, Connections { http1, http2 }| {
            http1.retain(|(sender, since)| !sender.is_closed() && !is_unwanted(target, *since));
            http2.retain(|(shared, since)| {
                Arc::strong_count(shared) > 1 || !is_unwanted(target, *since)
            });
            !http1.is_empty() || !http2.is_empty()
        });
    }

    /// Returns a pooled or new connection, waiting for one if the cluster is at `MaxConnections`.
    pub(super) async fn lease(
        self: &Arc<Self>,
        dialer: &Dialer,
        target: &Target,
        need: Need,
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
            match self.sender(dialer, target, need).await {
                Err(DialError::Overflow) => {}
                result => {
                    let (sender, is_reused) = result?;
                    let (pool, target) = (Arc::clone(self), target.clone());
                    return Ok(Lease { pool, target, sender, is_reused, _request: request });
                }
            }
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
        need: Need,
    ) -> Result<(Sender, bool), DialError> {
        if need == Need::Http2 {
            let shared = self.multiplexed(target);
            let is_reused = shared.initialized();
            let sender = shared.get_or_init(|| Box::pin(self.open_http2(dialer, target))).await;
            return Ok((Sender::Http2(sender.clone()?, Arc::clone(&shared)), is_reused));
        }
        if let Need::Http1 { is_repeatable } = need
            && let Some(sender) = self.take_idle(target, is_repeatable)
        {
            return Ok((Sender::Http1(sender), true));
        }
        Ok((Box::pin(self.open_http1(dialer, target, need == Need::Upgrade)).await?, false))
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
        let is_proxy = matches!(target.config().tls, Some(UpstreamTls::Mutual { .. }));
        (is_repeatable || is_proxy || Instant::now() < since + MAX_IDLE_FOR_UNSAFE)
            .then_some(sender)
    }

    /// Returns an HTTP/2 connection with capacity for one more request. It may not be open yet.
    fn multiplexed(&self, target: &Target) -> Arc<Multiplexed> {
        let mut endpoints = self.endpoints.lock();
        let Some(endpoints) = &mut *endpoints else { return Arc::default() };
        let all = &mut endpoints.entry(target.clone()).or_default().http2;
        all.retain(|(shared, _)| {
            shared.get().is_none_or(|result| result.as_ref().is_ok_and(|open| !open.is_closed()))
        });
        let has_capacity = |shared: &Arc<_>| Arc::strong_count(shared) <= MAX_STREAMS as usize;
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
        is_upgrade: bool,
    ) -> Result<Sender, DialError> {
        let Upstream { stream, permit, .. } = connect(dialer, target).await?;
        let handshake =
            http1::Builder::new().max_buf_size(MAX_HEAD_BYTES).handshake(TokioIo::new(stream));
        let (sender, connection) = handshake.await.map_err(handshake_failure)?;
        let (sender, permit) = match is_upgrade {
            true => (Sender::Upgrade { sender, _permit: permit }, None),
            false => (Sender::Http1(sender), Some(permit)),
        };
        self.drive(connection.with_upgrades(), permit);
        Ok(sender)
    }

    async fn open_http2(
        &self,
        dialer: &Dialer,
        target: &Target,
    ) -> Result<http2::SendRequest<RequestBody>, DialError> {
        let Upstream { stream, permit, .. } = connect(dialer, target).await?;
        // The window suffices for all streams, so a client that stops reading delays no other.
        let handshake = http2::Builder::new(Executor::new(&self.connections))
            .max_header_list_size(MAX_HEAD_BYTES as u32)
            .initial_stream_window_size(STREAM_WINDOW)
            .initial_connection_window_size(MAX_STREAMS * STREAM_WINDOW)
            .handshake(TokioIo::new(stream));
        let (sender, connection) = handshake.await.map_err(handshake_failure)?;
        self.drive(connection, Some(permit));
        Ok(sender)
    }

    /// Runs a connection until it closes. Its errors also reach the requests that they affect.
    fn drive(
        &self,
        connection: impl Future<Output = hyper::Result<()>> + Send + 'static,
        permit: Option<ClusterPermit>,
    ) {
        let connection = Box::pin(connection);
        Executor::new(&self.connections).execute(async move {
            let _ = connection.await;
            drop(permit);
        });
    }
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

fn handshake_failure(error: hyper::Error) -> DialError {
    DialError::Failed(error.to_string())
}

impl Lease {
    pub(super) async fn send(
        &mut self,
        request: Request<RequestBody>,
    ) -> Result<Response<Incoming>, TrySendError<Request<RequestBody>>> {
        match &mut self.sender {
            Sender::Http1(sender) | Sender::Upgrade { sender, .. } => {
                sender.try_send_request(request).await
            }
            Sender::Http2(sender, _) => sender.try_send_request(request).await,
        }
    }

    /// Makes the connection available again, after the whole response has been read.
    pub(super) fn release(self) {
        let Self { pool, target, sender: Sender::Http1(sender), .. } = self else { return };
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

    /// Keeps further requests off the connection. Those in progress continue.
    pub(super) fn retire(self) {
        if let Sender::Http2(_, shared) = &self.sender
            && let Some(endpoints) = &mut *self.pool.endpoints.lock()
            && let Some(connections) = endpoints.get_mut(&self.target)
        {
            connections.http2.retain(|(other, _)| !Arc::ptr_eq(other, shared));
        }
    }
}
