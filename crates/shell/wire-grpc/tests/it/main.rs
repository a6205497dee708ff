//! Tests the client against the server over an in-memory connection.

use std::io;
use std::pin::Pin;

use hyper_util::rt::TokioIo;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_stream::{Stream, StreamExt};
use tonic::transport::{Channel, Endpoint, Server};
use tonic::{Code, Request, Response, Status, Streaming};
use wire::peerstream::replication_message::{Heartbeat, Open, Payload};
use wire::peerstream::{ExchangeSecretRequest, ExchangeSecretResponse, ReplicationMessage};
use wire_grpc::{
    MAX_MESSAGE_BYTES, PeerStreamService, PeerStreamServiceClient, PeerStreamServiceServer,
};

/// A stub acceptor that replies to an `Open` message with a heartbeat, and accepts one fixed
/// establishment secret.
struct Acceptor;

#[tonic::async_trait]
impl PeerStreamService for Acceptor {
    type StreamResourcesStream =
        Pin<Box<dyn Stream<Item = Result<ReplicationMessage, Status>> + Send>>;

    async fn stream_resources(
        &self,
        request: Request<Streaming<ReplicationMessage>>,
    ) -> Result<Response<Self::StreamResourcesStream>, Status> {
        let mut frames = request.into_inner();
        // Like Consul, send no response headers until the `Open` message has arrived (`peering/T-4`
        // in `tests/inventory/peering.md`).
        let first = frames.message().await?.and_then(|frame| frame.payload);
        let Some(Payload::Open(_)) = first else {
            return Err(Status::invalid_argument("first message must be Open"));
        };
        let heartbeat =
            ReplicationMessage { payload: Some(Payload::Heartbeat(Heartbeat::default())) };
        Ok(Response::new(Box::pin(tokio_stream::once(Ok(heartbeat)))))
    }

    async fn exchange_secret(
        &self,
        request: Request<ExchangeSecretRequest>,
    ) -> Result<Response<ExchangeSecretResponse>, Status> {
        match request.into_inner().establishment_secret.as_str() {
            "first" => Ok(Response::new(ExchangeSecretResponse { stream_secret: "second".into() })),
            _ => Err(Status::permission_denied("invalid peering establishment secret")),
        }
    }
}

async fn connect() -> PeerStreamServiceClient<Channel> {
    let (ours, theirs) = tokio::io::duplex(64 * 1024);
    let service =
        PeerStreamServiceServer::new(Acceptor).max_decoding_message_size(MAX_MESSAGE_BYTES);
    tokio::spawn(
        Server::builder().add_service(service).serve_with_incoming(tokio_stream::once(Ok::<
            _,
            io::Error,
        >(
            theirs
        ))),
    );
    let mut ours = Some(ours);
    let connector = tower::service_fn(move |_| {
        let connection = ours.take().ok_or_else(|| io::Error::other("one connection only"));
        async move { connection.map(TokioIo::new) }
    });
    let endpoint = Endpoint::from_static("http://peer.example");
    let channel = endpoint.connect_with_connector(connector).await.expect("a connection");
    PeerStreamServiceClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES)
}

/// Covers `peering/T-4` in `tests/inventory/peering.md`: the acceptor sends its response
/// headers only after it receives the `Open` message.
#[tokio::test]
async fn stream_carries_frames_both_ways() {
    let mut client = connect().await;
    let (send, receive) = mpsc::channel(4);
    let open = ReplicationMessage { payload: Some(Payload::Open(Open::default())) };
    // Queue the `Open` message before awaiting the call. The server waits for that message before
    // it responds, so the reverse order would deadlock.
    send.send(open).await.expect("room");
    let response = client.stream_resources(ReceiverStream::new(receive)).await.expect("a stream");
    let frame = response.into_inner().next().await.expect("a frame").expect("no error");
    assert_eq!(frame.payload, Some(Payload::Heartbeat(Heartbeat::default())));
}

#[tokio::test]
async fn errors_preserve_status_code_and_message() {
    let mut client = connect().await;
    let known =
        ExchangeSecretRequest { establishment_secret: "first".into(), ..Default::default() };
    let response = client.exchange_secret(known).await.expect("accepted");
    assert_eq!(response.into_inner().stream_secret, "second");

    let refused = client.exchange_secret(ExchangeSecretRequest::default()).await;
    let status = refused.expect_err("refused");
    assert_eq!(status.code(), Code::PermissionDenied);
    assert_eq!(status.message(), "invalid peering establishment secret");
}

#[test]
fn service_name_matches_consul() {
    use wire_grpc::peer_stream::peer_stream_service_server::SERVICE_NAME;
    assert_eq!(SERVICE_NAME, "hashicorp.consul.internal.peerstream.PeerStreamService");
}
