//! The calling end: a pool with one connection for each server address and lane.
//!
//! Each connection has a task that dials, drives HTTP/2 and finally removes the pool entry. The
//! task outlives the call that started it, so that a caller with a short timeout still ends up with
//! a connection. The client never retries a call and applies no deadline to it.

use std::{collections::BTreeMap, fmt, net::SocketAddr, sync::Arc};

use bytes::Bytes;
use futures_util::{
    FutureExt,
    future::{BoxFuture, Shared},
};
use h2::{
    Reason, SendStream,
    client::{ResponseFuture, SendRequest},
};
use http::{Method, Request, StatusCode, Uri};
use model::Secret;
use parking_lot::Mutex;
use tokio::{sync::oneshot, time::timeout};
use tokio_util::{
    sync::{CancellationToken, DropGuard},
    task::{AbortOnDropHandle, TaskTracker},
};

use crate::{
    body::{Body, MAX_RESPONSE_BYTES, Origin},
    connection::{self, ConnectError, Established, RemoteServer},
    dial::{Dial, Io},
    error::{CallError, Rejection},
    handshake::Hello,
    keep_alive::{KeepAlive, SILENCE_TIMEOUT},
    log_limiter::LogLimiter,
    tls::{DRAIN_TIMEOUT, Tls},
    trust::{ClusterInfo, Trust, UntrustedServer},
};

/// Size limit for the response of [`Client::call_unproven`].
const MAX_UNPROVEN_BYTES: usize = 1 << 20;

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
    trust: Trust,
    entries: Mutex<BTreeMap<Key, Entry>>,
    tasks: TaskTracker,
    stop: CancellationToken,
    handshake_warnings: LogLimiter,
}

type Key = (SocketAddr, Lane);
type Connected = Result<Connection, String>;

#[derive(Clone)]
struct Connection {
    origin: Arc<Origin>,
    sender: SendRequest<Bytes>,
    server: Arc<RemoteServer>,
}

/// The servers that may receive a call.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Audience {
    Trusted,
    Any,
}

#[derive(Clone)]
struct Entry {
    /// Also the identity of the entry.
    origin: Arc<Origin>,
    sender: Shared<oneshot::Receiver<Connected>>,
}

struct OpenCall {
    server: Arc<RemoteServer>,
    origin: Arc<Origin>,
    request: SendStream<Bytes>,
    response: ResponseFuture,
}

impl Client {
    /// Creates an empty pool. It starts no task and needs no runtime.
    pub fn new(hello: Hello, dial: Arc<dyn Dial>, tls: Tls) -> Self {
        Self::with_trust(hello, dial, tls, Trust::default())
    }

    /// Creates a second pool with another TLS configuration, which trusts the same servers.
    #[must_use]
    pub fn with_tls(&self, tls: Tls) -> Self {
        let Pool { hello, dial, trust, .. } = &*self.pool;
        Self::with_trust(hello.clone(), Arc::clone(dial), tls, trust.clone())
    }

    fn with_trust(hello: Hello, dial: Arc<dyn Dial>, tls: Tls, trust: Trust) -> Self {
        let stop = CancellationToken::new();
        let _close_on_drop = Arc::new(stop.clone().drop_guard());
        let (entries, tasks, handshake_warnings) = Default::default();
        let pool = Pool { hello, dial, tls, trust, entries, tasks, stop, handshake_warnings };
        Self { pool: Arc::new(pool), _close_on_drop }
    }

    pub fn hello(&self) -> &Hello {
        &self.pool.hello
    }

    pub fn trust(&self) -> &Trust {
        &self.pool.trust
    }

    /// Sets the cluster secret. With `requires_proof`, the client and the acceptor deal only with
    /// servers that hold the secret or have a server certificate.
    pub fn set_secret(&self, secret: &Secret<String>, requires_proof: bool) {
        if self.pool.trust.set_secret(secret, requires_proof) {
            // Drop the pooled connections, because only a handshake proves the new secret to a
            // server.
            self.pool.entries.lock().clear();
        }
    }

    /// Connects to a Consul server with this agent's TLS settings, and selects one of Consul's
    /// protocols by its first byte. The caller applies the timeout.
    pub fn connect_to_consul(
        &self,
        address: SocketAddr,
        protocol: u8,
    ) -> BoxFuture<'_, std::io::Result<Box<dyn Io>>> {
        Box::pin(connection::connect_to_consul(&*self.pool.dial, &self.pool.tls, address, protocol))
    }

    /// Asks a server, trusted or not, for its cluster. Returns `None` if its release states none.
    pub fn inspect(
        &self,
        address: SocketAddr,
    ) -> BoxFuture<'_, Result<Option<ClusterInfo>, String>> {
        Box::pin(async move {
            let mut established = self.pool.connect(address).await?;
            // Exchange a ping first, because the server logs a connection that closes before HTTP/2
            // has started.
            if let Some(mut pings) = established.driver.ping_pong() {
                tokio::select! {
                    biased;
                    _ = timeout(SILENCE_TIMEOUT, pings.ping(h2::Ping::opaque())) => {}
                    _ = &mut established.driver => {}
                }
            }
            Ok(established.server.cluster)
        })
    }

    /// Like [`Self::call`], but also calls a server that is not admitted. Returns the response, and
    /// `true` if the server has shown a server certificate or the cluster secret.
    pub fn call_unproven(
        &self,
        address: SocketAddr,
        method: &'static str,
        request: Bytes,
    ) -> BoxFuture<'_, Result<(Bytes, bool), CallError>> {
        Box::pin(async move {
            let call = self.open((address, Lane::Request), method, Audience::Any).await?;
            let is_proven = self.pool.trust.is_proof(&call.server.evidence);
            let response = self.send(call, request.into()).await?;
            Ok((response.bytes_up_to(MAX_UNPROVEN_BYTES).await?, is_proven))
        })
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
    pub fn stream(
        &self,
        address: SocketAddr,
        lane: Lane,
        method: &'static str,
        body: Body,
    ) -> BoxFuture<'_, Result<Body, CallError>> {
        Box::pin(async move {
            let call = self.open((address, lane), method, Audience::Trusted).await?;
            self.send(call, body).await
        })
    }

    async fn send(&self, call: OpenCall, body: Body) -> Result<Body, CallError> {
        let OpenCall { origin, mut request, response, .. } = call;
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
    pub fn connect(&self, address: SocketAddr, lane: Lane) -> BoxFuture<'_, Result<(), CallError>> {
        Box::pin(async move { self.connection((address, lane), Audience::Trusted).await.map(drop) })
    }

    /// Returns `true` if a call would not have to wait for a connection.
    pub fn is_connected(&self, address: SocketAddr, lane: Lane) -> bool {
        let entry = self.pool.entries.lock().get(&(address, lane)).cloned();
        entry.and_then(|entry| entry.established()).is_some_and(|it| self.pool.check(&it).is_ok())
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

    async fn connection(&self, key: Key, audience: Audience) -> Result<Connection, CallError> {
        let mut entry = self.pool.entry(key);
        if let Some(connection) = entry.established() {
            if !self.pool.is_outdated(&connection, audience) {
                return Ok(connection);
            }
            self.pool.remove(key, &connection.origin);
            entry = self.pool.entry(key);
        }
        let not_sent = |reason: &str| {
            CallError::NotSent(format!("failed to connect to the server at {}: {reason}", key.0))
        };
        let connected = entry.sender.await.map_err(|_| not_sent("the agent is shutting down"))?;
        let connection = connected.map_err(|reason| not_sent(&reason))?;
        if audience == Audience::Trusted {
            self.pool.check(&connection).map_err(|reason| not_sent(&reason.to_string()))?;
        }
        Ok(connection)
    }

    async fn open(
        &self,
        key: Key,
        method: &'static str,
        audience: Audience,
    ) -> Result<OpenCall, CallError> {
        let mut is_last_attempt = false;
        loop {
            let uri = Uri::from_maybe_shared(Bytes::from(["/", method].concat()))
                .map_err(|_| Rejection::unknown_method(method))?;
            let mut head = Request::new(());
            (*head.method_mut(), *head.uri_mut()) = (Method::POST, uri);
            let Connection { origin, mut sender, server } = self.connection(key, audience).await?;
            match sender.send_request(head, false) {
                Ok((response, request)) => {
                    return Ok(OpenCall { server, origin, request, response });
                }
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
    fn established(&self) -> Option<Connection> {
        self.sender.clone().now_or_never()?.ok()?.ok()
    }
}

impl Pool {
    fn check(&self, connection: &Connection) -> Result<(), UntrustedServer> {
        self.trust.check(&connection.server.evidence, connection.server.cluster.as_ref())
    }

    /// Returns `true` if the connection should be replaced because its handshake did not prove the
    /// server. The server may have joined the cluster or received the cluster secret since then.
    fn is_outdated(&self, connection: &Connection, audience: Audience) -> bool {
        let RemoteServer { evidence, cluster, .. } = &*connection.server;
        match audience {
            Audience::Trusted => self.check(connection).is_err(),
            Audience::Any if evidence.is_void => true,
            Audience::Any => {
                cluster.is_some() && self.trust.secret().is_some() && !self.trust.is_proof(evidence)
            }
        }
    }

    fn entry(self: &Arc<Self>, key: Key) -> Entry {
        let mut entries = self.entries.lock();
        if let Some(entry) = entries.get(&key) {
            return entry.clone();
        }
        let (ready, sender) = oneshot::channel();
        let entry = Entry { origin: Origin::new(key.0, None), sender: sender.shared() };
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
        let retired = self.tls.retired();
        let Established { sender, mut driver, last_read, server } = match self.connect(key.0).await
        {
            Ok(established) => established,
            Err(reason) => {
                // Removed first, so that a caller that retries at once dials again.
                self.remove(key, origin);
                let _ = ready.send(Err(reason));
                return;
            }
        };
        if let Some(cluster) = &server.cluster {
            self.trust.observe(cluster);
        }
        let server = Arc::new(server);
        let connection =
            Connection { origin: Arc::clone(origin), sender, server: Arc::clone(&server) };
        let _ = ready.send(Ok(connection));
        let keep_alive = KeepAlive::CLIENT.run(driver.ping_pong(), last_read);
        let drained = async {
            retired.await;
            self.remove(key, origin);
            tokio::time::sleep(DRAIN_TIMEOUT).await;
        };
        tokio::select! {
            biased;
            // Only a server has exclusions.
            () = self.trust.excluded(&server.party),
                if self.hello.is_server && !server.evidence.is_void => {}
            _ = &mut driver => {}
            () = drained => {}
            reason = keep_alive => {
                let _ = origin.close_reason.set(reason);
            }
        }
        self.remove(key, origin);
    }

    async fn connect(&self, address: SocketAddr) -> Result<Established, String> {
        let Self { dial, tls, trust, hello, .. } = self;
        let connect = Box::pin(connection::connect(&**dial, tls, trust, hello, address));
        match timeout(SILENCE_TIMEOUT, connect).await {
            Ok(Ok(established)) => Ok(established),
            Ok(Err(ConnectError::Unreachable(reason))) => Err(reason),
            Ok(Err(ConnectError::Handshake(reason))) => {
                // This raises no failure, because `consul doctor` tests outgoing connections.
                self.handshake_warnings.warn_as(
                    None,
                    format_args!("failed to connect to the server at {address}: {reason}"),
                );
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
