//! Tests of the contents of peering tokens and the effects of regenerating them.

use model::{Caller, CheckStatus, PeeringState, PeeringToken};
use server::GenerateToken;

use crate::peering::{
    establish, export, free_port, peer_clusters, register, start, start_with, start_with_grpc,
    token, wait_for_state, wait_for_web, web_exported_to,
};

/// Covers peering/T-16 in `tests/inventory/peering.md`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn token_has_roots_and_server_name_despite_plain_port() {
    let agent = start_with_grpc("dc1", &free_port()).await;
    let token = PeeringToken::decode(&token(agent.server().unwrap(), "beta").await).unwrap();
    let port = agent.config().ports.grpc_tls.unwrap();
    assert_eq!(token.server_addresses, [format!("127.0.0.1:{port}")]);
    assert_eq!(token.ca.len(), 1);
    assert!(token.server_name.starts_with("server.dc1.peering."), "{}", token.server_name);
    agent.shutdown().await;
}

/// Covers peering/T-23 in `tests/inventory/peering.md`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failed_token_generation_leaves_no_peering() {
    let agent = start_with("dc1", &["-grpc-tls-port=-1", "-grpc-port=-1"]).await;
    let request = GenerateToken {
        peer_name: "beta".into(),
        partition: "default".into(),
        meta: Default::default(),
        server_external_addresses: Vec::new(),
        expires_in: None,
        group: None,
    };
    let error = agent
        .server()
        .unwrap()
        .cluster()
        .operate(&Caller::Server, request)
        .await
        .unwrap_err()
        .to_string();
    assert!(error.contains("ports.grpc_tls"), "{error}");
    wait_for_state(agent.server().unwrap(), "beta", None).await;
    agent.shutdown().await;
}

/// Covers peering/I-27 in `tests/inventory/peering.md`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dials_external_addresses_by_hostname() {
    let (one, two) = (start("dc1").await, start("dc2").await);
    let port = one.config().ports.grpc_tls.unwrap();
    let request = GenerateToken {
        peer_name: "beta".into(),
        partition: "default".into(),
        meta: Default::default(),
        server_external_addresses: vec![format!("localhost:{port}")],
        expires_in: None,
        group: None,
    };
    let generated =
        one.server().unwrap().cluster().operate(&Caller::Server, request).await.unwrap();
    assert_eq!(generated.warnings, Vec::<String>::new());
    establish(two.server().unwrap(), "alpha", generated.token.expose()).await.unwrap();
    wait_for_state(two.server().unwrap(), "alpha", Some(PeeringState::Active)).await;
    one.shutdown().await;
    two.shutdown().await;
}

/// Covers peering/I-4 in `tests/inventory/peering.md`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_token_is_usable_without_disrupting_stream() {
    let (one, two) = (start("dc1").await, start("dc2").await);
    let (alpha, beta) = (one.server().unwrap(), two.server().unwrap());
    peer_clusters(alpha, beta).await;
    let second = token(alpha, "beta").await;
    register(alpha, "web-1", CheckStatus::Passing).await;
    export(alpha, web_exported_to("beta")).await;
    wait_for_web(beta, "alpha", &[("web-1", CheckStatus::Passing)]).await;
    establish(beta, "alpha", &second).await.unwrap();
    register(alpha, "web-2", CheckStatus::Passing).await;
    let both = [("web-1", CheckStatus::Passing), ("web-2", CheckStatus::Passing)];
    wait_for_web(beta, "alpha", &both).await;
    for (server, peer) in [(alpha, "beta"), (beta, "alpha")] {
        wait_for_state(server, peer, Some(PeeringState::Active)).await;
    }
    one.shutdown().await;
    two.shutdown().await;
}
