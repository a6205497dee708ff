//! Tests of endpoint choice, limits and TLS parameters.

mod silent;

use std::{sync::Arc, time::Duration};

use mesh::{
    ApplicationAddress,
    plan::{
        ChainMatch, Direction, Discovery, Endpoint, Endpoints, FilterChain, Forwarding, Health,
        Plan, UpstreamError,
    },
};
use model::config_entry::{MeshDirectionalTls, UpstreamLimits};
use pki::TlsOptions;
use rustls::{CipherSuite, ProtocolVersion};
use tokio::{io::AsyncReadExt, net::UnixListener};
use tokio_rustls::TlsConnector;

use crate::{
    backend::{Backend, assert_echo, round_trip},
    cluster::Cluster,
    sidecar::{
        LOCAL_APP, Sidecar, add_upstream, allow_all_plan, connect, connect_tls, empty_plan,
        endpoints, free_port, listener, plain_cluster, public_chain, send_hello, tcp_chain,
    },
    wait::{poll_until, with_timeout},
};

/// Returns a plan that forwards the port `local` to the cluster `main`, without TLS.
fn plain_plan(home: &Cluster, local: u16, discovery: Discovery) -> Plan {
    let mut plan = empty_plan("web", home);
    plan.listeners.push(listener("main", local, Direction::Outbound));
    plan.listeners[0].filter_chains.push(tcp_chain("main"));
    plan.clusters.insert("main".into(), plain_cluster("main", discovery));
    plan
}

fn set_endpoints(plan: &mut Plan, name: &str, endpoints: Endpoints) {
    plan.clusters.insert(name.into(), plain_cluster(name, Discovery::Static(endpoints)));
}

async fn call(port: u16) -> std::io::Result<String> {
    round_trip(&mut connect(port).await, "").await
}

#[tokio::test]
async fn fails_over_while_the_primary_is_unhealthy_or_unreachable() {
    let home = Cluster::new("home");
    let local = free_port().await;
    let closed = free_port().await;
    let primary = Backend::start("primary").await;
    let backup = Backend::start("backup").await;
    let members = vec!["primary".into(), "backup".into()];
    let mut plan = plain_plan(&home, local, Discovery::Failover(members));
    set_endpoints(&mut plan, "primary", endpoints(&[primary.port]));
    let only = |address: &str, port, health| {
        let endpoint =
            Endpoint { address: address.into(), port, weight: 1, health, locality: None };
        Endpoints::new(vec![endpoint].into(), None)
    };
    let by_name = only("localhost", backup.port, Health::Healthy);
    set_endpoints(&mut plan, "backup", by_name);
    let web = Sidecar::start(plan, home.leaf("web"));
    let unhealthy = only("127.0.0.1", primary.port, Health::Unhealthy);
    for (primary, expected, failed_dials) in [
        (endpoints(&[primary.port]), "primary", 0),
        (unhealthy, "backup", 0),
        (endpoints(&[closed]), "backup", 1),
        (endpoints(&[primary.port]), "primary", 1),
    ] {
        web.update_plan(|plan| set_endpoints(plan, "primary", primary)).await;
        assert_eq!(call(local).await.unwrap(), expected);
        assert_eq!(web.counters.read().failed_dials, failed_dials);
    }
    let none = || Endpoints::unavailable(UpstreamError::Unhealthy);
    web.update_plan(|plan| set_endpoints(plan, "primary", none())).await;
    web.update_plan(|plan| set_endpoints(plan, "backup", none())).await;
    assert!(call(local).await.is_err());
    let status = web.counters.status();
    assert_eq!(status.unavailable[0], "cannot reach backup: none of its instances is healthy");
}

#[tokio::test]
async fn limits_of_chains_and_clusters_count_connections_across_updates() {
    let home = Cluster::new("home");
    let backend = Backend::start("").await;
    let local = free_port().await;
    let plan = plain_plan(&home, local, Discovery::Static(endpoints(&[backend.port])));
    let web = Sidecar::start(plan, home.leaf("web"));
    let mut open = connect(local).await;
    assert_echo(&mut open).await;
    web.update_plan(|plan| public_chain(plan).max_connections = Some(1)).await;
    assert!(call(local).await.is_err());
    web.update_plan(|plan| {
        public_chain(plan).max_connections = None;
        let limits = UpstreamLimits { max_connections: Some(1), ..UpstreamLimits::default() };
        plan.clusters.get_mut("main").unwrap().limits = Some(limits);
    })
    .await;
    assert!(call(local).await.is_err());
    assert_eq!((web.counters.read().overflows, backend.accepted_count()), (2, 1));
    assert_eq!(round_trip(&mut open, "bye").await.unwrap(), "bye");
    poll_until("the place is free again", || async { call(local).await.ok() }).await;
}

#[tokio::test]
async fn idle_timeout_resets_a_silent_connection() {
    let home = Cluster::new("home");
    let backend = Backend::start("").await;
    let local = free_port().await;
    let mut plan = plain_plan(&home, local, Discovery::Static(endpoints(&[backend.port])));
    let idle_timeout = Some(Duration::from_millis(40));
    public_chain(&mut plan).forwarding = Forwarding::Tcp { cluster: "main".into(), idle_timeout };
    let web = Sidecar::start(plan, home.leaf("web"));
    let end = with_timeout("the connection is reset", connect(local).await.read_u8()).await;
    assert_eq!(end.unwrap_err().kind(), std::io::ErrorKind::ConnectionReset);
    assert_eq!(web.counters.read().outbound_connections, 1);
}

#[tokio::test]
async fn source_match_admits_only_the_listed_networks() {
    let home = Cluster::new("home");
    let backend = Backend::start("up").await;
    let local = free_port().await;
    let plan = plain_plan(&home, local, Discovery::Static(endpoints(&[backend.port])));
    let web = Sidecar::start(plan, home.leaf("web"));
    for (network, expected) in [([127, 0, 0, 0], Some("up")), ([10, 0, 0, 0], None)] {
        let matching = ChainMatch::Source(vec![(network.into(), 8)]);
        web.update_plan(|plan| *public_chain(plan) = FilterChain { matching, ..tcp_chain("main") })
            .await;
        assert_eq!(call(local).await.ok().as_deref(), expected);
    }
    assert_eq!(backend.accepted_count(), 1);
}

#[tokio::test]
async fn reaches_an_application_on_a_unix_socket() {
    let home = Cluster::new("home");
    let port = free_port().await;
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("app");
    let application = UnixListener::bind(&path).unwrap();
    let mut plan = allow_all_plan("db", &home, port, 0);
    plan.clusters.get_mut(LOCAL_APP).unwrap().discovery =
        Discovery::Application(ApplicationAddress::Unix(path.to_str().unwrap().into()));
    let _db = Sidecar::start(plan, home.leaf("db"));
    let web = home.identity("web");
    let respond = async { round_trip(&mut application.accept().await.unwrap().0, "hi").await };
    let both = async { tokio::join!(send_hello(port, &web, &home), respond) };
    let (response, request) = with_timeout("a response", both).await;
    assert_eq!((request.unwrap(), response.unwrap()), ("hello".into(), "hi".into()));
}

fn versions(min: &str, max: &str) -> MeshDirectionalTls {
    let tls_min_version = min.into();
    let tls_max_version = max.into();
    MeshDirectionalTls { tls_min_version, tls_max_version, cipher_suites: Vec::new() }
}

#[tokio::test]
async fn follows_the_tls_parameters_of_the_mesh_entry() {
    let home = Cluster::new("home");
    let backend = Backend::start("up").await;
    let public = free_port().await;
    let local = free_port().await;
    let mut plan = allow_all_plan("db", &home, public, backend.port);
    // Local service names are compared without regard to case.
    add_upstream(&mut plan, "db", "", local, &home.uri("DB"), &[public]);
    let suite = "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256";
    let cipher_suites = vec!["TLS_RSA_WITH_AES_128_CBC_SHA".into(), suite.into()];
    plan.tls.incoming = Some(MeshDirectionalTls { cipher_suites, ..versions("", "TLSv1_2") });
    let db = Sidecar::start(plan, home.leaf("db"));
    let web = home.identity("web");
    let stream = connect_tls(public, &web, &home, "db").await.unwrap();
    let session = stream.get_ref().1;
    assert_eq!(session.protocol_version(), Some(ProtocolVersion::TLSv1_2));
    let negotiated = session.negotiated_cipher_suite().unwrap().suite();
    assert_eq!(negotiated, CipherSuite::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256);
    assert_eq!(call(local).await.unwrap(), "up");

    db.update_plan(|plan| plan.tls.outgoing = Some(versions("TLSv1_3", ""))).await;
    assert!(call(local).await.is_err());
    db.update_plan(|plan| plan.tls.incoming = Some(versions("TLSv1_3", "TLS_AUTO"))).await;
    assert_eq!(call(local).await.unwrap(), "up");
    let options = TlsOptions { parameters: versions("", "TLSv1_2"), ..TlsOptions::default() };
    let old = web.client_config_with(&home.bundle(""), &[home.uri("db").into()], &options).unwrap();
    let connector = TlsConnector::from(Arc::clone(&old));
    assert!(connector.connect(pki::sni("db"), connect(public).await).await.is_err());
}
