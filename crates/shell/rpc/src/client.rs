//! The calling end: a pool with one connection for each server address and lane.
//!
//! Each connection has a task that dials, drives HTTP/2 and finally removes the pool entry. The
//! task outlives the call that started it, so that a caller with a short timeout still ends up with
//! a connection. The client never retries a call and applies no deadline to it.

use std::{collections::BTreeMap, fmt, net::SocketAddr, sync::Arc};

use bytes::Bytes;
use futures_util::{FutureExt, future::Shared};
use h2::{
    Reason, SendStream,
    client::{ResponseFuture, SendRequest},
};
use http::{Method, Request, StatusCode, Uri};
use parking_lot::Mutex;
use tokio::{sync::oneshot, time::timeout};
use tokio_util::{
    sync::{CancellationToken, DropGuard},
    task::{AbortOnDropHandle, TaskTracker},
};

use crate::{
    body::{Body, MAX_RESPONSE_BYTES, Origin},
    connection::{self, ConnectError, Established},
    dial::Dial,
    error::{CallError, Rejection},
    handshake::Hello,
    keep_alive::{KeepAlive, SILENCE_TIMEOUT},
    log_limiter::LogLimiter,
    tls::Tls,
};

/// A class of traffic with its own connection, so that large transfers do not delay small calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lane {
    Heartbeat,
    Replication,
    /// Snapshots and archives.
    Bulk,
    /// Reads, writes and operations.
    Request,
}

/// A pool of connections to servers. Clones share it, and dropping the last one closes it.
#[derive(Clone)]
pub struct Client {
    pool: Arc<Pool>,
    _close_on_drop: Arc<DropGuard>,
}

struct Pool {
    hello: Hello,
    dial: Arc<dyn Dial>,
    tls: Tls,
    entries: Mutex<BTreeMap<Key, Entry>>,
    tasks: TaskTracker,
    stop: CancellationToken,
    handshake_warnings: LogLimiter,
}

type Key = (SocketAddr, Lane);
type Connected = Result<SendRequest<Bytes>, String>;

#[derive(Clone)]
struct Entry {
    /// Also the identity of the entry.
    origin: Arc<Origin>,
    sender: Shared<oneshot::Receiver<Connected>>,
}

struct OpenCall {
    origin: Arc<Origin>,
    request: SendStream<Bytes>,
    response: ResponseFuture,
}

impl Client {
    /// Creates an empty pool. It starts no task and needs no runtime.
    pub fn new(hello: Hello, dial: Arc<dyn Dial>, tls: Tls) -> Self {
        let stop = CancellationToken::new();
        let _close_on_drop = Arc::new(stop.clone().drop_guard());
        let (entries, tasks, handshake_warnings) = Default::default();
        let pool = Pool { hello, dial, tls, entries, tasks, stop, handshake_warnings };
        Self { pool: Arc::new(pool), _close_on_drop }
    }

    pub fn hello(&self) -> &Hello {
        &self.pool.hello
    }

    /// Makes a call with one request and one response. `method` must be valid in a URL path.
    pub async fn call(
        &self,
        address: SocketAddr,
        lane: Lane,
        method: &'static str,
        request: Bytes,
    ) -> Result<Bytes, CallError> {
        let response = self.stream(address, lane, method, request.into()).await?;
        Ok(response.bytes_up_to(MAX_RESPONSE_BYTES).await?)
    }

    /// Makes a call whose bodies may be streams, and returns when the response starts. The request
    /// continues to be sent until the response body is dropped.
    pub async fn stream(
        &self,
        address: SocketAddr,
        lane: Lane,
        method: &'static str,
        body: Body,
    ) -> Result<Body, CallError> {
        let OpenCall { origin, mut request, response } = self.open((address, lane), method).await?;
        let upload = match body.into_full() {
            Ok(bytes) => {
                // If the stream has failed, the response reports it.
                let _ = request.send_data(bytes, true);
                None
            }
            Err(body) => Some(AbortOnDropHandle::new(self.pool.tasks.spawn(body.send(request)))),
        };
        let response = response.await.map_err(|error| match error.reason() {
            Some(Reason::REFUSED_STREAM) => CallError::NotSent(origin.describe(&error)),
            _ => CallError::Lost(origin.describe(&error)),
        })?;
        if response.status() != StatusCode::OK {
            return Err(Rejection::from_response(response.status(), response.headers()).into());
        }
        let body = Body::remote(response.into_body(), origin);
        Ok(match upload {
            Some(upload) => body.holding(upload),
            None => body,
        })
    }

    /// Starts to connect in the background, unless a connection exists.
    pub fn warm(&self, address: SocketAddr, lane: Lane) {
        self.pool.entry((address, lane));
    }

    /// Waits until a connection exists. A caller that gives up during this wait has sent nothing.
    pub async fn connect(&self, address: SocketAddr, lane: Lane) -> Result<(), CallError> {
        self.pool.entry((address, lane)).connected(address).await.map(drop)
    }

    /// Returns `true` if a call would not have to wait for a connection.
    pub fn is_connected(&self, address: SocketAddr, lane: Lane) -> bool {
        let entry = self.pool.entries.lock().get(&(address, lane)).cloned();
        entry.is_some_and(|entry| matches!(entry.sender.now_or_never(), Some(Ok(Ok(_)))))
    }

    /// Closes the connections to `address` once their calls have ended.
    pub fn disconnect(&self, address: SocketAddr) {
        self.pool.entries.lock().retain(|key, _| key.0 != address);
    }

    /// Closes all connections and waits for their tasks. Pending and later calls fail.
    pub async fn shutdown(&self) {
        self.pool.stop.cancel();
        self.pool.tasks.close();
        self.pool.tasks.wait().await;
    }

    async fn open(&self, key: Key, method: &'static str) -> Result<OpenCall, CallError> {
        let mut is_last_attempt = false;
        loop {
            let uri = Uri::from_maybe_shared(Bytes::from(["/", method].concat()))
                .map_err(|_| Rejection::unknown_method(method))?;
            let mut head = Request::new(());
            (*head.method_mut(), *head.uri_mut()) = (Method::POST, uri);
            let (origin, mut sender) = self.pool.entry(key).connected(key.0).await?;
            match sender.send_request(head, false) {
                Ok((response, request)) => return Ok(OpenCall { origin, request, response }),
                // The connection has just failed, or has used up its 2^30 stream IDs.
                Err(error) => {
                    self.pool.remove(key, &origin);
                    if std::mem::replace(&mut is_last_attempt, true) {
                        return Err(CallError::NotSent(origin.describe(&error)));
                    }
                }
            }
        }
    }
}

impl Entry {
    async fn connected(
        self,
        address: SocketAddr,
    ) -> Result<(Arc<Origin>, SendRequest<Bytes>), CallError> {
        let not_sent = |reason: &str| {
            CallError::NotSent(format!("failed to connect to the server at {address}: {reason}"))
        };
        let connected = self.sender.await.map_err(|_| not_sent("the agent is shutting down"))?;
        Ok((self.origin, connected.map_err(|reason| not_sent(&reason))?))
    }
}

impl Pool {
    fn entry(self: &Arc<Self>, key: Key) -> Entry {
        let mut entries = self.entries.lock();
        if let Some(entry) = entries.get(&key) {
            return entry.clone();
        }
        let (ready, sender) = oneshot::channel();
        let entry = Entry { origin: Origin::of_responses(key.0), sender: sender.shared() };
        entries.insert(key, entry.clone());
        drop(entries);
        let (pool, origin) = (Arc::clone(self), Arc::clone(&entry.origin));
        self.tasks.spawn(async move {
            pool.stop.run_until_cancelled(pool.run_connection(key, &origin, ready)).await;
            pool.remove(key, &origin);
        });
        entry
    }

    fn remove(&self, key: Key, origin: &Arc<Origin>) {
        let mut entries = self.entries.lock();
        if entries.get(&key).is_some_and(|entry| Arc::ptr_eq(&entry.origin, origin)) {
            entries.remove(&key);
        }
    }

    async fn run_connection(
        &self,
        key: Key,
        origin: &Arc<Origin>,
        ready: oneshot::Sender<Connected>,
    ) {
        let Established { sender, mut driver, last_read } = match self.connect(key.0).await {
            Ok(established) => established,
            Err(reason) => {
                // Removed first, so that a caller that retries at once dials again.
                self.remove(key, origin);
                let _ = ready.send(Err(reason));
                return;
            }
        };
        let _ = ready.send(Ok(sender));
        let keep_alive = KeepAlive::CLIENT.run(driver.ping_pong(), last_read);
        tokio::select! {
            biased;
            _ = &mut driver => {}
            reason = keep_alive => {
                let _ = origin.close_reason.set(reason);
            }
        }
        self.remove(key, origin);
    }

    async fn connect(&self, address: SocketAddr) -> Result<Established, String> {
        let connect = Box::pin(connection::connect(&*self.dial, &self.tls, &self.hello, address));
        match timeout(SILENCE_TIMEOUT, connect).await {
            Ok(Ok(established)) => Ok(established),
            Ok(Err(ConnectError::Unreachable(reason))) => Err(reason),
            Ok(Err(ConnectError::Handshake(reason))) => {
                self.handshake_warnings
                    .warn(format_args!("failed to connect to the server at {address}: {reason}"));
                Err(reason)
            }
            Err(_) => Err(format!("no response for {}s", SILENCE_TIMEOUT.as_secs())),
        }
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").field("hello", &self.pool.hello).finish_non_exhaustive()
    }
}
