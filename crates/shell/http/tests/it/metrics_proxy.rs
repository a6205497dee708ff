//! Tests the UI metrics proxy.

use std::sync::{Arc, Mutex};

use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
    task::JoinSet,
};

use crate::cluster::Cluster;

const PROXY_PATH: &str = "/v1/internal/ui/metrics-proxy";

/// Starts a mock backend. Returns its port and the recorded requests.
async fn start_backend(tasks: &mut JoinSet<()>) -> (u16, Arc<Mutex<Vec<String>>>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let requests = Arc::new(Mutex::new(Vec::new()));
    let recorded = requests.clone();
    tasks.spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut request = Vec::new();
            while !request.ends_with(b"\r\n\r\n") {
                let Ok(byte) = stream.read_u8().await else { break };
                request.push(byte);
            }
            recorded.lock().unwrap().push(String::from_utf8(request).unwrap());
            let response = "HTTP/1.1 200 OK\r\ncontent-length: 2\r\nx-own: 1\r\n\r\n{}";
            let _ = stream.write_all(response.as_bytes()).await;
        }
    });
    (port, requests)
}

#[tokio::test]
async fn proxies_only_allowed_paths_to_configured_backend() {
    let mut tasks = JoinSet::new();
    let (port, requests) = start_backend(&mut tasks).await;
    let cluster = Cluster::with_config(&format!(
        "ui_config {{ enabled = true metrics_provider = \"prometheus\" metrics_proxy {{
            base_url = \"http://127.0.0.1:{port}\"
            add_headers = [{{ name = \"authorization\" value = \"Bearer backend\" }}] }} }}"
    ))
    .await;
    let proxied =
        cluster.get(&format!("{PROXY_PATH}/api/v1/query?query=up%7B%7D&token=mine")).await;
    assert_eq!((proxied.status, &*proxied.body, &*proxied.headers["x-own"]), (200, "{}", "1"));
    let request = requests.lock().unwrap().pop().unwrap();
    assert!(request.starts_with("GET /api/v1/query?query=up%7B%7D HTTP/1.1\r\n"), "{request}");
    assert!(request.contains("authorization: Bearer backend\r\n"), "{request}");
    for (path, status) in [("/api/v1/admin", 403), ("/api/v1/query%2F..%2Fadmin", 400)] {
        assert_eq!(cluster.get(&format!("{PROXY_PATH}{path}")).await.status, status, "{path}");
    }
    assert!(requests.lock().unwrap().is_empty());
}

#[tokio::test]
async fn needs_read_access_in_every_namespace() {
    const ROOT: &str = "5b1c2d3e-4f50-4617-8293-a4b5c6d7e8f9";
    let mut tasks = JoinSet::new();
    let (port, _) = start_backend(&mut tasks).await;
    let hcl = format!("ui_config {{ metrics_proxy {{ base_url = \"http://127.0.0.1:{port}\" }} }}");
    let cluster = Cluster::with_token_and_config("dc1", ROOT, &hcl).await;
    let put = async |path: &str, body: Value| {
        let response = cluster.put(&format!("/v1/{path}?token={ROOT}"), &body.to_string()).await;
        assert_eq!(response.status, 200, "{}", response.body);
        response.json()
    };
    let rules = r#"service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }"#;
    put("acl/policy", json!({"Name": "read", "Rules": rules})).await;
    let grant = json!({"Policies": [{"Name": "read"}]});
    let token = put("acl/token", grant.clone()).await;
    put("acl/token/00000000-0000-0000-0000-000000000002", grant).await;
    let statuses = async || {
        let mut found = Vec::new();
        for secret in [ROOT, token["SecretID"].as_str().unwrap(), ""] {
            found.push(cluster.get(&format!("{PROXY_PATH}/x?token={secret}")).await.status);
        }
        found
    };
    assert_eq!(statuses().await, [200, 200, 200]);
    put("namespace", json!({"Name": "finance"})).await;
    assert_eq!(statuses().await, [200, 403, 403]);
}

#[tokio::test]
async fn topology_loads_rates_only_from_prometheus() {
    let mut tasks = JoinSet::new();
    let (port, _) = start_backend(&mut tasks).await;
    for (provider, has_rates) in [("prometheus", true), ("other", false)] {
        let cluster = Cluster::with_config(&format!(
            "ui_config {{ enabled = true metrics_provider = \"{provider}\" metrics_proxy {{
                base_url = \"http://127.0.0.1:{port}\" }} }}"
        ))
        .await;
        let page = cluster.get("/ui/dc1/services/consul/topology").await.body;
        assert_eq!(page.contains("data-rates-script="), has_rates, "{page}");
        assert_eq!(page.contains("Rates from Prometheus are not loaded"), has_rates, "{page}");
    }
}

#[tokio::test]
async fn returns_404_when_proxy_or_ui_is_disabled() {
    let cluster = Cluster::with_config("").await;
    let disabled = cluster.get(&format!("{PROXY_PATH}/x")).await;
    assert_eq!(disabled.status_and_body(), (404, "Metrics proxy is not enabled"));
    let cluster = Cluster::with_config("ui_config { enabled = false }").await;
    assert_eq!(
        cluster.get(&format!("{PROXY_PATH}/x")).await.status_and_body(),
        (404, "UI is not enabled")
    );
}
