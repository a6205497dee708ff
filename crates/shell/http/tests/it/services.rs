//! Tests service registration with named ports and sidecar ports, node IDs, and automatic
//! configuration reloads.

use std::fs;

use serde_json::{Value, json};

use crate::{cluster::Cluster, peers::start_peered_clusters};

const REGISTER_PATH: &str = "/v1/agent/service/register";

async fn put(cluster: &Cluster, path: &str, body: Value) {
    let response = cluster.put(path, &body.to_string()).await;
    assert_eq!(response.status, 200, "{response:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn named_ports_appear_in_agent_catalog_and_peer() {
    let (alpha, beta) = start_peered_clusters().await;
    let ports = json!([{"Name": "metrics", "Port": 9102, "Default": false},
        {"Name": "http", "Port": 8080, "Default": true}]);
    put(&alpha, REGISTER_PATH, json!({"Name": "web", "Ports": ports})).await;
    let external = json!({"Service": "db", "Ports": ports});
    put(&alpha, "/v1/catalog/register", json!({"Node": "n", "Address": "a", "Service": external}))
        .await;
    for (cluster, path, field) in [
        (&alpha, "/v1/agent/service/web", "/Port"),
        (&alpha, "/v1/catalog/service/web", "/0/ServicePort"),
        (&alpha, "/v1/health/service/web", "/0/Service/Port"),
        (&alpha, "/v1/catalog/node/n", "/Services/db/Port"),
        (&beta, "/v1/health/service/web?peer=east", "/0/Service/Port"),
    ] {
        let body = cluster.poll_until(path, |response| response.body.contains("9102")).await.json();
        assert_eq!(body.pointer(field), Some(&json!(8080)), "{path}");
        assert_eq!(body.pointer(&format!("{field}s")), Some(&ports), "{path}");
    }
    let page = alpha.get("/ui/dc1/services/web").await.body;
    assert!(page.contains(":8080 (metrics 9102, http 8080)"), "{page}");
    let invalid = json!({"Service": "db", "Ports": [{"Name": "http", "Port": 80}]});
    let body = json!({"Node": "n", "Address": "a", "Service": invalid}).to_string();
    assert!(alpha.put("/v1/catalog/register", &body).await.body.contains("marked as Default"));
    alpha.agent.shutdown().await;
    beta.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn allocates_sidecar_ports_from_configured_range() {
    let cluster =
        Cluster::with_config("ports { sidecar_min_port = 30000 sidecar_max_port = 30000 }").await;
    let service =
        |name: &str| json!({"Name": name, "Connect": {"SidecarService": {"Check": {"TTL": "1h"}}}});
    put(&cluster, REGISTER_PATH, service("web")).await;
    assert_eq!(cluster.get("/v1/agent/service/web-sidecar-proxy").await.json()["Port"], 30_000);
    let full = cluster.put(REGISTER_PATH, &service("db").to_string()).await;
    assert!(full.body.contains("none left in the configured range [30000, 30000]"), "{full:?}");
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn node_id_resolves_to_renamed_node() {
    let cluster = Cluster::start_matching_fixtures("alpha").await;
    let id = "ab12cd34-2222-3333-4444-555555555555";
    for name in ["old", "new"] {
        put(&cluster, "/v1/catalog/register", json!({"ID": id, "Node": name, "Address": "a"}))
            .await;
    }
    assert_eq!(cluster.get("/v1/catalog/node/old").await.json(), Value::Null);
    for path in [format!("/v1/catalog/node/{id}"), "/v1/catalog/node-services/ab12".to_owned()] {
        assert_eq!(cluster.get(&path).await.json()["Node"]["Node"], "new", "{path}");
    }
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn auto_reload_applies_changed_file() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("agent.hcl");
    fs::write(&file, "auto_reload_config = true").unwrap();
    let cluster = Cluster::from_file(&file).await;
    fs::write(&file, "auto_reload_config = true service { name = \"web\" }").unwrap();
    cluster.poll_until("/v1/agent/service/web", |response| response.status == 200).await;
    cluster.agent.shutdown().await;
}
