//! Tests of deleting a peering while the peer is offline, and of reusing its name afterwards.

use agent::Agent;
use model::{Caller, CheckStatus::Passing, PeeringState, Scope};
use product_tests::poll::WAIT_TIMEOUT;
use server::{DeletePeering, ReadOptions, Server};
use state::query;
use tokio::time::Instant;

use super::peering::{
    establish, export, free_port, peer_clusters, register, start, token, wait_for_state,
    wait_for_web, web_exported_to,
};

async fn delete_peering(server: &Server, name: &str) {
    let delete = DeletePeering { partition: "default".into(), name: name.into() };
    server.cluster().operate(&Caller::Server, delete).await.unwrap();
    wait_for_state(server, name, None).await;
}

/// A cluster that can be restarted with the same data and ports.
struct RestartableCluster {
    directory: tempfile::TempDir,
    ports: [String; 4],
}

impl RestartableCluster {
    fn new() -> Self {
        Self { directory: tempfile::tempdir().unwrap(), ports: [(); 4].map(|()| free_port()) }
    }

    async fn start(&self) -> Agent {
        let directory = self.directory.path().to_str().unwrap();
        let [grpc_tls, server, lan, wan] = &self.ports;
        let hcl = format!(
            "server = true bootstrap = true bind_addr = \"127.0.0.1\" datacenter = \"home\"
            node_name = \"home-node\" data_dir = \"{directory}\" peering {{ enabled = true }}
            ports {{ http = -1 dns = -1 grpc = -1 grpc_tls = {grpc_tls} server = {server}
                serf_lan = {lan} serf_wan = {wan} }}"
        );
        let args = config::parse_args(&["-hcl", &hcl]).unwrap();
        let (mut config, _) = agent::load(&args).unwrap();
        // A stopped agent holds its gossip socket until its last handle is dropped.
        product_tests::ports::use_ephemeral([&mut config.cluster.serf_lan_bind]);
        let (agent, _) = Agent::start(args, config).await.unwrap();
        let deadline = Instant::now() + WAIT_TIMEOUT;
        while agent.server().unwrap().wait_ready().await.is_err()
            || !agent.server().unwrap().certificate().is_ready()
        {
            assert!(Instant::now() < deadline, "timed out waiting for the server to become ready");
            tokio::task::yield_now().await;
        }
        agent
    }
}

async fn export_web(from: &Server, to: &Server, to_name: &str, from_name: &str) {
    register(from, "web-1", Passing).await;
    export(from, web_exported_to(to_name)).await;
    wait_for_web(to, from_name, &[("web-1", Passing)]).await;
}

async fn wait_for_termination(server: &Server, peer: &str) {
    wait_for_state(server, peer, Some(PeeringState::Terminated)).await;
    wait_for_web(server, peer, &[]).await;
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while !server.store().all_peerings()[0].peering.peer_ca_pems.is_empty() {
        assert!(Instant::now() < deadline, "the peer's CA certificates were not removed");
        tokio::task::yield_now().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn offline_dialer_learns_of_deletion() {
    let (one, restartable) = (start("dc1").await, RestartableCluster::new());
    let two = restartable.start().await;
    peer_clusters(one.server().unwrap(), two.server().unwrap()).await;
    export_web(one.server().unwrap(), two.server().unwrap(), "beta", "alpha").await;
    two.shutdown().await;
    delete_peering(one.server().unwrap(), "beta").await;

    let two = restartable.start().await;
    wait_for_termination(two.server().unwrap(), "alpha").await;
    one.shutdown().await;
    two.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn offline_acceptor_is_dialed_to_learn_of_deletion() {
    let (restartable, two) = (RestartableCluster::new(), start("dc2").await);
    let one = restartable.start().await;
    peer_clusters(one.server().unwrap(), two.server().unwrap()).await;
    export_web(two.server().unwrap(), one.server().unwrap(), "alpha", "beta").await;
    one.shutdown().await;
    delete_peering(two.server().unwrap(), "alpha").await;
    assert_eq!(state::peering_tombstones::all(&two.server().unwrap().store()).count(), 1);

    let one = restartable.start().await;
    wait_for_termination(one.server().unwrap(), "beta").await;
    wait_for_no_tombstones(two.server().unwrap()).await;
    one.shutdown().await;
    two.shutdown().await;
}

#[tokio::test]
async fn stops_dialing_acceptor_that_also_deleted_the_peering() {
    let (acceptor, dialer) = (RestartableCluster::new(), RestartableCluster::new());
    let (one, two) = (acceptor.start().await, dialer.start().await);
    peer_clusters(one.server().unwrap(), two.server().unwrap()).await;
    two.shutdown().await;
    delete_peering(one.server().unwrap(), "beta").await;
    one.shutdown().await;
    let two = dialer.start().await;
    delete_peering(two.server().unwrap(), "alpha").await;
    assert_eq!(state::peering_tombstones::all(&two.server().unwrap().store()).count(), 1);

    let one = acceptor.start().await;
    wait_for_no_tombstones(two.server().unwrap()).await;
    one.shutdown().await;
    two.shutdown().await;
}

async fn wait_for_no_tombstones(server: &Server) {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while state::peering_tombstones::all(&server.store()).count() > 0 {
        assert!(Instant::now() < deadline, "the peer was notified but is still being dialed");
        tokio::task::yield_now().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn offline_peer_imports_are_counted_after_restart() {
    let (one, restartable) = (start("dc1").await, RestartableCluster::new());
    let two = restartable.start().await;
    peer_clusters(one.server().unwrap(), two.server().unwrap()).await;
    export_web(one.server().unwrap(), two.server().unwrap(), "beta", "alpha").await;
    one.shutdown().await;
    two.shutdown().await;

    let two = restartable.start().await;
    let query = query::PeeringGet { partition: "default".into(), name: "alpha".into() };
    let client = two.server().unwrap().cluster();
    let read = client.query(&Caller::Server, &query, ReadOptions::default()).await.unwrap();
    let Some(row) = read.result.into_value() else { panic!("no peering") };
    assert_eq!(row.peering.stream_status.imported_services, ["web".into()]);

    // Every read of imported rows runs this query, so it must skip the cost of listing the imported
    // services.
    let state = query::PeerState { scope: Scope::peer("default", "alpha") };
    let read = client.query(&Caller::Agent, &state, ReadOptions::default()).await.unwrap();
    let Some(peer_state) = read.result.into_value() else { panic!("no peering") };
    assert_eq!(peer_state.peering.state, PeeringState::Failing);
    assert!(
        peer_state.live.is_some() && peer_state.peering.stream_status.imported_services.is_empty()
    );
    two.shutdown().await;
}

/// A regenerated token is used by a different cluster, which replaces the original peer.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replaced_peer_also_learns_of_deletion() {
    let (one, two, three) = (start("dc1").await, start("dc2").await, start("dc3").await);
    let (alpha, beta, gamma) =
        (one.server().unwrap(), two.server().unwrap(), three.server().unwrap());
    peer_clusters(alpha, beta).await;
    export_web(alpha, beta, "beta", "alpha").await;
    let new_token = token(alpha, "beta").await;
    establish(gamma, "alpha", &new_token).await.unwrap();
    wait_for_web(gamma, "alpha", &[("web-1", Passing)]).await;
    delete_peering(alpha, "beta").await;
    wait_for_termination(gamma, "alpha").await;
    wait_for_termination(beta, "alpha").await;
    for agent in [one, two, three] {
        agent.shutdown().await;
    }
}

/// Covers peering/T-11 in `tests/inventory/peering.md`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_token_from_either_side_restores_peering() {
    let (one, two) = (start("dc1").await, start("dc2").await);
    let (alpha, beta) = (one.server().unwrap(), two.server().unwrap());
    for _ in 0..2 {
        peer_clusters(alpha, beta).await;
        export_web(beta, alpha, "alpha", "beta").await;
        delete_peering(beta, "alpha").await;
        wait_for_state(alpha, "beta", Some(PeeringState::Terminated)).await;
    }
    // Peer in the opposite direction, reusing the terminated peering.
    let reverse_token = token(beta, "alpha").await;
    establish(alpha, "beta", &reverse_token).await.unwrap();
    wait_for_state(alpha, "beta", Some(PeeringState::Active)).await;
    wait_for_web(alpha, "beta", &[("web-1", Passing)]).await;
    one.shutdown().await;
    two.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unused_local_token_error_suggests_fix() {
    let (one, two) = (start("dc1").await, start("dc2").await);
    token(one.server().unwrap(), "beta").await;
    let remote_token = token(two.server().unwrap(), "alpha").await;
    let error =
        establish(one.server().unwrap(), "beta", &remote_token).await.unwrap_err().to_string();
    assert!(
        error.contains("expecting to be dialed: beta has an unused token here; use that token")
            && error.ends_with("delete it with consul peering delete -name beta"),
        "{error}"
    );
    delete_peering(one.server().unwrap(), "beta").await;
    establish(one.server().unwrap(), "beta", &remote_token).await.unwrap();
    one.shutdown().await;
    two.shutdown().await;
}
