//! Tests of removed hosts as callers and as callees.

use std::sync::Arc;

use mesh::{
    DefaultPolicy,
    plan::{Forwarding, Http, Protocol, RemovedHosts, Route, Update},
};
use model::join::{DeniedHost, HostId, ServiceHash};
use serde_json::Value;
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::TcpStream,
};
use tokio_rustls::client::TlsStream;

use crate::{
    backend::{Backend, assert_echo, round_trip},
    cluster::{Cluster, Leaf, now},
    sidecar::{
        Sidecar, add_upstream, allow_all_plan, connect, connect_tls, empty_plan, free_port,
        intentions, public_chain, send_hello, trust_peer,
    },
    wait::with_timeout,
};

const CASES: &str = include_str!("../../../../pure/mesh/tests/data/calls.json");
/// A host that the cases list as removed from `home`, with every service.
const REMOVED: HostId = HostId(0xa2);
const BYSTANDER: HostId = HostId(0xb0);

fn table() -> Value {
    serde_json::from_str(CASES).unwrap()
}

fn removed_hosts(table: &Value, drains: bool) -> Update {
    let mut removed = RemovedHosts::default();
    for row in table["removals"]["hosts"].as_array().unwrap() {
        let names = row["services"].as_array().unwrap().iter();
        let services = names.map(|name| ServiceHash::of("default", name.as_str().unwrap()));
        let host = row["host"].as_str().unwrap().parse().unwrap();
        let hosts = removed.by_peer.entry(row["peer"].as_str().unwrap().into()).or_default();
        Arc::make_mut(hosts).push(DeniedHost { host, services: services.collect(), drains });
    }
    Update { removed_hosts: Some(Arc::new(removed)), ..Update::default() }
}

fn leaf(cluster: &Cluster, service: &str, host: HostId) -> Leaf {
    cluster.issue_for_host(&cluster.uri(service), now(), Some(host))
}

#[tokio::test]
async fn removals_match_mesh_test_table() {
    let [home, east] = ["home", "east"].map(Cluster::new);
    let backend = Backend::start("").await;
    let port = free_port().await;
    let mut plan = allow_all_plan("db", &home, port, backend.port);
    trust_peer(&mut plan, east.bundle("east"));
    intentions(&mut plan).default = DefaultPolicy::Explicit(true);
    let db = Sidecar::start(plan, home.leaf("db"));
    let table = table();
    db.apply(removed_hosts(&table, true)).await;
    for case in table["removals"]["calls"].as_array().unwrap() {
        let caller = case["caller"].as_str().unwrap();
        let cluster = if caller.contains("{east}") { &east } else { &home };
        let uri = caller.replace('{', "").replace('}', ".consul");
        let host = case["subject"].as_str().and_then(HostId::from_common_name);
        let identity = cluster.issue_for_host(&uri, now(), host).identity();
        let before = backend.accepted_count();
        let response = with_timeout("a response", send_hello(port, &identity, &home)).await;
        let allowed = case["allowed"].as_bool().unwrap();
        assert_eq!(response.is_ok_and(|response| response == "hello"), allowed, "{case}");
        assert_eq!(backend.accepted_count() - before, usize::from(allowed), "{case}");
    }
}

#[tokio::test]
async fn removal_closes_only_that_hosts_connections_unless_it_keeps_them() {
    let home = Cluster::new("home");
    let backend = Backend::start("").await;
    let port = free_port().await;
    let db = Sidecar::start(allow_all_plan("db", &home, port, backend.port), home.leaf("db"));
    let [removed, bystander] = [REMOVED, BYSTANDER].map(|host| leaf(&home, "web", host).identity());
    let mut first = connect_tls(port, &removed, &home, "db").await.unwrap();
    let mut second = connect_tls(port, &bystander, &home, "db").await.unwrap();
    assert_echo(&mut first).await;
    assert_echo(&mut second).await;

    db.apply(removed_hosts(&table(), false)).await;
    assert!(send_hello(port, &removed, &home).await.is_err());
    assert_echo(&mut first).await;

    db.apply(removed_hosts(&table(), true)).await;
    assert!(with_timeout("the connection is reset", first.read_u8()).await.is_err());
    assert_echo(&mut second).await;
}

#[tokio::test]
async fn removed_callee_loses_its_connections_and_gets_no_new_one() {
    let home = Cluster::new("home");
    let backend = Backend::start("").await;
    let [public, local] = [free_port().await, free_port().await];
    let plan = allow_all_plan("db", &home, public, backend.port);
    let _db = Sidecar::start(plan, leaf(&home, "db", REMOVED));
    drop(connect(public).await);
    let mut plan = empty_plan("web", &home);
    add_upstream(&mut plan, "db", "", local, &home.uri("db"), &[public]);
    let web = Sidecar::start(plan, home.leaf("web"));
    let mut open = connect(local).await;
    assert_echo(&mut open).await;

    web.apply(removed_hosts(&table(), true)).await;
    assert!(with_timeout("the connection is reset", open.read_u8()).await.is_err());
    let call =
        async { round_trip(&mut TcpStream::connect(("127.0.0.1", local)).await?, "x").await };
    assert!(with_timeout("the call fails", call).await.is_err());
}

/// Returns the status line of a request, which is empty if the connection has ended.
async fn status(stream: &mut BufReader<TlsStream<TcpStream>>) -> String {
    let mut line = String::new();
    let exchange = async {
        stream.write_all(b"HEAD / HTTP/1.1\r\nhost: db\r\n\r\n").await?;
        stream.read_line(&mut line).await?;
        while stream.read_line(&mut String::new()).await? > "\r\n".len() {}
        Ok::<(), std::io::Error>(())
    };
    drop(with_timeout("a response", exchange).await);
    line
}

#[tokio::test]
async fn chain_without_intentions_refuses_requests_on_a_kept_connection() {
    let home = Cluster::new("home");
    let port = free_port().await;
    let mut plan = allow_all_plan("db", &home, port, free_port().await);
    // The proxy itself answers an admitted request, because the route has no cluster.
    let routes = vec![Route::to_cluster("absent".into())];
    let mut http = Http::new(Protocol::Http, "db".into(), "db".into(), routes);
    http.normalization = Some(model::config_entry::RequestNormalization {
        merge_slashes: true,
        ..Default::default()
    });
    public_chain(&mut plan).forwarding = Forwarding::Http(Box::new(http));
    public_chain(&mut plan).authorization = None;
    let gateway = Sidecar::start(plan, home.leaf("db"));
    let caller = leaf(&home, "web", REMOVED).identity();
    let mut open = BufReader::new(connect_tls(port, &caller, &home, "db").await.unwrap());
    assert!(status(&mut open).await.contains("503"));
    gateway.apply(removed_hosts(&table(), false)).await;
    assert!(status(&mut open).await.contains("403"));
    gateway.apply(removed_hosts(&table(), true)).await;
    assert_eq!(status(&mut open).await, "");
}
