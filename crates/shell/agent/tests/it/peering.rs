//! Tests of two peered clusters in one process, connected over real sockets. They cover token
//! generation, establishment, exporting and unexporting services, and deletion.

use agent::Agent;
use model::{
    Caller, CheckStatus, ConfigEntry, HealthCheck, Node, NodeService, PeeringState, Scope, Secret,
    Tenancy, catalog::Registration,
};
use product_tests::{poll::WAIT_TIMEOUT, ports};
use serde_json::json;
use server::{DeletePeering, Establish, GenerateToken, ReadOptions, RpcError, Server};
use state::{Command, ServiceQuery, query};
use tokio::time::Instant;
use wire::peerstream::ExchangeSecretRequest;

pub(super) const EXTERNAL_NODE: &str = "external";

pub(super) fn free_port() -> String {
    ports::free_port().to_string()
}

pub(super) async fn start(datacenter: &str) -> Agent {
    start_with_grpc(datacenter, "-1").await
}

pub(super) async fn start_with_grpc(datacenter: &str, grpc: &str) -> Agent {
    start_with(datacenter, &["-grpc-port", grpc]).await
}

/// Starts an agent with these additional flags.
pub(super) async fn start_with(datacenter: &str, flags: &[&str]) -> Agent {
    let (grpc_tls, server) = (free_port(), free_port());
    let node = format!("{datacenter}-node");
    let mut argv = vec![
        "-dev",
        "-http-port=-1",
        "-dns-port=-1",
        "-datacenter",
        datacenter,
        "-node",
        &node,
        "-grpc-tls-port",
        &grpc_tls,
        "-server-port",
        &server,
    ];
    argv.extend(flags);
    let args = config::parse_args(&argv).unwrap();
    let (mut config, _) = agent::load(&args).unwrap();
    ports::use_ephemeral([&mut config.cluster.rpc_bind, &mut config.cluster.serf_lan_bind]);
    let (agent, _) = Agent::start(args, config).await.unwrap();
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while agent.server().unwrap().wait_ready().await.is_err()
        || agent.server().unwrap().store().ca_state().is_none()
        || !agent.server().unwrap().certificate().is_ready()
    {
        assert!(Instant::now() < deadline, "timed out waiting for the server to become ready");
        tokio::task::yield_now().await;
    }
    agent
}

/// Returns a node without an agent, for rows that a test writes directly to the catalog. On the
/// agent's own node, anti-entropy would delete them at the next full sync.
pub(super) fn external_node(server: &Server) -> Node {
    Node { id: "".into(), node: EXTERNAL_NODE.into(), ..server.local_node() }
}

pub(super) async fn register(server: &Server, id: &str, status: CheckStatus) {
    let mut check = HealthCheck::new(EXTERNAL_NODE.into(), format!("c-{id}").into());
    check.service_id = id.into();
    check.status = status.into();
    let registration = Registration {
        scope: Scope::default(),
        node: external_node(server),
        skip_node_update: false,
        service: Some(NodeService { port: 80, ..NodeService::new(id.into(), "web".into()) }),
        checks: vec![check],
    };
    server.cluster().command(&Caller::Server, Command::Register(registration)).await.unwrap();
}

pub(super) async fn export(server: &Server, services: serde_json::Value) {
    let json = json!({"Kind": "exported-services", "Services": services});
    let mut entry = ConfigEntry::decode(&json).unwrap();
    entry.normalize().unwrap();
    let command = Command::ConfigPut { tenancy: Tenancy::default(), entry, cas: None };
    server.cluster().command(&Caller::Server, command).await.unwrap();
}

pub(super) fn web_exported_to(peer: &str) -> serde_json::Value {
    json!([{"Name": "web", "Consumers": [{"Peer": peer}]}])
}

/// Runs blocking queries until the imported instances of `web` match `expected`.
pub(super) async fn wait_for_web(server: &Server, peer: &str, expected: &[(&str, CheckStatus)]) {
    let query = ServiceQuery {
        scope: Scope::peer("default", peer),
        namespace: "default".into(),
        name: "web".into(),
        connect: false,
        tags: Vec::new(),
    };
    let deadline = Instant::now() + WAIT_TIMEOUT;
    let mut min_index = 0;
    loop {
        let options = ReadOptions { min_index, wait: WAIT_TIMEOUT, ..ReadOptions::default() };
        let read = server.cluster().query(&Caller::Server, &query, options).await.unwrap();
        let rows = read.result.value();
        let found: Vec<(&str, CheckStatus)> =
            rows.iter().map(|row| (&*row.service.id, row.status())).collect();
        if found == expected {
            return;
        }
        assert!(Instant::now() < deadline, "{peer}: still {found:?}, not {expected:?}");
        min_index = read.index;
    }
}

pub(super) async fn wait_for_state(server: &Server, name: &str, expected: Option<PeeringState>) {
    let query = query::PeeringGet { partition: "default".into(), name: name.into() };
    let deadline = Instant::now() + WAIT_TIMEOUT;
    loop {
        let read =
            server.cluster().query(&Caller::Server, &query, ReadOptions::default()).await.unwrap();
        let row = read.result.into_value();
        let state = row.map(|row| row.peering.state);
        if state == expected {
            return;
        }
        assert!(Instant::now() < deadline, "{name}: still {state:?}, not {expected:?}");
        tokio::task::yield_now().await;
    }
}

pub(super) async fn token(server: &Server, peer: &str) -> String {
    let request = GenerateToken {
        peer_name: peer.into(),
        partition: "default".into(),
        meta: Default::default(),
        server_external_addresses: Vec::new(),
        expires_in: None,
        group: None,
    };
    server.cluster().operate(&Caller::Server, request).await.unwrap().token.expose().clone()
}

pub(super) async fn establish(server: &Server, peer: &str, token: &str) -> Result<(), RpcError> {
    let request = Establish {
        peer_name: peer.into(),
        partition: "default".into(),
        peering_token: Secret::new(token.to_owned()),
        meta: Default::default(),
        one_way: false,
        group: None,
    };
    server.cluster().operate(&Caller::Server, request).await
}

pub(super) async fn peer_clusters(alpha: &Server, beta: &Server) {
    let token = token(alpha, "beta").await;
    establish(beta, "alpha", &token).await.unwrap();
    wait_for_state(alpha, "beta", Some(PeeringState::Active)).await;
    wait_for_state(beta, "alpha", Some(PeeringState::Active)).await;
}

/// Covers peering/T-15 in `tests/inventory/peering.md`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn services_replicate_both_ways_until_removed() {
    let (one, two) = (start("dc1").await, start("dc2").await);
    let (alpha, beta) = (one.server().unwrap(), two.server().unwrap());
    peer_clusters(alpha, beta).await;

    use CheckStatus::{Critical, Passing};
    for (from, to, to_name, from_name) in
        [(alpha, beta, "beta", "alpha"), (beta, alpha, "alpha", "beta")]
    {
        register(from, "web-1", Passing).await;
        export(from, web_exported_to(to_name)).await;
        wait_for_web(to, from_name, &[("web-1", Passing)]).await;
        register(from, "web-2", Critical).await;
        wait_for_web(to, from_name, &[("web-1", Passing), ("web-2", Critical)]).await;
        register(from, "web-2", Passing).await;
        wait_for_web(to, from_name, &[("web-1", Passing), ("web-2", Passing)]).await;
    }
    export(alpha, json!([])).await;
    wait_for_web(beta, "alpha", &[]).await;
    wait_for_web(alpha, "beta", &[("web-1", Passing), ("web-2", Passing)]).await;

    let delete = DeletePeering { partition: "default".into(), name: "alpha".into() };
    beta.cluster().operate(&Caller::Server, delete).await.unwrap();
    wait_for_state(beta, "alpha", None).await;
    wait_for_state(alpha, "beta", Some(PeeringState::Terminated)).await;
    wait_for_web(alpha, "beta", &[]).await;
    let delete = DeletePeering { partition: "default".into(), name: "beta".into() };
    alpha.cluster().operate(&Caller::Server, delete).await.unwrap();
    wait_for_state(alpha, "beta", None).await;
    one.shutdown().await;
    two.shutdown().await;
}

/// Covers peering/I-23 in `tests/inventory/peering.md`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn names_can_peer_again_after_acceptor_deletes() {
    let (one, two) = (start("dc1").await, start("dc2").await);
    let (alpha, beta) = (one.server().unwrap(), two.server().unwrap());
    for _ in 0..2 {
        peer_clusters(alpha, beta).await;
        let delete = DeletePeering { partition: "default".into(), name: "beta".into() };
        alpha.cluster().operate(&Caller::Server, delete).await.unwrap();
        wait_for_state(alpha, "beta", None).await;
        wait_for_state(beta, "alpha", Some(PeeringState::Terminated)).await;
    }
    one.shutdown().await;
    two.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reestablishing_with_other_cluster_ends_old_stream() {
    let (one, two, three) = (start("dc1").await, start("dc2").await, start("dc3").await);
    let (alpha, beta, gamma) =
        (one.server().unwrap(), two.server().unwrap(), three.server().unwrap());
    peer_clusters(alpha, beta).await;
    register(alpha, "web-a", CheckStatus::Passing).await;
    export(alpha, web_exported_to("beta")).await;
    wait_for_web(beta, "alpha", &[("web-a", CheckStatus::Passing)]).await;

    register(gamma, "web-c", CheckStatus::Passing).await;
    export(gamma, web_exported_to("beta")).await;
    let token = token(gamma, "beta").await;
    establish(beta, "alpha", &token).await.unwrap();
    // The first cluster's next message is rejected, which ends its stream.
    register(alpha, "web-b", CheckStatus::Passing).await;
    wait_for_web(beta, "alpha", &[("web-c", CheckStatus::Passing)]).await;
    wait_for_state(beta, "alpha", Some(PeeringState::Active)).await;
    for agent in [one, two, three] {
        agent.shutdown().await;
    }
}

/// Covers peering/T-40 in `tests/inventory/peering.md`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_secrets_never_reach_the_raft_log() {
    let grpc = free_port();
    let agent = start_with_grpc("dc1", &grpc).await;
    let valid_token = token(agent.server().unwrap(), "beta").await;
    let id = model::PeeringToken::decode(&valid_token).unwrap().peer_id;
    let endpoint = tonic::transport::Endpoint::from_shared(format!("http://127.0.0.1:{grpc}"));
    let channel = endpoint.unwrap().connect().await.unwrap();
    let mut client = wire_grpc::PeerStreamServiceClient::new(channel);
    // A new server's startup writes also advance the index, so repeat the attempts until a round
    // completes without any write.
    for round in 1.. {
        let before = agent.server().unwrap().store().index();
        for (peer_id, secret, code) in [
            (id.as_str(), "wrong", tonic::Code::PermissionDenied),
            (id.as_str(), "", tonic::Code::PermissionDenied),
            ("7a8f9d6e-0000-4000-8000-000000000000", "wrong", tonic::Code::PermissionDenied),
            ("no uuid", "wrong", tonic::Code::Internal),
        ] {
            let request = ExchangeSecretRequest {
                peer_id: peer_id.to_owned(),
                establishment_secret: secret.to_owned(),
            };
            let error = client.exchange_secret(request).await.unwrap_err();
            assert_eq!(error.code(), code, "{peer_id}: {}", error.message());
        }
        if agent.server().unwrap().store().index() == before {
            break;
        }
        assert!(round < 10, "invalid secrets must not grow the Raft log");
    }
    drop(client);
    agent.shutdown().await;
}

/// Covers peering/T-30 and peering/T-31 in `tests/inventory/peering.md`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn active_state_is_reported_but_not_stored() {
    let (one, two) = (start("dc1").await, start("dc2").await);
    peer_clusters(one.server().unwrap(), two.server().unwrap()).await;
    for (agent, stored) in [(&one, PeeringState::Pending), (&two, PeeringState::Establishing)] {
        let rows = agent.server().unwrap().store().all_peerings();
        assert_eq!(rows[0].peering.state, stored);
    }
    one.shutdown().await;
    two.shutdown().await;
}

/// An accepting peering cannot be turned into a dialing one with the other cluster's token.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn accepting_peering_cannot_become_dialer() {
    let (one, two) = (start("dc1").await, start("dc2").await);
    peer_clusters(one.server().unwrap(), two.server().unwrap()).await;
    let reverse_token = token(two.server().unwrap(), "other").await;
    let error =
        establish(one.server().unwrap(), "beta", &reverse_token).await.unwrap_err().to_string();
    assert!(error.contains("there is an existing peering expecting to be dialed"), "{error}");
    one.shutdown().await;
    two.shutdown().await;
}
