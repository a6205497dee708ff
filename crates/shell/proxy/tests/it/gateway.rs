//! Tests of listeners that choose a filter chain by server name, as gateways do.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use mesh::{
    DefaultPolicy,
    plan::{
        ChainMatch, ClientCertHeader, Direction, Discovery, DownstreamTls, EndpointsQuery,
        FilterChain, Forwarding, Http, Identity, Plan, Protocol, ProxyKind, Route, Update,
        UpstreamTls,
    },
};
use model::Tenancy;
use proxy::{Limits, PlanOnlyAuthority};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_rustls::TlsConnector;

use crate::{
    backend::{Backend, assert_echo, round_trip},
    cluster::{Cluster, now},
    sidecar::{
        LOCAL_APP, Sidecar, allow_all_plan, connect, connect_tls, empty_plan, endpoints, free_port,
        intentions, listener, plain_cluster, public_chain, send_hello, tcp_chain, trust_peer,
    },
    wait::{poll_until, with_timeout},
};

fn gateway_plan(home: &Cluster, port: u16) -> Plan {
    let listeners = vec![listener("default", port, Direction::Unspecified)];
    Plan { kind: ProxyKind::MeshGateway, listeners, ..empty_plan("mesh-gateway", home) }
}

/// Forwards the server name `name` to a cluster of the same name.
fn export<'p>(plan: &'p mut Plan, name: &str, discovery: Discovery) -> &'p mut FilterChain {
    plan.clusters.insert(name.into(), plain_cluster(name, discovery));
    let matching = ChainMatch::ServerNames(vec![name.into()]);
    let chains = &mut plan.listeners[0].filter_chains;
    chains.push(FilterChain { matching, ..tcp_chain(name) });
    chains.last_mut().unwrap()
}

fn query(name: &str) -> EndpointsQuery {
    let tenancy = Tenancy::default();
    let name = name.into();
    let filter = "".into();
    EndpointsQuery::Service { tenancy, name, filter, only_passing: false }
}

/// Starts the sidecar of `service` in front of a backend that ends its responses with `trailer`.
async fn start_service(home: &Cluster, service: &str, trailer: &'static str) -> (u16, impl Sized) {
    let backend = Backend::start(trailer).await;
    let port = free_port().await;
    let plan = allow_all_plan(service, home, port, backend.port);
    let sidecar = Sidecar::start(plan, home.leaf(service));
    drop(connect(port).await);
    (port, (backend, sidecar))
}

#[tokio::test]
async fn forwards_each_of_2000_names_to_its_current_endpoints() {
    let home = Cluster::new("home");
    let port = free_port().await;
    let (first, _first) = start_service(&home, "db", " from first").await;
    let (second, _second) = start_service(&home, "db", " from second").await;
    let (api, _api) = start_service(&home, "api", " from api").await;
    let mut plan = gateway_plan(&home, port);
    for name in (0..1_998).map(|n| format!("other-{n}")).chain(["db".into(), "api".into()]) {
        export(&mut plan, &name, Discovery::Query(query(&name)));
    }
    let gateway = Sidecar::start(plan, home.leaf("unused"));
    let set = |name: &str, ports: &[u16]| {
        let endpoints = vec![(query(name), Arc::new(endpoints(ports)))];
        gateway.apply(Update { endpoints, ..Update::default() })
    };
    set("db", &[first]).await;
    set("api", &[api]).await;
    let web = home.identity("web");
    let mut to_api = connect_tls(port, &web, &home, "api").await.unwrap();
    assert_eq!(round_trip(&mut to_api, "hello").await.unwrap(), "hello from api");
    let mut open = connect_tls(port, &web, &home, "db").await.unwrap();
    assert_echo(&mut open).await;

    set("db", &[second]).await;
    assert_eq!(send_hello(port, &web, &home).await.unwrap(), "hello from second");
    // A new plan carries only the endpoints of its new queries.
    gateway.update_plan(|plan| drop(plan.listeners[0].filter_chains.remove(0))).await;
    assert_eq!(send_hello(port, &web, &home).await.unwrap(), "hello from second");
    set("db", &[]).await;
    assert!(send_hello(port, &web, &home).await.is_err());
    assert_eq!(round_trip(&mut open, "bye").await.unwrap(), "bye from first");

    let metrics = gateway.counters.prometheus();
    for line in [
        r#"envoy_cluster_upstream_cx_total{local_cluster="mesh-gateway",envoy_cluster_name="db"} 3"#,
        r#"envoy_cluster_upstream_cx_none_healthy{local_cluster="mesh-gateway",envoy_cluster_name="db"} 1"#,
        r#"envoy_cluster_membership_healthy{local_cluster="mesh-gateway",envoy_cluster_name="api"} 1"#,
    ] {
        assert!(metrics.lines().any(|found| found == line), "{line}");
    }
}

#[tokio::test]
async fn closes_and_counts_unknown_missing_and_stalled_server_names() {
    let home = Cluster::new("home");
    let backend = Backend::start("").await;
    let port = free_port().await;
    let mut plan = gateway_plan(&home, port);
    export(&mut plan, "db", Discovery::Static(endpoints(&[backend.port])));
    let gateway = Sidecar::start(plan, home.leaf("unused"));
    let web = home.identity("web");
    // A health check is no failure, and an IP address is sent as no server name.
    drop(connect(port).await);
    for name in ["unknown", "db.other", "127.0.0.1"] {
        assert!(connect_tls(port, &web, &home, name).await.is_err(), "{name}");
    }
    assert!(round_trip(&mut connect(port).await, "GET / HTTP/1.1\r\n\r\n").await.is_err());
    let counters = gateway.counters.read();
    assert_eq!((counters.unmatched_connections, counters.failed_handshakes), (4, 0));

    let limit = Duration::from_millis(100);
    gateway.update_plan(|plan| plan.listeners[0].handshake_timeout = limit).await;
    let mut stalled = connect(port).await;
    stalled.write_all(&[22, 3, 1, 2, 0, 1]).await.unwrap();
    assert!(with_timeout("the client is disconnected", stalled.read_u8()).await.is_err());
    let is_counted = || async { (gateway.counters.read().failed_handshakes == 1).then_some(()) };
    poll_until("the timeout is counted", is_counted).await;
    assert_eq!(backend.accepted_count(), 0);
}

#[tokio::test]
async fn silent_client_is_released_once_its_half_closed_upstream_is_gone() {
    let home = Cluster::new("home");
    let port = free_port().await;
    let sidecar = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut plan = gateway_plan(&home, port);
    export(&mut plan, "db", Discovery::Static(endpoints(&[sidecar.local_addr().unwrap().port()])));
    let limits = Limits { half_close_interval: Duration::from_millis(1), ..Limits::default() };
    let gateway = Sidecar::start_with(plan, home.leaf("unused"), PlanOnlyAuthority, limits);
    let config = home.identity("web").client_config(&home.bundle(""), &[home.uri("db").into()]);
    let mut hello = Vec::new();
    let mut tls = rustls::ClientConnection::new(config.unwrap(), pki::sni("db")).unwrap();
    tls.write_tls(&mut hello).unwrap();
    let mut client = connect(port).await;
    client.write_all(&hello).await.unwrap();
    let (mut upstream, _) = with_timeout("a connection", sidecar.accept()).await.unwrap();
    let mut forwarded = vec![0; hello.len()];
    upstream.read_exact(&mut forwarded).await.unwrap();
    assert_eq!(forwarded, hello);

    upstream.shutdown().await.unwrap();
    assert_eq!(with_timeout("EOF", client.read(&mut [0])).await.unwrap(), 0);
    for byte in 0..100 {
        client.write_u8(byte).await.unwrap();
        assert_eq!(with_timeout("a byte", upstream.read_u8()).await.unwrap(), byte);
    }
    upstream.set_zero_linger().unwrap();
    drop(upstream);
    let is_closed = || async { (gateway.counters.read().open == 0).then_some(()) };
    poll_until("the gateway has closed both sockets", is_closed).await;
}

#[tokio::test]
async fn reports_a_server_name_that_it_cannot_read() {
    let home = Cluster::new("home");
    let port = free_port().await;
    let gateway = Sidecar::start(gateway_plan(&home, port), home.leaf("unused"));
    let names = ["my_db.consul", "my:db.consul"];
    let add = |plan: &mut Plan| {
        for name in names {
            export(plan, name, Discovery::Static(endpoints(&[1])));
        }
    };
    gateway.update_plan(add).await;
    let warnings = gateway.counters.status().warnings;
    assert!(matches!(&warnings[..], [only] if only.contains(names[1])), "{warnings:?}");
}

/// Covers mesh/E-10.
#[tokio::test]
async fn withdrawn_export_ends_only_its_own_connections() {
    let home = Cluster::new("home");
    let port = free_port().await;
    let (db, _db) = start_service(&home, "db", "").await;
    let (api, _api) = start_service(&home, "api", "").await;
    let mut plan = gateway_plan(&home, port);
    export(&mut plan, "api", Discovery::Static(endpoints(&[api])));
    export(&mut plan, "db", Discovery::Static(endpoints(&[db])));
    let limits = Limits { drain_timeout: Duration::from_millis(50), ..Limits::default() };
    let gateway = Sidecar::start_with(plan, home.leaf("unused"), PlanOnlyAuthority, limits);
    let web = home.identity("web");
    let mut to_db = connect_tls(port, &web, &home, "db").await.unwrap();
    let mut to_api = connect_tls(port, &web, &home, "api").await.unwrap();
    assert_echo(&mut to_db).await;
    gateway.update_plan(|plan| drop(plan.listeners[0].filter_chains.pop())).await;
    assert!(send_hello(port, &web, &home).await.is_err());
    let end = with_timeout("the connection is reset", to_db.read_u8()).await.unwrap_err();
    assert_eq!(end.kind(), std::io::ErrorKind::ConnectionReset);
    assert_echo(&mut to_api).await;
    assert_eq!(gateway.counters.read().revoked_connections, 1);
}

#[tokio::test]
async fn terminating_gateway_authorizes_and_forwards_plaintext() {
    let home = Cluster::new("home");
    let backend = Backend::start("").await;
    let port = free_port().await;
    let mut plan = allow_all_plan("db", &home, port, backend.port);
    plan.kind = ProxyKind::TerminatingGateway;
    public_chain(&mut plan).matching = ChainMatch::ServerNames(vec!["db".into()]);
    let gateway = Sidecar::start(plan, home.leaf("db"));
    let web = home.identity("web");
    assert_eq!(send_hello(port, &web, &home).await.unwrap(), "hello");

    // TLS towards the service must not be left out silently.
    let [ca_file, cert_file, key_file, sni] = ["ca.pem", "", "", ""].map(Into::into);
    let tls = Some(UpstreamTls::Files { ca_file, cert_file, key_file, sni });
    gateway.update_plan(|plan| plan.clusters.get_mut(LOCAL_APP).unwrap().tls = tls).await;
    assert!(send_hello(port, &web, &home).await.is_err());
    assert!(gateway.counters.status().warnings[0].contains("CAFile; use `consul connect envoy`"));
    gateway
        .update_plan(|plan| {
            plan.clusters.get_mut(LOCAL_APP).unwrap().tls = None;
            intentions(plan).default = DefaultPolicy::Explicit(false);
        })
        .await;
    assert!(send_hello(port, &web, &home).await.is_err());
    assert_eq!(backend.accepted_count(), 1);
}

fn http_to(cluster: &str, client_cert_header: ClientCertHeader) -> Forwarding {
    let routes = vec![Route::to_cluster(cluster.into())];
    let http = Http::new(Protocol::Http, cluster.into(), cluster.into(), routes);
    Forwarding::Http(Box::new(Http { client_cert_header, ..http }))
}

#[tokio::test]
async fn terminates_tls_for_http_and_only_http_sidecars_accept_the_gateway() {
    let home = Cluster::new("home");
    let east = Cluster::new("east");
    let west = Cluster::new("west");
    let application = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = free_port().await;
    let public = free_port().await;
    let mut db_plan = allow_all_plan("db", &home, public, application.local_addr().unwrap().port());
    trust_peer(&mut db_plan, east.bundle("east"));
    intentions(&mut db_plan).default = DefaultPolicy::Explicit(true);
    public_chain(&mut db_plan).forwarding = http_to(LOCAL_APP, ClientCertHeader::AppendForward);
    let db = Sidecar::start(db_plan, home.leaf("db"));
    drop(connect(public).await);

    let identity = Identity::MeshGateway { partition: "default".into() };
    let mut plan = gateway_plan(&home, port);
    plan.trust.peers.extend([&east, &west].map(|peer| (peer.name.into(), peer.bundle(peer.name))));
    let chain = export(&mut plan, "db", Discovery::Static(endpoints(&[public])));
    let peers = BTreeSet::from(["east".into()]);
    chain.tls = Some(DownstreamTls::Mutual { identity: identity.clone(), peers });
    chain.forwarding = http_to("db", ClientCertHeader::SanitizeSet);
    let peer = "".into();
    let sni = "db".into();
    let spiffe_ids = vec![home.uri("db").into()];
    plan.clusters.get_mut("db").unwrap().tls =
        Some(UpstreamTls::Mutual { identity, peer, sni, spiffe_ids });
    let uri = "spiffe://home.consul/gateway/mesh/dc/dc1";
    let gateway = Sidecar::start(plan, home.issue_leaf(uri, now()));

    let call = async |caller: &Cluster| {
        let config = caller.identity("web").client_config(&home.bundle(""), &[uri.into()]).unwrap();
        let connector = TlsConnector::from(config);
        let mut stream = connector.connect(pki::sni("db"), connect(port).await).await?;
        stream.write_all(b"GET /x HTTP/1.1\r\nHost: db\r\n\r\n").await?;
        let mut status = [0; 12];
        stream.read_exact(&mut status).await?;
        std::io::Result::Ok(String::from_utf8_lossy(&status).into_owned())
    };
    let respond = async {
        let (mut stream, _) = application.accept().await.unwrap();
        let mut request = Vec::new();
        while !request.ends_with(b"\r\n\r\n") {
            request.push(stream.read_u8().await.unwrap());
        }
        stream.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await.unwrap();
        String::from_utf8(request).unwrap()
    };
    let (status, request) =
        with_timeout("a response", async { tokio::join!(call(&east), respond) }).await;
    assert_eq!(status.unwrap(), "HTTP/1.1 204");
    assert!(request.contains(&format!("URI={}", east.uri("web"))), "{request}");
    assert!(call(&west).await.is_err(), "the service is not exported to this peer");
    assert_eq!(gateway.counters.read().inbound_connections, 1);

    let as_gateway = home.issue_leaf(uri, now()).identity();
    let foreign = east.issue_leaf(&uri.replace("home", "east"), now()).identity();
    assert!(send_hello(public, &foreign, &home).await.is_err());
    db.update_plan(|plan| public_chain(plan).forwarding = tcp_chain(LOCAL_APP).forwarding).await;
    assert!(send_hello(public, &as_gateway, &home).await.is_err());
    let are_counted = || async { (db.counters.read().failed_handshakes == 2).then_some(()) };
    poll_until("both handshakes are counted as failed", are_counted).await;
}
