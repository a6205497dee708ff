//! Hostile TLS clients and trust bundles, against both kinds of sidecar.

use std::sync::Arc;

use hyper_util::rt::TokioIo;
use model::PeeringToken;
use product_tests::cluster::WAIT_TIMEOUT;
use product_tests::mesh::{self, ClusterSpec, MeshCluster, Proxy, ServiceSpec};
use product_tests::scratch::Scratch;
use serde_json::json;
use tokio::runtime::Runtime;
use tokio::sync::mpsc;
use tokio_rustls::TlsConnector;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;
use tonic::transport::{Endpoint, Uri};
use wire::peering::PeeringTrustBundle;
use wire::peerstream::replication_message::{Open, Payload, Response};
use wire::peerstream::{ExchangeSecretRequest, Operation, ReplicationMessage};
use wire::type_url::TRUST_BUNDLE;
use wire::{Any, Message};
use wire_grpc::PeerStreamServiceClient;

use crate::backend::TcpBackend;
use crate::call::marker;
use crate::test_ca::{TestCa, service_uri};
use crate::tls_client::{TlsClient, assert_ends, stall, trust_domain};

const PEER_DOMAIN: &str = "beta.consul";
const BROKEN_CERTIFICATE: &str = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";

/// The dialing side of the peering `beta`, which sends only trust bundles.
struct MockPeer {
    outbound: mpsc::Sender<ReplicationMessage>,
    inbound: Streaming<ReplicationMessage>,
    runtime: Runtime,
}

impl MockPeer {
    fn dial(cluster: &MeshCluster) -> Self {
        let request = json!({"PeerName": "beta"}).to_string();
        let generate = || cluster.agent().request_json("POST", "/v1/peering/token", &request);
        let token = mesh::wait("a peering token is generated", generate);
        let token = PeeringToken::decode(token["PeeringToken"].as_str().unwrap()).unwrap();
        let config = pki::peering_client_config(&token.ca).unwrap();
        let name = pki::parse_server_name(&token.server_name).unwrap();
        let address = token.server_addresses[0].clone();
        let connector = tower::service_fn(move |_: Uri| {
            let (address, name) = (address.clone(), name.clone());
            let tls = TlsConnector::from(Arc::clone(&config));
            async move {
                let tcp = tokio::net::TcpStream::connect(address).await?;
                tls.connect(name, tcp).await.map(TokioIo::new)
            }
        });
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime = builder.worker_threads(1).enable_all().build().unwrap();
        let endpoint = Endpoint::from_shared(format!("https://{}", token.server_name)).unwrap();
        let channel = mesh::wait("the peering port accepts TLS", || {
            let connected = runtime.block_on(endpoint.connect_with_connector(connector.clone()));
            connected.map_err(|error| format!("{error:?}"))
        });
        let (outbound, frames) = mpsc::channel(8);
        let inbound = runtime.block_on(async {
            let mut client = PeerStreamServiceClient::new(channel);
            let peer_id = token.peer_id.clone();
            let establishment_secret = token.establishment_secret.expose().clone();
            let request = ExchangeSecretRequest { peer_id: peer_id.clone(), establishment_secret };
            let secret = client.exchange_secret(request).await.unwrap().into_inner().stream_secret;
            let open = Open { peer_id, stream_secret_id: secret, ..Open::default() };
            outbound.try_send(ReplicationMessage { payload: Some(Payload::Open(open)) }).unwrap();
            client.stream_resources(ReceiverStream::new(frames)).await.unwrap().into_inner()
        });
        Self { outbound, inbound, runtime }
    }

    /// Sends a trust bundle, and returns `true` if it is accepted.
    fn send_roots(&mut self, roots: &[&str]) -> bool {
        let bundle = PeeringTrustBundle {
            trust_domain: PEER_DOMAIN.into(),
            root_pe_ms: roots.iter().map(|root| (*root).to_owned()).collect(),
            ..PeeringTrustBundle::default()
        };
        let nonce = marker();
        let upsert = Response {
            nonce: nonce.clone(),
            resource_url: TRUST_BUNDLE.into(),
            resource_id: "roots".into(),
            resource: Some(Any { type_url: TRUST_BUNDLE.into(), value: bundle.encode_to_vec() }),
            operation: Operation::Upsert.into(),
            unchanged: None,
            delta: None,
        };
        let message = ReplicationMessage { payload: Some(Payload::Response(upsert)) };
        self.outbound.try_send(message).unwrap();
        self.runtime.block_on(async {
            loop {
                let frame = tokio::time::timeout(WAIT_TIMEOUT, self.inbound.message()).await;
                if let Some(Payload::Request(reply)) = frame.unwrap().unwrap().unwrap().payload
                    && reply.response_nonce == nonce
                {
                    return reply.error.is_none();
                }
            }
        })
    }
}

/// Covers mesh/M-2, mesh/M-5, mesh/E-6.
#[test]
fn sidecars_accept_each_trust_domain_only_from_its_own_roots() {
    let scratch = Scratch::new("tls").unwrap();
    let alpha = ClusterSpec::new("alpha").start(&scratch);
    let backend = TcpBackend::start("db");
    let mut sidecars = Proxy::ALL.map(|proxy| {
        let spec = ServiceSpec::new("db", backend.port).id(&format!("db-{proxy:?}"));
        let spec = spec.proxy("Config", json!({"handshake_timeout_ms": 3000}));
        alpha.start_sidecar(&alpha.register(spec), proxy)
    });
    let (peer_ca, next_ca, foreign_ca) =
        (TestCa::new("beta"), TestCa::new("next"), TestCa::new("other"));
    let mut peer = MockPeer::dial(&alpha);
    assert!(peer.send_roots(&[&peer_ca.root_pem]));
    alpha.export(&["db"], "beta");
    // Only TLS stands between any of these callers and the application.
    alpha.allow("db", &["*", "beta/*"]);
    let (local_uri, peer_uri) =
        (service_uri(&trust_domain(&alpha), "web"), service_uri(PEER_DOMAIN, "web"));
    let (local, peered) = (TlsClient::as_service(&alpha, "web"), peer_ca.client(&[&peer_uri]));
    let assert_rejected = |description: &str, client: &TlsClient, port: u16| {
        let line = marker();
        assert!(client.send(port, "db", &line).is_err(), "{description} at port {port}");
        assert!(!backend.has_received(&line), "{description} at port {port}");
    };
    let hostile = [
        (
            "a foreign CA with its own domain",
            foreign_ca.client(&[&service_uri("other.consul", "web")]),
        ),
        ("a foreign CA with the local domain", foreign_ca.client(&[&local_uri])),
        ("a foreign CA with the peer's domain", foreign_ca.client(&[&peer_uri])),
        ("the peer's CA with the local domain", peer_ca.client(&[&local_uri])),
        ("the peer's CA with both domains", peer_ca.client(&[&peer_uri, &local_uri])),
        ("the peer's CA without a URI", peer_ca.client(&[&format!("DNS={local_uri}")])),
        ("no certificate", TlsClient::anonymous()),
    ];
    let mut stalled = Vec::new();
    for sidecar in &mut sidecars {
        let port = sidecar.port;
        for client in [&local, &peered] {
            sidecar.wait("it admits a trusted caller", |_| client.call(port, "db"));
        }
        // The second is the start of a ClientHello that announces 512 bytes.
        stalled.extend([stall(port, b""), stall(port, b"\x16\x03\x01\x02\x00\x01")]);
        for (description, client) in &hostile {
            assert_rejected(description, client, port);
        }
        sidecar.wait("it admits a caller beside stalled handshakes", |_| local.call(port, "db"));
    }

    // A bundle with a broken certificate is rejected whole, and a later one still takes effect.
    let next = next_ca.client(&[&peer_uri]);
    assert!(!peer.send_roots(&[&next_ca.root_pem, BROKEN_CERTIFICATE]));
    for sidecar in &mut sidecars {
        sidecar.wait("it keeps the previous bundle", |proxy| peered.call(proxy.port, "db"));
        assert_rejected("a root from a rejected bundle", &next, sidecar.port);
    }
    assert!(peer.send_roots(&[&next_ca.root_pem]));
    for sidecar in &mut sidecars {
        sidecar.wait("it has the new bundle", |proxy| next.call(proxy.port, "db"));
        assert_rejected("a replaced root", &peered, sidecar.port);
        sidecar.assert_no_rejections();
    }
    stalled.into_iter().for_each(assert_ends);
}
