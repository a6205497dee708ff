//! Limits on the connections and the memory of gRPC clients that are not authorized.
//!
//! A connection without an authorized stream counts against a budget of connections. All bytes that
//! it receives count against a budget of memory, as do those of any connection while it has an
//! unauthorized call. Counting at the socket includes headers and HTTP/2's own buffers. A
//! connection whose reservation is revoked is closed.

use std::{
    io,
    net::IpAddr,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    task::{Context, Poll, ready},
};

use http_body_util::BodyExt;
use parking_lot::Mutex;
use rpc::budget::{Budget, REQUEST_OVERHEAD_BYTES, Reservation, UNAUTHORIZED_TIMEOUT};
use server::AcceptedStream;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    sync::{OwnedSemaphorePermit, Semaphore},
};
use tokio_util::sync::CancellationToken;
use tonic::{Status, body::Body};

/// Maximum number of connections without an authorized stream.
const MAX_UNAUTHORIZED_CONNECTIONS: usize = 1_024;

/// The limits of all gRPC listeners together.
#[derive(Clone, Debug)]
pub(super) struct Limits {
    connections: Arc<Semaphore>,
    unauthorized: Budget,
    memory: Budget,
}

impl Limits {
    /// Creates limits under which gRPC uses at most three quarters of the file descriptors. The
    /// rest remain for the Raft log and the other listeners.
    pub(super) fn new(max_open_files: Option<u64>, memory: Budget) -> Self {
        let files = max_open_files.and_then(|limit| usize::try_from(limit).ok());
        let quarter = files.unwrap_or(usize::MAX).min(Semaphore::MAX_PERMITS) / 4;
        Self {
            connections: Arc::new(Semaphore::new(3 * quarter)),
            unauthorized: Budget::new(quarter.min(MAX_UNAUTHORIZED_CONNECTIONS)),
            memory,
        }
    }

    /// Admits a connection from `ip`. Returns `None` if the limit on all connections is reached.
    pub(super) fn admit(&self, ip: IpAddr) -> Option<Arc<Connection>> {
        let connection = Connection {
            _permit: Arc::clone(&self.connections).try_acquire_owned().ok()?,
            limits: self.clone(),
            ip,
            revoked: CancellationToken::new(),
            usage: Mutex::default(),
        };
        connection.update(|_| {});
        Some(Arc::new(connection))
    }
}

/// One connection's share of the [`Limits`].
#[derive(Debug)]
pub(super) struct Connection {
    _permit: OwnedSemaphorePermit,
    limits: Limits,
    ip: IpAddr,
    /// Cancelled when the connection must close.
    pub(super) revoked: CancellationToken,
    usage: Mutex<Usage>,
}

#[derive(Debug, Default)]
struct Usage {
    calls: usize,
    authorized_calls: usize,
    /// A permit that keeps the connection authorized between calls, until its semaphore closes.
    kept: Option<OwnedSemaphorePermit>,
    slot: Option<Reservation>,
    memory: Option<Reservation>,
}

impl Connection {
    /// Changes the numbers of calls, and takes or returns the reservations that follow from them.
    fn update(&self, change: impl FnOnce(&mut Usage)) {
        let usage = &mut *self.usage.lock();
        change(usage);
        let reserve = |budget: &Budget| budget.reserve(self.ip, self.revoked.clone());
        if usage.authorized_calls > 0 || usage.kept.is_some() {
            usage.slot = None;
        } else if usage.slot.is_none() {
            // Ignore the result: a failure cancels `revoked`, which closes the connection.
            _ = usage.slot.insert(reserve(&self.limits.unauthorized)).grow(1);
        }
        let has_unauthorized_call = usage.calls > usage.authorized_calls;
        if !has_unauthorized_call {
            usage.memory = None;
        }
        if has_unauthorized_call || usage.authorized_calls == 0 {
            usage.memory.get_or_insert_with(|| reserve(&self.limits.memory));
        }
    }

    fn charge(&self, bytes: usize) {
        // Check here whether the permit in `kept` has expired. This function runs even for an idle
        // connection, because its keepalives are charged.
        let expired = self.usage.lock().kept.take_if(|permit| permit.semaphore().is_closed());
        if expired.is_some() {
            self.update(|_| {});
        }
        if let Some(memory) = &self.usage.lock().memory {
            // Ignore the result: a failure cancels `revoked`, which closes the connection.
            _ = memory.grow(bytes);
        }
    }

    pub(super) fn begin_call(self: &Arc<Self>) -> Arc<CallPermit> {
        self.update(|usage| usage.calls += 1);
        self.charge(REQUEST_OVERHEAD_BYTES);
        Arc::new(CallPermit { connection: Arc::clone(self), is_authorized: AtomicBool::new(false) })
    }
}

/// The permit of a gRPC call in progress. It is stored in the request's extensions, so that a
/// service can mark the call as authorized even after it has responded.
#[derive(Debug)]
pub(crate) struct CallPermit {
    connection: Arc<Connection>,
    is_authorized: AtomicBool,
}

impl CallPermit {
    pub(crate) fn mark_authorized(&self) {
        if !self.is_authorized.swap(true, Relaxed) {
            self.connection.update(|usage| usage.authorized_calls += 1);
        }
    }

    /// Counts the connection as authorized between its calls too, if one of `permits` is free,
    /// because Envoy reuses the connection for each report.
    pub(crate) fn keep_connection(&self, permits: &Arc<Semaphore>) {
        self.connection.update(|usage| {
            usage.kept = usage.kept.take().or_else(|| Arc::clone(permits).try_acquire_owned().ok());
        });
    }

    /// Accounts for memory that decoding has added to the received bytes.
    pub(crate) fn charge(&self, bytes: usize) {
        self.connection.charge(bytes);
    }

    /// Runs `handler` under the deadline for unauthorized requests. The call then lasts for as long
    /// as the service keeps the request's body.
    pub(super) async fn serve<E, F: Future<Output = Result<http::Response<Body>, E>>>(
        self: Arc<Self>,
        mut request: http::Request<Body>,
        handler: impl FnOnce(http::Request<Body>) -> F,
    ) -> Result<http::Response<Body>, E> {
        request.extensions_mut().insert(Arc::clone(&self));
        let permit = Arc::clone(&self);
        let holding = move |status: Status| {
            let _permit = &permit;
            status
        };
        let request = request.map(|body| Body::new(body.map_err(holding)));
        let Ok(response) = tokio::time::timeout(UNAUTHORIZED_TIMEOUT, handler(request)).await
        else {
            let text = format!("the request did not complete within {UNAUTHORIZED_TIMEOUT:?}");
            return Ok(Status::deadline_exceeded(text).into_http());
        };
        let response = response?;
        if response.extensions().get::<AcceptedStream>().is_some() {
            self.mark_authorized();
        }
        Ok(response)
    }
}

impl Drop for CallPermit {
    fn drop(&mut self) {
        self.connection.update(|usage| {
            usage.calls -= 1;
            usage.authorized_calls -= usize::from(self.is_authorized.load(Relaxed));
        });
    }
}

/// A stream that charges its connection for the bytes that it reads.
pub(super) struct Metered<S>(pub(super) S, pub(super) Arc<Connection>);

impl<S: AsyncRead + Unpin> AsyncRead for Metered<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.0).poll_read(cx, buffer))?;
        self.1.charge(buffer.filled().len() - before);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Metered<S> {
    connector::delegate_io!(0: write, write_vectored, flush, shutdown);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn connect(limits: &Limits, host: u8) -> Arc<Connection> {
        limits.admit([192, 0, 2, host].into()).unwrap()
    }

    async fn receive(connection: &Arc<Connection>, bytes: usize) {
        let mut stream = Metered(io::Cursor::new(vec![0; bytes]), Arc::clone(connection));
        tokio::io::copy(&mut stream, &mut tokio::io::sink()).await.unwrap();
    }

    #[test]
    fn idle_connections_displace_neither_streams_nor_other_addresses() {
        let limits = Limits::new(Some(8), Budget::default());
        let stream = connect(&limits, 1).begin_call();
        stream.mark_authorized();
        let idle = [2, 1, 1, 1, 1].map(|host| connect(&limits, host));
        let closed = idle.each_ref().map(|connection| connection.revoked.is_cancelled());
        assert_eq!(closed, [false, true, true, true, false]);
        assert!(!stream.connection.revoked.is_cancelled());
        assert!(limits.admit([192, 0, 2, 3].into()).is_none());
        drop(idle);
        assert_eq!(limits.unauthorized.used(), 0);
        let _connection = Arc::clone(&stream.connection);
        drop(stream);
        assert_eq!(limits.unauthorized.used(), 1);
    }

    #[tokio::test]
    async fn only_unauthorized_calls_use_the_memory_budget() {
        let limits = Limits::new(None, Budget::new(100_000));
        let [large, small] = [1, 1].map(|host| connect(&limits, host).begin_call());
        receive(&large.connection, 50_000).await;
        receive(&small.connection, 20_000).await;
        assert!(large.connection.revoked.is_cancelled());
        small.mark_authorized();
        receive(&small.connection, 200_000).await;
        assert!(!small.connection.revoked.is_cancelled());
        let _second = small.connection.begin_call();
        receive(&small.connection, 200_000).await;
        assert!(small.connection.revoked.is_cancelled());
    }

    #[tokio::test(start_paused = true)]
    async fn unfinished_request_times_out() {
        let call = connect(&Limits::new(None, Budget::default()), 1).begin_call();
        let response = call.serve::<(), _>(http::Request::default(), |_| std::future::pending());
        let status = Status::from_header_map(response.await.unwrap().headers()).unwrap();
        assert_eq!(status.code(), tonic::Code::DeadlineExceeded);
    }
}
