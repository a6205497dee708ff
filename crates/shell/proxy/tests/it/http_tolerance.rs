//! Unusual requests and responses, and failing upstreams, which the proxy treats as Envoy does.

use std::time::Duration;

use mesh::plan::Discovery;
use serde_json::json;
use tokio::net::TcpListener;

use crate::{
    http_fixture::{HttpProxy, Script, app_cluster, header, http, route, static_cluster},
    wait::with_timeout,
};

fn closing(status: u16) -> String {
    format!("HTTP/1.1 {status} X\nconnection: close\ncontent-length: 0\n\n")
}

#[tokio::test]
async fn forwards_unescaped_query_encoded_host_and_folded_header() {
    let headers = json!({"Set": {"x-share": "100%%", "x-from": "%HOSTNAME%%PROTOCOL%"}});
    let headers = serde_json::from_value(headers).unwrap();
    let proxy = HttpProxy::start(|plan| route(plan).request_headers = headers).await;
    let query: String = ('!'..='~').filter(|character| *character != '#').collect();
    let mut client = proxy.client().await;
    client.send(&format!("GET /<`>?{query} HTTP/1.1\nhost: tmp%2Fdb.sock\n\n")).await;
    let mut server = proxy.server().await;
    let head = server.head().await;
    assert!(head.starts_with(&format!("GET /%3C%60%3E?{query} HTTP/1.1\n")), "{head}");
    assert_eq!(
        ["host", "x-share", "x-from"].map(|name| header(&head, name).unwrap()),
        ["tmp%2Fdb.sock", "100%", "%HOSTNAME%%PROTOCOL%"]
    );
    server.send("HTTP/1.1 200 OK\nx-folded: one\n two\ncontent-length: 0\n\n").await;
    assert_eq!(header(&client.head().await, "x-folded"), Some("one two"));
}

#[tokio::test]
async fn client_that_reads_only_after_its_upload_gets_an_early_response() {
    const SIZE: usize = 16 << 20;
    let proxy = HttpProxy::start(|_| {}).await;
    let mut client = proxy.client().await;
    client.send(&format!("POST / HTTP/1.1\nhost: db\ncontent-length: {SIZE}\n\nx")).await;
    let body = "x".repeat(SIZE - 1);
    tokio::join!(client.send(&body), async {
        let mut server = proxy.server().await;
        server.head().await;
        server.send(&closing(413)).await;
    });
    let head = client.head().await;
    assert_eq!((&head[9..12], header(&head, "connection")), ("413", Some("close")));
}

#[tokio::test]
async fn retry_goes_to_another_instance_and_starts_no_failover() {
    let mut proxy = HttpProxy::start(|plan| route(plan).retry_on = vec!["5xx".into()]).await;
    let other = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let ports = [&proxy.app, &other].map(|listener| listener.local_addr().unwrap().port());
    let mut client = proxy.client().await;
    let mut instances_of_call = async |proxy: &HttpProxy| {
        client.get("/", "").await;
        let mut instances = Vec::new();
        for status in [500, 200] {
            let (instance, mut server) = tokio::select! {
                server = proxy.server() => (0, server),
                next = with_timeout("a connection", other.accept()) => (1, Script::new(next.unwrap().0)),
            };
            server.head().await;
            server.send(&closing(status)).await;
            instances.push(instance);
        }
        assert_eq!(client.response().await, "200 ");
        instances.sort_unstable();
        instances
    };
    proxy.update(|plan| *app_cluster(plan) = static_cluster(&ports)).await;
    for _ in 0..16 {
        assert_eq!(instances_of_call(&proxy).await, [0, 1]);
    }
    assert_eq!([2, 5].map(|class| proxy.cluster_responses(class)), [16, 0]);
    proxy
        .update(|plan| {
            plan.clusters.insert("near".into(), static_cluster(&ports[..1]));
            plan.clusters.insert("far".into(), static_cluster(&ports[1..]));
            app_cluster(plan).discovery = Discovery::Failover(vec!["near".into(), "far".into()]);
        })
        .await;
    assert_eq!(instances_of_call(&proxy).await, [0, 0]);
}

#[tokio::test]
async fn failures_of_the_upstream_count_as_5xx_and_those_of_the_client_do_not() {
    let mut proxy = HttpProxy::start(|_| {}).await;
    let mut client = proxy.client().await;
    for (response, status) in [
        ("", "503"),
        ("220 ready\n\n", "502"),
        ("HTTP/1.1 200 OK\ntransfer-encoding: gzip, chunked\n\n0\n\n", "502"),
    ] {
        client.get("/", "").await;
        let mut server = proxy.server().await;
        server.head().await;
        server.send(response).await;
        drop(server);
        assert_eq!(&client.response().await[..3], status, "{response}");
    }
    let mut faulty = proxy.client().await;
    faulty.send("POST / HTTP/1.1\nhost: db\ntransfer-encoding: chunked\n\nno size\n").await;
    assert_eq!(faulty.response().await, "400 invalid request body");
    assert_eq!([4, 5].map(|class| proxy.cluster_responses(class)), [0, 3]);

    proxy.update(|plan| route(plan).timeout = Some(Duration::from_millis(20))).await;
    client.get("/", "").await;
    assert_eq!(client.response().await, "504 upstream request timeout");
    proxy.update(|plan| *app_cluster(plan) = static_cluster(&[])).await;
    client.get("/", "").await;
    assert_eq!(client.response().await, "503 no healthy upstream");
    assert_eq!(proxy.cluster_responses(5), 5);
}

#[tokio::test]
async fn conditions_and_rewrites_see_the_target_as_it_was_sent() {
    let matching = json!({
        "PathPrefix": "/<a>", "QueryParam": [{"Name": "<", "Exact": "\"1\""}],
        "Header": [{"Name": ":path", "Suffix": "\"1\""}],
    });
    let proxy = HttpProxy::start(|plan| {
        http(plan).normalization = None;
        route(plan).matching = serde_json::from_value(matching).unwrap();
        route(plan).prefix_rewrite = "/b".into();
    })
    .await;
    let mut client = proxy.client().await;
    client.get("/<a>/`?<=\"2\"", "").await;
    assert_eq!(client.response().await, "404 ");
    client.get("/<a>/`?<=\"1\"", "").await;
    let head = proxy.server().await.head().await;
    assert!(head.starts_with("GET /b/`?<=\"1\" HTTP/1.1\n"), "{head}");
    assert_eq!(header(&head, "x-envoy-original-path"), Some("/<a>/`?<=\"1\""));
}
