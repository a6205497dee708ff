//! Tests discovery chains and the merging of central config into proxies.

use serde_json::{Value, json};

use crate::cluster::Cluster;

const CHAIN_PATH: &str = "/v1/discovery-chain/web";

async fn put_config_entry(cluster: &Cluster, entry: Value) {
    let written = cluster.put("/v1/config", &entry.to_string()).await;
    assert_eq!((written.status, &*written.body), (200, "true"), "{entry}");
}

#[tokio::test(flavor = "multi_thread")]
async fn config_entry_updates_chain_and_wakes_blocking_query() {
    let cluster = Cluster::with_config("").await;
    let first = cluster.get(CHAIN_PATH).await;
    let chain = first.json()["Chain"].take();
    assert_eq!((&chain["Default"], &chain["Protocol"]), (&json!(true), &json!("tcp")));
    let sni = chain["Targets"]["web.default.default.dc1"]["SNI"].as_str().unwrap();
    assert!(sni.starts_with("web.default.dc1.internal.") && sni.ends_with(".consul"), "{sni}");
    assert_eq!(chain["AutoVirtualIPs"], Value::Null);

    let blocked = format!("{CHAIN_PATH}?index={}&wait=60s", first.index());
    let resolver = json!({"Kind": "service-resolver", "Name": "web", "ConnectTimeout": "33s"});
    let (woken, ()) = tokio::join!(cluster.get(&blocked), put_config_entry(&cluster, resolver));
    let chain = woken.json()["Chain"].take();
    assert_eq!(chain["Targets"]["web.default.default.dc1"]["ConnectTimeout"], "33s");
    assert_eq!(chain["AutoVirtualIPs"], json!(["240.0.0.1"]));
    assert_eq!(chain["ManualVirtualIPs"], json!([]));
}

#[tokio::test]
async fn post_applies_chain_overrides() {
    let cluster = Cluster::with_config("").await;
    let body = json!({"OverrideMeshGateway": {"Mode": "local"}, "OverrideProtocol": "grpc",
        "OverrideConnectTimeout": "22s"});
    let path = format!("{CHAIN_PATH}?compile-dc=dc2");
    let response = cluster.call("POST", &path, &body.to_string()).await;
    let chain = response.json()["Chain"].take();
    assert_eq!((&chain["Datacenter"], &chain["Protocol"]), (&json!("dc2"), &json!("grpc")));
    assert_eq!(chain["CustomizationHash"], "98809527");
    for (body, problem) in [
        (r#"{"OverrideMeshGateway": {"Mode": "x"}}"#, "Invalid OverrideMeshGateway.Mode parameter"),
        (r#"{"OverrideConnectTimeout": "soon"}"#, "Request decoding failed: "),
    ] {
        let rejected = cluster.call("POST", CHAIN_PATH, body).await;
        assert!(rejected.status == 400 && rejected.body.starts_with(problem), "{rejected:?}");
    }
    assert_eq!(cluster.call("POST", CHAIN_PATH, r#"{"Other": 1}"#).await.status, 200);
    let nameless = cluster.get("/v1/discovery-chain/").await;
    assert_eq!(nameless.status_and_body(), (400, "Missing chain name"));
}

#[tokio::test]
async fn merge_central_config_includes_proxy_defaults() {
    let cluster = Cluster::with_config("").await;
    let proxy = json!({"Node": "n1", "Address": "10.0.0.1", "Service": {"Kind": "connect-proxy",
        "ID": "web-proxy", "Service": "web-proxy", "Port": 21000,
        "Proxy": {"DestinationServiceName": "web"}}});
    assert_eq!(cluster.put("/v1/catalog/register", &proxy.to_string()).await.status, 200);
    let global = json!({"Kind": "proxy-defaults", "Name": "global",
        "Config": {"local_connect_timeout_ms": 1000}});
    put_config_entry(&cluster, global).await;
    put_config_entry(
        &cluster,
        json!({"Kind": "service-defaults", "Name": "web", "Protocol": "http"}),
    )
    .await;
    let config = json!({"local_connect_timeout_ms": 1000, "protocol": "http"});
    for (path, pointer) in [
        ("/v1/health/service/web-proxy", "/0/Service/Proxy/Config"),
        ("/v1/health/connect/web", "/0/Service/Proxy/Config"),
        ("/v1/catalog/service/web-proxy", "/0/ServiceProxy/Config"),
        ("/v1/catalog/connect/web", "/0/ServiceProxy/Config"),
        ("/v1/catalog/node-services/n1", "/Services/0/Proxy/Config"),
    ] {
        let plain = cluster.get(path).await.json();
        assert_eq!(plain.pointer(pointer), None, "{path}");
        let merged = cluster.get(&format!("{path}?merge-central-config")).await.json();
        assert_eq!(merged.pointer(pointer), Some(&config), "{path}");
    }
    let merged = cluster.get("/v1/catalog/service/web-proxy?merge-central-config").await.json();
    assert_eq!(merged[0]["Address"], "10.0.0.1");
}
