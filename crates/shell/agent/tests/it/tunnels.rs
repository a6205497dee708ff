//! Tests of the control plane between an outbound-only cluster and its hub. The gateways are only
//! rows in the catalog, so each test reports their tunnels itself.

use model::{
    Caller, CheckStatus, NodeService, PeeringToken, Scope, Secret, ServiceKind, Tenancy,
    catalog::Registration,
    peering::{TunnelProblem, TunnelRole},
};
use product_tests::poll::WAIT_TIMEOUT;
use serde_json::json;
use server::{Establish, GenerateToken, ReadOptions, RpcError, Server};
use state::{Command, GatewayId, query::PeeringGet};
use tokio::time::Instant;

use super::peering::{
    EXTERNAL_NODE, establish, export, external_node, peer_clusters, register, start, token,
    wait_for_web, web_exported_to,
};

async fn run(server: &Server, command: Command) {
    assert!(server.cluster().command(&Caller::Server, command).await.unwrap().is_success());
}

async fn register_gateway(server: &Server, is_outbound_only: bool) {
    let mut service = NodeService::new("edge".into(), "edge".into());
    service.kind = ServiceKind::MeshGateway;
    service.port = 8443;
    service.proxy.config.insert("outbound_only".into(), is_outbound_only.into());
    let registration = Registration {
        scope: Scope::default(),
        node: external_node(server),
        skip_node_update: false,
        service: Some(service),
        checks: Vec::new(),
    };
    run(server, Command::Register(registration)).await;
}

async fn report(server: &Server, peers: &[&str]) {
    let rows = server.store().all_peerings();
    let rows = rows.iter().filter(|row| peers.contains(&&*row.peering.name));
    let peerings = Some(rows.map(|row| row.peering.id.clone()).collect());
    let tenancy = Tenancy::default();
    let node = EXTERNAL_NODE.into();
    let gateway = GatewayId { tenancy, service: "edge".into(), node, id: "edge".into() };
    run(server, Command::GatewayTunnelsPut { gateway, peerings }).await;
}

/// Waits until the peering is synced with this role and problem, and returns its number of exports.
async fn wait_for_tunnel(
    server: &Server,
    name: &str,
    expected: Option<(TunnelRole, Option<TunnelProblem>)>,
) -> usize {
    let query = PeeringGet { partition: "default".into(), name: name.into() };
    let deadline = Instant::now() + WAIT_TIMEOUT;
    loop {
        let read = server.cluster().query(&Caller::Server, &query, ReadOptions::default()).await;
        let row = read.unwrap().result.into_value().unwrap();
        let live = row.live.clone().unwrap_or_default();
        if live.synced && live.tunnel.map(|it| (it.role, it.problem)) == expected {
            return row.peering.stream_status.exported_services.len();
        }
        assert!(Instant::now() < deadline, "{:?}", row.live);
        tokio::task::yield_now().await;
    }
}

async fn establish_one_way(server: &Server, token: &str) -> Result<(), RpcError> {
    let request = Establish {
        peer_name: "hub".into(),
        partition: "default".into(),
        peering_token: Secret::new(token.to_owned()),
        meta: Default::default(),
        one_way: true,
        group: None,
    };
    server.cluster().operate(&Caller::Server, request).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn health_at_the_hub_follows_the_sites_gateways_and_tunnels() {
    let first = start("alpha").await;
    let second = start("beta").await;
    let hub = first.server().unwrap();
    let site = second.server().unwrap();
    peer_clusters(hub, site).await;
    register(site, "w", CheckStatus::Passing).await;
    export(site, web_exported_to("alpha")).await;
    wait_for_web(hub, "beta", &[("w", CheckStatus::Passing)]).await;
    register_gateway(site, true).await;
    wait_for_web(hub, "beta", &[("w", CheckStatus::Critical)]).await;
    let incapable = Some(TunnelProblem::NoCapableGateway);
    wait_for_tunnel(hub, "beta", Some((TunnelRole::Hub, incapable))).await;
    register_gateway(hub, false).await;
    report(hub, &["beta"]).await;
    wait_for_web(hub, "beta", &[("w", CheckStatus::Passing)]).await;
    wait_for_tunnel(hub, "beta", Some((TunnelRole::Hub, None))).await;
    report(hub, &[]).await;
    wait_for_web(hub, "beta", &[("w", CheckStatus::Critical)]).await;
    register_gateway(site, false).await;
    wait_for_web(hub, "beta", &[("w", CheckStatus::Passing)]).await;
    first.shutdown().await;
    second.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn site_peers_only_one_way_with_a_hub_without_tunnels() {
    let first = start("alpha").await;
    let second = start("beta").await;
    let hub = first.server().unwrap();
    let site = second.server().unwrap();
    for (server, peer) in [(hub, "site"), (site, "hub")] {
        register(server, "w", CheckStatus::Passing).await;
        export(server, web_exported_to(peer)).await;
    }
    let token = token(hub, "site").await;
    let error = establish_one_way(site, &token).await.unwrap_err().to_string();
    assert!(error.contains("-one-way is only for"), "{error}");
    register_gateway(site, true).await;
    let error = establish(site, "hub", &token).await.unwrap_err().to_string();
    assert!(error.contains("accepts no tunnels"), "{error}");
    let request = json!({
        "peer_name": "x", "partition": "default", "meta": {}, "server_external_addresses": [],
    });
    let request: GenerateToken = serde_json::from_value(request).unwrap();
    let error = site.cluster().operate(&Caller::Server, request).await.unwrap_err().to_string();
    assert!(error.contains("no peer could use its token"), "{error}");
    establish_one_way(site, &token).await.unwrap();
    wait_for_web(site, "hub", &[("w", CheckStatus::Passing)]).await;
    assert_eq!(wait_for_tunnel(site, "hub", Some((TunnelRole::OneWay, None))).await, 0);
    first.shutdown().await;
    second.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn site_exports_nothing_to_a_hub_that_does_not_confirm_tunnels() {
    let first = start("alpha").await;
    let second = start("beta").await;
    let hub = first.server().unwrap();
    let site = second.server().unwrap();
    // Like Consul's servers, a partition other than the default one confirms no tunnel.
    let partition = model::Partition { name: "team".into(), ..model::Partition::builtin() };
    run(hub, Command::PartitionPut { partition, create: true }).await;
    let request = json!({
        "peer_name": "site", "partition": "team", "meta": {}, "server_external_addresses": [],
    });
    let request: GenerateToken = serde_json::from_value(request).unwrap();
    let token = hub.cluster().operate(&Caller::Server, request).await.unwrap().token;
    let token = PeeringToken { tunnels: true, ..PeeringToken::decode(token.expose()).unwrap() };
    register(site, "w", CheckStatus::Passing).await;
    export(site, web_exported_to("hub")).await;
    register_gateway(site, true).await;
    establish(site, "hub", &token.encode()).await.unwrap();
    let expected = Some((TunnelRole::Site, Some(TunnelProblem::PeerUnsupported)));
    assert_eq!(wait_for_tunnel(site, "hub", expected).await, 0);
    first.shutdown().await;
    second.shutdown().await;
}
