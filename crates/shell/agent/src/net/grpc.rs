//! The gRPC listeners, which serve xDS and the server's routes over plaintext or TLS HTTP/2.

pub(crate) mod admission;
mod authority;
pub(crate) mod availability;
pub(crate) mod limits;
mod status_message;

use std::{
    io,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use futures_util::TryFutureExt;
use hyper::{body::Incoming, server::conn::http2, service::service_fn};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use pki::ListenerTls;
use rpc::budget::Budget;
use rustls::server::Acceptor;
use throttle::KeyedLogThrottle;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite},
    time::{Instant, timeout_at},
};
use tokio_rustls::{LazyConfigAcceptor, server::TlsStream};
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use tonic::{body::Body, service::Routes};
use tower::ServiceExt;

use self::{
    authority::AuthorityFilter,
    limits::{Connection, Limits, Metered},
};
use super::{listeners::Listener, rewound::Rewound};
use crate::{ConnectionPermit, Connections, PrefaceTimeout, system::open_files};

/// First byte of a TLS handshake record.
const TLS_HANDSHAKE: u8 = 0x16;
/// Timeout that applies separately to a connection's first byte, its TLS handshake and its HTTP/2
/// preface.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Time for which a standby holds a peer's handshake. Consul's dialer waits for 20 s.
const PEER_HOLD: Duration = Duration::from_secs(19);
/// Grace period for in-flight calls on shutdown.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of connections per client address that have not yet sent the HTTP/2 preface. The
/// limit is high because peers behind a gateway share one address.
const MAX_HANDSHAKES_PER_CLIENT: usize = 100;
/// Maximum number of concurrent streams per connection, as in Consul.
const MAX_STREAMS: u32 = 2_048;
/// The address under which all clients of Unix sockets are counted.
const UNIX_CLIENT: IpAddr = IpAddr::V4(Ipv4Addr::UNSPECIFIED);

trait Transport: AsyncRead + AsyncWrite + Unpin + Send + 'static {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> Transport for S {}

/// The request extension that describes a request's connection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct GrpcClient {
    pub(crate) ip: IpAddr,
    /// `true` if a server presented its peering certificate.
    pub(crate) has_peering_certificate: bool,
    /// `true` if the client runs on this machine.
    pub(crate) is_local: bool,
    /// `true` if the client presented a certificate that `verify_incoming` accepted.
    pub(crate) is_verified: bool,
    pub(crate) has_tls: bool,
    /// The address at which the connection arrived; `None` for a Unix socket.
    pub(crate) local_address: Option<SocketAddr>,
}

impl GrpcClient {
    const fn new(ip: IpAddr, is_local: bool, local_address: Option<SocketAddr>) -> Self {
        Self {
            ip,
            has_peering_certificate: false,
            is_local,
            is_verified: false,
            has_tls: false,
            local_address,
        }
    }
}

/// State shared by all gRPC connections.
#[derive(Clone)]
pub(crate) struct Grpc {
    routes: Routes,
    tls: Arc<ListenerTls>,
    is_server: bool,
    server: Option<server::Server>,
    handshakes: Connections,
    limits: Limits,
    warnings: Arc<KeyedLogThrottle>,
    /// HTTP/2 keepalive interval and timeout.
    keepalive: [Duration; 2],
    tasks: TaskTracker,
    stopping: CancellationToken,
}

impl Grpc {
    pub(crate) fn new(
        routes: Routes,
        tls: Arc<ListenerTls>,
        config: &config::AgentConfig,
        memory: Budget,
        tasks: TaskTracker,
        stopping: CancellationToken,
    ) -> Self {
        let handshakes = Connections::default();
        let is_server = config.server;
        let performance = &config.performance;
        let keepalive = [performance.grpc_keepalive_interval, performance.grpc_keepalive_timeout];
        let routes = routes.prepare();
        let limits = Limits::new(open_files::limit(), memory);
        let warnings = Arc::default();
        Self {
            routes,
            tls,
            is_server,
            server: None,
            handshakes,
            limits,
            warnings,
            keepalive,
            tasks,
            stopping,
        }
    }

    /// Makes peers wait while `server` is a standby.
    pub(crate) fn with_server(self, server: Option<&server::Server>) -> Self {
        Self { server: server.cloned(), ..self }
    }

    /// Accepts connections until the agent stops. Unless `tls_only`, both plaintext and TLS are
    /// accepted.
    pub(crate) fn serve(&self, listener: Listener, tls_only: bool) {
        let this = self.clone();
        self.tasks.spawn(async move {
            while let Some(accepted) =
                this.stopping.run_until_cancelled(this.accept(&listener, tls_only)).await
            {
                if let Err(error) = accepted {
                    tracing::warn!(%error, "failed to accept a gRPC connection");
                    // The likely cause is file descriptor exhaustion, so back off before retrying.
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            }
        });
    }

    async fn accept(&self, listener: &Listener, tls_only: bool) -> io::Result<()> {
        match listener {
            Listener::Tcp(listener) => {
                let (stream, client) = listener.accept().await?;
                // This fails only if the client has already disconnected, which a read detects.
                let _ = stream.set_nodelay(true);
                let ip = client.ip();
                let local = stream.local_addr().ok();
                let is_local =
                    ip.to_canonical().is_loopback() || local.is_some_and(|local| local.ip() == ip);
                self.spawn_connection(stream, GrpcClient::new(ip, is_local, local), tls_only);
            }
            Listener::Unix(listener) => {
                let client = GrpcClient::new(UNIX_CLIENT, true, None);
                self.spawn_connection(listener.accept().await?.0, client, tls_only);
            }
        }
        Ok(())
    }

    fn spawn_connection(&self, stream: impl Transport, client: GrpcClient, tls_only: bool) {
        let this = self.clone();
        let Some(permit) = this.handshakes.try_acquire(client.ip, MAX_HANDSHAKES_PER_CLIENT) else {
            tracing::debug!(client = %client.ip, "gRPC connection dropped: too many pending handshakes from this client");
            return;
        };
        let Some(connection) = self.limits.admit(client.ip) else {
            return self.warn(
                "gRPC connection dropped: gRPC uses 3/4 of the open file limit; raise the limit",
                client,
            );
        };
        self.tasks.spawn(async move {
            let stream = Metered(stream, Arc::clone(&connection));
            tokio::select! {
                result = this.serve_connection(stream, client, permit, tls_only) => {
                    if let Err(error) = result {
                        tracing::debug!(%error, "gRPC connection ended");
                    }
                }
                () = connection.revoked.cancelled() => this.warn(
                    "gRPC connection closed: too many unauthorized connections or requests",
                    client,
                ),
            }
        });
    }

    fn warn(&self, message: &str, client: GrpcClient) {
        if self.warnings.is_due(message, Instant::now()) {
            tracing::warn!(client = %client.ip, "{message}");
        }
    }

    async fn serve_connection(
        &self,
        mut stream: Metered<impl Transport>,
        mut client: GrpcClient,
        permit: ConnectionPermit,
        tls_only: bool,
    ) -> io::Result<()> {
        let Some(first) = self.with_handshake_timeout(stream.read_u8()).await? else {
            return Ok(());
        };
        let connection = Arc::clone(&stream.1);
        let stream = Rewound::new(first, stream);
        let stream: Box<dyn Transport> = if !tls_only && first != TLS_HANDSHAKE {
            Box::new(stream)
        } else {
            // Boxed, so that the handshake's state is freed once it has finished.
            match Box::pin(self.stopping.run_until_cancelled(self.accept_tls(stream)))
                .await
                .transpose()?
            {
                Some((stream, has_peering_certificate)) => {
                    client.has_peering_certificate = has_peering_certificate;
                    client.has_tls = true;
                    client.is_verified = stream.get_ref().1.peer_certificates().is_some();
                    Box::new(stream)
                }
                None => return Ok(()),
            }
        };
        self.serve_http2(stream, client, permit, connection).await
    }

    /// Performs the TLS handshake. On a server, SNI selects the certificate and whether a client
    /// certificate is required. Also returns `true` if the peering certificate was presented.
    async fn accept_tls<S: Transport>(&self, stream: S) -> io::Result<(TlsStream<S>, bool)> {
        let mut deadline = Instant::now() + HANDSHAKE_TIMEOUT;
        let hello =
            timeout_at(deadline, LazyConfigAcceptor::new(Acceptor::default(), stream)).await??;
        let is_peer = hello.client_hello().server_name().is_some_and(|it| it.contains(".peering."));
        // Hold a peer's handshake until this standby serves. Rejecting it would permanently
        // lengthen the backoff of Consul's dialer.
        if let Some(server) =
            self.server.as_ref().filter(|it| is_peer && !it.standby().is_serving())
        {
            let ready = async {
                server.standby().serving().await;
                while !server.certificate().is_ready() {
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
            };
            tokio::time::timeout(PEER_HOLD, ready).await?;
            deadline = Instant::now() + HANDSHAKE_TIMEOUT;
        }
        let (config, is_peering) = {
            let hello = hello.client_hello();
            // A client agent has no peers, so no name exempts a caller from `verify_incoming`.
            let name = hello.server_name().filter(|_| self.is_server);
            (self.tls.grpc(name), self.is_server && self.tls.uses_peering_certificate(name))
        };
        Ok((timeout_at(deadline, hello.into_stream(config)).await??, is_peering))
    }

    /// Runs a handshake step with a timeout. Returns `None` if the agent stops.
    async fn with_handshake_timeout<T>(
        &self,
        step: impl Future<Output = io::Result<T>>,
    ) -> io::Result<Option<T>> {
        tokio::select! {
            result = tokio::time::timeout(HANDSHAKE_TIMEOUT, step) => Ok(Some(result??)),
            () = self.stopping.cancelled() => Ok(None),
        }
    }

    async fn serve_http2(
        &self,
        stream: Box<dyn Transport>,
        client: GrpcClient,
        permit: ConnectionPermit,
        connection: Arc<Connection>,
    ) -> io::Result<()> {
        let [interval, timeout] = self.keepalive;
        let mut builder = http2::Builder::new(TokioExecutor::new());
        builder
            .timer(TokioTimer::new())
            .keep_alive_interval(interval)
            .keep_alive_timeout(timeout)
            .max_concurrent_streams(MAX_STREAMS);
        let routes = self.routes.clone();
        let service = service_fn(move |mut request: http::Request<Incoming>| {
            request.extensions_mut().insert(client);
            if let Some(address) = client.local_address {
                request.extensions_mut().insert(server::LocalPort(address.port()));
            }
            let routes = routes.clone();
            let call = connection.begin_call();
            call.serve(request.map(Body::new), move |request| routes.oneshot(request))
                .map_ok(status_message::unescape)
        });
        let stream = AuthorityFilter::new(stream);
        let stream = PrefaceTimeout::new(HANDSHAKE_TIMEOUT, stream, Some(permit));
        let connection = builder.serve_connection(TokioIo::new(stream), service);
        let mut connection = std::pin::pin!(connection);
        tokio::select! {
            result = connection.as_mut() => return result.map_err(io::Error::other),
            () = self.stopping.cancelled() => connection.as_mut().graceful_shutdown(),
        }
        // Streams can stay open indefinitely, so bound the wait.
        match tokio::time::timeout(DRAIN_TIMEOUT, connection.as_mut()).await {
            Ok(result) => result.map_err(io::Error::other),
            Err(_) => Ok(()),
        }
    }
}
