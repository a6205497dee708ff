//! A mock dialer that connects over TLS using the address and server name in a peering token.

use std::time::Instant;

use hyper_util::rt::TokioIo;
use model::PeeringToken;
use product_tests::poll::WAIT_TIMEOUT;
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio_rustls::TlsConnector;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use tonic::transport::{Channel, Endpoint, Uri};
use wire::peerstream::replication_message::{Open, Payload};
use wire::peerstream::{ExchangeSecretRequest, ReplicationMessage};
use wire_grpc::PeerStreamServiceClient;

use crate::session::PeerStreamSession;

/// Connects to the token's first server address.
pub(crate) async fn connect_client(token: &PeeringToken) -> PeerStreamServiceClient<Channel> {
    try_connect(token).await.unwrap()
}

async fn try_connect(token: &PeeringToken) -> Result<PeerStreamServiceClient<Channel>, String> {
    let address = token.server_addresses[0].clone();
    let config = pki::peering_client_config(&token.ca).unwrap();
    let name = pki::parse_server_name(&token.server_name).unwrap();
    let uri: Uri = format!("https://{}", token.server_name).parse().unwrap();
    let target = address.clone();
    let connector = tower::service_fn(move |_: Uri| {
        let (address, config, name) = (target.clone(), config.clone(), name.clone());
        async move {
            let tcp = TcpStream::connect(address).await?;
            let tls = TlsConnector::from(config).connect(name, tcp).await?;
            Ok::<_, std::io::Error>(TokioIo::new(tls))
        }
    });
    let endpoint = Endpoint::from(uri.clone()).origin(uri);
    let channel = endpoint.connect_with_connector(connector).await;
    let channel = channel.map_err(|error| format!("{address}: {error:?}"))?;
    Ok(PeerStreamServiceClient::new(channel).max_decoding_message_size(usize::MAX))
}

/// Exchanges the token's establishment secret for a stream secret.
pub(crate) async fn exchange_secret(token: &PeeringToken) -> Result<String, Status> {
    let request = ExchangeSecretRequest {
        peer_id: token.peer_id.clone(),
        establishment_secret: token.establishment_secret.expose().clone(),
    };
    let reply = connect_client(token).await.exchange_secret(request).await?;
    Ok(reply.into_inner().stream_secret)
}

/// Exchanges the token's secret and opens a stream.
pub(crate) async fn dial(token: &PeeringToken) -> PeerStreamSession {
    let secret = exchange_secret(token).await.unwrap();
    open_stream(token, &token.peer_id, &secret).await.unwrap()
}

/// Opens a stream to the token's server with the given peer ID and secret.
pub(crate) async fn open_stream(
    token: &PeeringToken,
    id: &str,
    secret: &str,
) -> Result<PeerStreamSession, Status> {
    // After startup, the peering port may be open before its certificate is issued.
    let deadline = Instant::now() + WAIT_TIMEOUT;
    let mut client = loop {
        match try_connect(token).await {
            Ok(client) => break client,
            Err(error) if Instant::now() > deadline => panic!("{error}"),
            Err(_) => tokio::task::yield_now().await,
        }
    };
    let (outbound, frames) = mpsc::channel(64);
    let open = Open { peer_id: id.into(), stream_secret_id: secret.into(), ..Open::default() };
    let open = ReplicationMessage { payload: Some(Payload::Open(open)) };
    outbound.try_send(Ok(open)).unwrap();
    let requests = ReceiverStream::new(frames).filter_map(Result::ok);
    let inbound = client.stream_resources(requests).await?.into_inner();
    Ok(PeerStreamSession { outbound, inbound })
}
