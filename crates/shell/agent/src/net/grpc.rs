//! The gRPC listeners, which serve the server's routes over plaintext or TLS HTTP/2.

use std::{io, net::IpAddr, sync::Arc, time::Duration};

use hyper::server::conn::http2;
use hyper_util::{
    rt::{TokioExecutor, TokioIo, TokioTimer},
    service::TowerToHyperService,
};
use pki::ListenerTls;
use rustls::server::Acceptor;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, TcpStream},
};
use tokio_rustls::{LazyConfigAcceptor, server::TlsStream};
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use tonic::service::Routes;

use crate::{ConnectionPermit, Connections, PrefaceTimeout};

/// First byte of a TLS handshake record.
const TLS_HANDSHAKE: u8 = 0x16;
/// Timeout that applies separately to a connection's first byte, its TLS handshake and its HTTP/2
/// preface.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Grace period for in-flight calls on shutdown.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of connections per client address that have not yet sent the HTTP/2 preface. The
/// limit is high because peers behind a gateway share one address.
const MAX_HANDSHAKES_PER_CLIENT: usize = 100;
/// Maximum number of concurrent streams per connection, as in Consul.
const MAX_STREAMS: u32 = 2_048;

/// State shared by all gRPC connections.
#[derive(Clone)]
pub(crate) struct Grpc {
    routes: Routes,
    tls: Arc<ListenerTls>,
    handshakes: Connections,
    /// HTTP/2 keepalive interval and timeout.
    keepalive: [Duration; 2],
    tasks: TaskTracker,
    stopping: CancellationToken,
}

impl Grpc {
    pub(crate) fn new(
        routes: Routes,
        tls: Arc<ListenerTls>,
        performance: &config::Performance,
        tasks: TaskTracker,
        stopping: CancellationToken,
    ) -> Self {
        let handshakes = Connections::default();
        let keepalive = [performance.grpc_keepalive_interval, performance.grpc_keepalive_timeout];
        let routes = routes.prepare();
        Self { routes, tls, handshakes, keepalive, tasks, stopping }
    }

    /// Accepts connections until the agent stops. Unless `tls_only`, both plaintext and TLS are
    /// accepted.
    pub(crate) fn serve(&self, listener: TcpListener, tls_only: bool) {
        let this = self.clone();
        self.tasks.spawn(async move {
            loop {
                let accepted = tokio::select! {
                    accepted = listener.accept() => accepted,
                    () = this.stopping.cancelled() => return,
                };
                match accepted {
                    Ok((stream, client)) => this.spawn_connection(stream, client.ip(), tls_only),
                    Err(error) => {
                        tracing::warn!(%error, "failed to accept a gRPC connection");
                        // The likely cause is file descriptor exhaustion, so back off before
                        // retrying.
                        tokio::time::sleep(Duration::from_millis(100)).await;
                    }
                }
            }
        });
    }

    fn spawn_connection(&self, stream: TcpStream, client: IpAddr, tls_only: bool) {
        let this = self.clone();
        let Some(permit) = this.handshakes.try_acquire(client, MAX_HANDSHAKES_PER_CLIENT) else {
            tracing::debug!(%client, "gRPC connection dropped: too many pending handshakes from this client");
            return;
        };
        self.tasks.spawn(async move {
            if let Err(error) = this.serve_connection(stream, permit, tls_only).await {
                tracing::debug!(%error, "gRPC connection ended");
            }
        });
    }

    async fn serve_connection(
        &self,
        stream: TcpStream,
        permit: ConnectionPermit,
        tls_only: bool,
    ) -> io::Result<()> {
        // This fails only if the client has already disconnected, which the reads below detect.
        let _ = stream.set_nodelay(true);
        let mut first = [0];
        let Some(peeked) = self.with_handshake_timeout(stream.peek(&mut first)).await? else {
            return Ok(());
        };
        if peeked == 0 {
            return Ok(());
        }
        if !tls_only && first[0] != TLS_HANDSHAKE {
            return self.serve_http2(stream, permit).await;
        }
        match self.with_handshake_timeout(self.accept_tls(stream)).await? {
            Some(stream) => self.serve_http2(stream, permit).await,
            None => Ok(()),
        }
    }

    /// Performs the TLS handshake. SNI selects the certificate and whether a client certificate is
    /// required.
    async fn accept_tls(&self, stream: TcpStream) -> io::Result<TlsStream<TcpStream>> {
        let hello = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
        let config = self.tls.grpc(hello.client_hello().server_name());
        hello.into_stream(config).await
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

    async fn serve_http2<S>(&self, stream: S, permit: ConnectionPermit) -> io::Result<()>
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let [interval, timeout] = self.keepalive;
        let mut builder = http2::Builder::new(TokioExecutor::new());
        builder
            .timer(TokioTimer::new())
            .keep_alive_interval(interval)
            .keep_alive_timeout(timeout)
            .max_concurrent_streams(MAX_STREAMS);
        let service = TowerToHyperService::new(self.routes.clone());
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
