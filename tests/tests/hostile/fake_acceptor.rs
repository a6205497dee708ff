//! A mock acceptor that accepts any secret and lets the test accept or reject each stream.

use std::net::SocketAddr;
use std::sync::Arc;

use hyper::server::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::service::TowerToHyperService;
use model::{PeeringToken, Secret};
use product_tests::poll::WAIT_TIMEOUT;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_stream::wrappers::ReceiverStream;
use tonic::service::Routes;
use tonic::{Request, Response, Status, Streaming};
use wire::peerstream::{ExchangeSecretRequest, ExchangeSecretResponse, ReplicationMessage};
use wire_grpc::{PeerStreamService, PeerStreamServiceServer};

use crate::session::{Frame, PeerStreamSession};

/// Stream secret that the mock acceptor returns from every `ExchangeSecret` call.
pub(crate) const STREAM_SECRET: &str = "5f0c2a4e-stream-secret";

/// A listener that serves the peer stream gRPC service.
#[derive(Debug)]
pub(crate) struct MockAcceptor {
    pub(crate) address: SocketAddr,
    pending_streams: mpsc::Receiver<PendingStream>,
    _serving: JoinSet<()>,
}

/// An incoming stream that the test has not yet accepted or rejected. Its `Open` message has been
/// received, but no response headers have been sent.
#[derive(Debug)]
pub(crate) struct PendingStream {
    inbound: Streaming<ReplicationMessage>,
    decision_tx: oneshot::Sender<Result<mpsc::Receiver<Frame>, Status>>,
}

impl PendingStream {
    pub(crate) fn accept(self) -> PeerStreamSession {
        let (outbound, frames) = mpsc::channel(64);
        assert!(self.decision_tx.send(Ok(frames)).is_ok(), "the dialer disconnected");
        PeerStreamSession { outbound, inbound: self.inbound }
    }

    pub(crate) fn reject(self, status: Status) {
        drop(self.decision_tx.send(Err(status)));
    }
}

impl MockAcceptor {
    /// Starts an acceptor on an ephemeral port, in plaintext if `tls` is `None`.
    pub(crate) async fn start(tls: Option<Arc<ServerConfig>>) -> Self {
        Self::start_at("127.0.0.1:0", tls).await
    }

    /// Starts an acceptor on `address`.
    pub(crate) async fn start_at(address: &str, tls: Option<Arc<ServerConfig>>) -> Self {
        let listener = TcpListener::bind(address).await.unwrap();
        let address = listener.local_addr().unwrap();
        let (sender, pending_streams) = mpsc::channel(8);
        let service = PeerStreamServiceServer::new(MockPeerStreamService(sender));
        let routes = Routes::new(service.max_decoding_message_size(usize::MAX)).prepare();
        let mut serving = JoinSet::new();
        serving.spawn(serve(listener, routes, tls.map(TlsAcceptor::from)));
        Self { address, pending_streams, _serving: serving }
    }

    /// Returns a peering token that points to this acceptor.
    pub(crate) fn token(&self, ca: Vec<String>, server_name: &str) -> String {
        encode_token(&[self.address.to_string()], ca, server_name)
    }

    /// Waits for the next incoming stream.
    pub(crate) async fn next_stream(&mut self) -> PendingStream {
        timeout(WAIT_TIMEOUT, self.pending_streams.recv())
            .await
            .expect("timed out waiting for a dialer")
            .unwrap()
    }
}

/// Returns a peering token that points to `addresses`.
pub(crate) fn encode_token(addresses: &[String], ca: Vec<String>, server_name: &str) -> String {
    let token = PeeringToken {
        ca,
        server_addresses: addresses.to_vec(),
        server_name: server_name.into(),
        peer_id: "7f32665f-0c4d-2a02-de51-62f9723374da".into(),
        establishment_secret: Secret::new("8a1b7c52-establishment".into()),
        ..PeeringToken::default()
    };
    token.encode()
}

#[derive(Debug)]
struct MockPeerStreamService(mpsc::Sender<PendingStream>);

#[tonic::async_trait]
impl PeerStreamService for MockPeerStreamService {
    type StreamResourcesStream = ReceiverStream<Frame>;

    async fn exchange_secret(
        &self,
        _: Request<ExchangeSecretRequest>,
    ) -> Result<Response<ExchangeSecretResponse>, Status> {
        Ok(Response::new(ExchangeSecretResponse { stream_secret: STREAM_SECRET.into() }))
    }

    async fn stream_resources(
        &self,
        request: Request<Streaming<ReplicationMessage>>,
    ) -> Result<Response<Self::StreamResourcesStream>, Status> {
        let mut inbound = request.into_inner();
        inbound.message().await?;
        let (decision_tx, decision_rx) = oneshot::channel();
        let pending = PendingStream { inbound, decision_tx };
        self.0.send(pending).await.map_err(|_| Status::unavailable("the test is over"))?;
        let frames = decision_rx.await.map_err(|_| Status::unavailable("the test is over"))??;
        Ok(Response::new(ReceiverStream::new(frames)))
    }
}

async fn serve(listener: TcpListener, routes: Routes, tls: Option<TlsAcceptor>) {
    let mut connections = JoinSet::new();
    while let Ok((tcp, _)) = listener.accept().await {
        let service = TowerToHyperService::new(routes.clone());
        let tls = tls.clone();
        connections.spawn(async move {
            let builder = http2::Builder::new(TokioExecutor::new());
            // Ignore connection errors, because the tests observe them on the dialer's side.
            match tls {
                None => drop(builder.serve_connection(TokioIo::new(tcp), service).await),
                Some(tls) => {
                    if let Ok(stream) = tls.accept(tcp).await {
                        drop(builder.serve_connection(TokioIo::new(stream), service).await);
                    }
                }
            }
        });
    }
}
