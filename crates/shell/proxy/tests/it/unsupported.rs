//! Tests that the proxy reports the settings that it cannot honour, and fails closed.

use mesh::plan::{ChainMatch, Forwarding, Plan, ProxyKind, Update};
use model::config_entry::{LoadBalancer, MeshDirectionalTls};
use tokio::{io::AsyncReadExt, net::TcpStream};

use crate::{
    backend::{Backend, assert_echo},
    cluster::Cluster,
    sidecar::{
        LOCAL_APP, Sidecar, add_upstream, allow_all_plan, connect_tls, free_port, public_chain,
        send_hello,
    },
    wait::with_timeout,
};

async fn is_listening(port: u16) -> bool {
    TcpStream::connect(("127.0.0.1", port)).await.is_ok()
}

#[tokio::test]
async fn protective_settings_close_the_port_and_its_connections() {
    let home = Cluster::new("home");
    let backend = Backend::start("").await;
    let port = free_port().await;
    let original = allow_all_plan("db", &home, port, backend.port);
    let db = Sidecar::start(original.clone(), home.leaf("db"));
    let web = home.identity("web");
    type Change = fn(&mut Plan);
    let cases: [(&str, Change); 3] = [
        ("remove the JWT", |plan| {
            public_chain(plan).forwarding = Forwarding::Closed { reason: "remove the JWT".into() };
        }),
        ("transparent mode", |plan| {
            let matching = ChainMatch::Destination { addresses: Vec::new(), port: Some(80) };
            public_chain(plan).matching = matching;
        }),
        ("envoy -gateway=ingress", |plan| plan.kind = ProxyKind::IngressGateway),
    ];
    for (remedy, change) in cases {
        let mut open = connect_tls(port, &web, &home, "db").await.unwrap();
        assert_echo(&mut open).await;
        db.update_plan(change).await;
        assert!(!is_listening(port).await, "{remedy}");
        assert!(with_timeout(remedy, open.read_u8()).await.is_err());
        let status = db.counters.status();
        assert_eq!((status.closed_listeners.len(), status.warnings.len()), (1, 1), "{status:?}");
        assert!(status.warnings[0].contains(remedy), "{status:?}");
        db.update_plan(|plan| *plan = original.clone()).await;
        assert_eq!(db.counters.status(), proxy::Status::default());
    }
}

#[tokio::test]
async fn other_settings_warn_and_calls_continue() {
    let home = Cluster::new("home");
    let backend = Backend::start("").await;
    let port = free_port().await;
    let db = Sidecar::start(allow_all_plan("db", &home, port, backend.port), home.leaf("db"));
    db.update_plan(|plan| {
        plan.warnings.push("from the planner".into());
        plan.access_logs.enabled = true;
        plan.access_logs.text_format = "%TRACE_ID%".into();
        let tls_max_version = "TLSv1_1".into();
        plan.tls.incoming = Some(MeshDirectionalTls { tls_max_version, ..Default::default() });
        let balancer = LoadBalancer { policy: "round_robin".into(), ..LoadBalancer::default() };
        plan.clusters.get_mut(LOCAL_APP).unwrap().load_balancer = Some(balancer);
    })
    .await;
    let warnings = db.counters.status().warnings;
    assert_eq!(warnings.len(), 4, "{warnings:?}");
    for (warning, setting) in
        warnings.iter().zip(["planner", "AccessLogs", "TLS.Incoming", "round_robin"])
    {
        assert!(warning.contains(setting), "{warning}");
    }
    assert!(db.counters.prometheus().contains("consul_proxy_warnings{local_cluster=\"db\"} 4\n"));
    assert_eq!(send_hello(port, &home.identity("web"), &home).await.unwrap(), "hello");
}

#[tokio::test]
async fn missing_leaf_closes_the_port_and_an_invalid_one_is_ignored() {
    let home = Cluster::new("home");
    let backend = Backend::start("").await;
    let port = free_port().await;
    let mut plan = allow_all_plan("db", &home, port, backend.port);
    add_upstream(&mut plan, "api", "", free_port().await, &home.uri("api"), &[1]);
    let leaves = plan.identities().into_iter().map(|identity| (identity.clone(), None)).collect();
    let db = Sidecar::start(plan, home.leaf("db"));
    let web = home.identity("web");
    let mut invalid = home.leaf("db");
    invalid.private_key = home.leaf("db").private_key;
    db.set_leaf(invalid).await;
    assert_eq!(send_hello(port, &web, &home).await.unwrap(), "hello");
    db.apply(Update { leaves, ..Update::default() }).await;
    assert!(!is_listening(port).await);
    assert!(db.counters.status().warnings[0].contains("no leaf certificate"));
    assert!(db.counters.status().unavailable[0].contains("api: the proxy has no leaf"));
    db.set_leaf(home.leaf("db")).await;
    assert_eq!(send_hello(port, &web, &home).await.unwrap(), "hello");
}
