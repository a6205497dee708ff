//! Tests every peering method with every ACL token. Only peering secrets grant access.

use std::fs;

use agent::Agent;
use futures_util::stream;
use http::uri::PathAndQuery;
use model::PeeringToken;
use tonic::{
    Code, Request, Status,
    client::Grpc,
    transport::{Channel, Endpoint},
};
use tonic_prost::ProstCodec;
use wire::peerstream::{
    ExchangeSecretRequest, ReplicationMessage,
    replication_message::{Open, Payload},
};
use wire_grpc::PeerStreamServiceClient;

use super::{ALL_RULES, TOKENS, start_default_deny};
use crate::peering;

/// Returns the names of all methods declared in the proto files.
fn declared_methods() -> Vec<String> {
    let files = fs::read_dir(project::path("crates/pure/wire/proto")).unwrap();
    let text: String =
        files.map(|file| fs::read_to_string(file.unwrap().path()).unwrap()).collect();
    let declared =
        text.lines().filter_map(|line| line.trim().strip_prefix("rpc ")?.split_once('('));
    declared.map(|(name, _)| name.to_owned()).collect()
}

pub(super) async fn connect_channel(agent: &Agent) -> Channel {
    let address = format!("http://127.0.0.1:{}", agent.config().ports.grpc.unwrap());
    Endpoint::from_shared(address).unwrap().connect().await.unwrap()
}

/// A gRPC client for one peering that sends an ACL token.
struct Dialer {
    client: PeerStreamServiceClient<Channel>,
    peer_id: String,
    token: &'static str,
}

impl Dialer {
    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if !self.token.is_empty() {
            request.metadata_mut().insert("x-consul-token", self.token.parse().unwrap());
        }
        request
    }

    async fn exchange(&mut self, secret: &str) -> Result<String, Code> {
        let (peer_id, establishment_secret) = (self.peer_id.clone(), secret.to_owned());
        let request = self.request(ExchangeSecretRequest { peer_id, establishment_secret });
        let response = self.client.exchange_secret(request).await;
        Ok(response.map_err(|status| status.code())?.into_inner().stream_secret)
    }

    async fn open(&mut self, secret: &str) -> Result<(), Code> {
        let (peer_id, stream_secret_id) = (self.peer_id.clone(), secret.to_owned());
        let payload = Some(Payload::Open(Open { peer_id, stream_secret_id, ..Open::default() }));
        let request = self.request(stream::iter([ReplicationMessage { payload }]));
        self.client.stream_resources(request).await.map(drop).map_err(|status| status.code())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn methods_require_peering_secret_not_acl_token() {
    let (agent, methods) = (start_default_deny(ALL_RULES).await, declared_methods());
    assert!(!methods.is_empty());
    for method in methods {
        for token in TOKENS {
            let generated =
                PeeringToken::decode(&peering::token(agent.server().unwrap(), "beta").await)
                    .unwrap();
            let client = PeerStreamServiceClient::new(connect_channel(&agent).await);
            let mut dialer = Dialer { client, peer_id: generated.peer_id, token };
            let secret = generated.establishment_secret.expose();
            // Try the ACL token as the secret first, then the real secret.
            let codes = match &*method {
                "ExchangeSecret" => {
                    [dialer.exchange(token).await.err(), dialer.exchange(secret).await.err()]
                }
                "StreamResources" => {
                    let secret = dialer.exchange(secret).await.unwrap();
                    [dialer.open(token).await.err(), dialer.open(&secret).await.err()]
                }
                _ => panic!("add an authorization case for {method}"),
            };
            assert_eq!(codes, [Some(Code::PermissionDenied), None], "{method} as {token:?}");
        }
    }
    agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn other_consul_grpc_services_are_unimplemented() {
    let agent = start_default_deny(ALL_RULES).await;
    for path in [
        "/hashicorp.consul.acl.ACLService/Unknown",
        "/hashicorp.consul.connectca.ConnectCAService/Sign",
        "/hashicorp.consul.resource.ResourceService/List",
        "/envoy.service.discovery.v3.AggregatedDiscoveryService/StreamAggregatedResources",
    ] {
        let mut client = Grpc::new(connect_channel(&agent).await);
        client.ready().await.unwrap();
        let codec = ProstCodec::<(), ()>::default();
        let response = client.unary(Request::new(()), PathAndQuery::from_static(path), codec).await;
        assert_eq!(response.as_ref().err().map(Status::code), Some(Code::Unimplemented), "{path}");
    }
    agent.shutdown().await;
}
