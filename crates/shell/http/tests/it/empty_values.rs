//! Tests that empty maps and lists (`{}` and `[]`) round-trip as in Consul 1.22, and the cases in
//! which Proconsul differs.

use serde_json::{Value, json};

use crate::cluster::Cluster;

async fn put(cluster: &Cluster, path: &str, body: &Value) -> String {
    let response = cluster.put(path, &body.to_string()).await;
    assert_eq!(response.status, 200, "{path}: {}", response.body);
    response.body
}

async fn put_json(cluster: &Cluster, path: &str, body: &Value) -> Value {
    serde_json::from_str(&put(cluster, path, body).await).unwrap()
}

/// Asserts the value at each JSON pointer. Unlike indexing, distinguishes absent from `null`.
#[track_caller]
fn assert_at(response: &Value, pointers: &[&str], expected: &Value) {
    for pointer in pointers {
        assert_eq!(response.pointer(pointer), Some(expected), "{pointer} of {response}");
    }
}

fn registration_body(map: &Value) -> Value {
    json!({
        "Node": "n", "Address": "127.0.0.1", "NodeMeta": map, "TaggedAddresses": map,
        "Service": {"Service": "web", "Meta": map},
        "Check": {"CheckID": "c", "Name": "c", "Status": "passing", "ServiceID": "web"},
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn catalog_preserves_empty_maps_and_index_on_rewrite() {
    let cluster = Cluster::with_config("").await;
    let mut last_index = 0;
    for map in [Value::Null, json!({}), Value::Null] {
        // Deregister first, because an existing node keeps the form (`null` or `{}`) in which its
        // maps were first written.
        put(&cluster, "/v1/catalog/deregister", &json!({"Node": "n"})).await;
        put(&cluster, "/v1/catalog/register", &registration_body(&map)).await;
        let health = cluster.get("/v1/health/service/web").await;
        let maps = ["/0/Node/Meta", "/0/Node/TaggedAddresses", "/0/Service/Meta"];
        assert_at(&health.json(), &maps, &map);
        let flat = cluster.get("/v1/catalog/service/web").await.json();
        assert_at(&flat, &["/0/NodeMeta", "/0/TaggedAddresses"], &map);
        assert_at(&flat, &["/0/ServiceMeta"], &json!({}));
        let node = cluster.get("/v1/internal/ui/node/n").await.json();
        assert_at(&node, &["/Meta", "/TaggedAddresses", "/Services/0/Meta"], &map);
        let filtered = "/v1/health/service/web?filter=Service.Meta+is+empty";
        assert_eq!(cluster.get(filtered).await.json(), health.json());

        assert!(health.index() > last_index);
        last_index = health.index();
        put(&cluster, "/v1/catalog/register", &registration_body(&map)).await;
        assert_eq!(cluster.get("/v1/health/service/web").await.index(), last_index);
    }
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn txn_preserves_empty_maps() {
    let cluster = Cluster::with_config("").await;
    for map in [Value::Null, json!({})] {
        let node =
            json!({"Node": "n", "Address": "127.0.0.1", "Meta": map, "TaggedAddresses": map});
        let operations = json!([
            {"Node": {"Verb": "set", "Node": node}},
            {"Service": {"Verb": "set", "Node": "n", "Service": {"Service": "web", "Meta": map}}},
        ]);
        let results = &put_json(&cluster, "/v1/txn", &operations).await["Results"];
        assert_at(results, &["/0/Node/Meta", "/0/Node/TaggedAddresses", "/1/Service/Meta"], &map);
    }
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn service_preserves_empty_meta_and_tags_but_sidecar_does_not() {
    let cluster = Cluster::with_config("").await;
    let node_check = json!({"Name": "z", "TTL": "1h"});
    put(&cluster, "/v1/agent/check/register", &node_check).await;
    for (meta, tags) in [(Value::Null, Value::Null), (json!({}), json!([]))] {
        let service = json!({
            "Name": "web", "Port": 80, "Meta": meta, "Tags": tags, "Check": {"TTL": "1h"},
            "Connect": {"SidecarService": {"Check": {"TTL": "1h"}}},
        });
        put(&cluster, "/v1/agent/service/register", &service).await;
        let health = cluster.get("/v1/agent/health/service/name/web").await.json();
        assert_at(&health, &["/0/Checks/0/ServiceTags"], &tags);
        assert_at(&health, &["/0/Checks/1/ServiceTags"], &Value::Null);
        let has_meta = |rows: Value, meta: &Value| rows.pointer("/0/Service/Meta") == Some(meta);
        cluster.poll_until("/v1/health/service/web", |rows| has_meta(rows.json(), &meta)).await;
        let sidecar = cluster.get("/v1/health/service/web-sidecar-proxy").await.json();
        assert_at(&sidecar, &["/0/Service/Meta"], &Value::Null);
    }
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sessions_and_config_entries_preserve_empty_lists() {
    let cluster = Cluster::with_config("").await;
    let defaults =
        json!({"Kind": "proxy-defaults", "Name": "global", "Config": {"protocol": "http"}});
    put(&cluster, "/v1/config", &defaults).await;
    for (list, map) in [(Value::Null, Value::Null), (json!([]), json!({}))] {
        let created =
            put_json(&cluster, "/v1/session/create", &json!({"ServiceChecks": list})).await;
        let path = format!("/v1/session/info/{}", created["ID"].as_str().unwrap());
        assert_at(&cluster.get(&path).await.json(), &["/0/ServiceChecks"], &list);

        let service = json!({"Name": "web", "Hosts": list});
        let listener = json!({"Port": 80, "Protocol": "http", "Services": [service]});
        let tls = json!({"Certificates": list, "CipherSuites": list});
        let api_listener = json!({"Name": "l", "Port": 80, "Protocol": "http", "TLS": tls});
        let rule = json!({"Filters": {"Headers": [{"Add": map, "Remove": list}]}, "Matches": list});
        let entries: [(&str, Value, &[&str]); 6] = [
            ("service-router", json!({"Routes": list}), &["/Routes"]),
            ("terminating-gateway", json!({"Services": list}), &["/Services"]),
            (
                "ingress-gateway",
                json!({"Listeners": [listener]}),
                &["/Listeners/0/Services/0/Hosts"],
            ),
            (
                "api-gateway",
                json!({"Listeners": [api_listener]}),
                &["/Listeners/0/TLS/Certificates", "/Listeners/0/TLS/CipherSuites"],
            ),
            ("tcp-route", json!({"Parents": list, "Services": list}), &["/Parents", "/Services"]),
            (
                "http-route",
                json!({"Hostnames": list, "Rules": [rule]}),
                &["/Hostnames", "/Rules/0/Matches", "/Rules/0/Filters/Headers/0/Remove"],
            ),
        ];
        for (kind, mut entry, lists) in entries {
            (entry["Kind"], entry["Name"]) = (json!(kind), json!(kind));
            put(&cluster, "/v1/config", &entry).await;
            let path = format!("/v1/config/{kind}/{kind}");
            let read = cluster.get(&path).await.json();
            assert_at(&read, lists, &list);
            put(&cluster, "/v1/config", &entry).await;
            assert_eq!(cluster.get(&path).await.json(), read);
        }
        let route = cluster.get("/v1/config/http-route/http-route").await.json();
        assert_at(&route, &["/Rules/0/Filters/Headers/0/Add"], &map);
    }
    cluster.agent.shutdown().await;
}

/// Proconsul returns `[]` for each of these absent lists, whereas Consul returns `null`.
#[tokio::test(flavor = "multi_thread")]
async fn some_absent_lists_serialize_as_empty() {
    let (cluster, empty) = (Cluster::with_config("").await, json!([]));
    put(&cluster, "/v1/catalog/register", &registration_body(&Value::Null)).await;
    let query = json!({"Name": "q", "Service": {"Service": "web"}});
    cluster.call("POST", "/v1/query", &query.to_string()).await;
    let found = cluster.get("/v1/query/q/execute").await.json();
    assert_at(&found, &["/Nodes/0/Service/Tags", "/Nodes/0/Checks/0/ServiceTags"], &empty);
    let get = json!([{"Service": {"Verb": "get", "Node": "n", "Service": {"ID": "web"}}}]);
    assert_at(&put_json(&cluster, "/v1/txn", &get).await, &["/Results/0/Service/Tags"], &empty);
    let matched = cluster.get("/v1/connect/intentions/match?by=source&name=web").await.json();
    assert_at(&matched, &["/web"], &empty);
    let created = put_json(&cluster, "/v1/session/create", &json!({"NodeChecks": null})).await;
    let path = format!("/v1/session/info/{}", created["ID"].as_str().unwrap());
    assert_at(&cluster.get(&path).await.json(), &["/0/NodeChecks"], &empty);
    cluster.agent.shutdown().await;
}

/// Proconsul returns `[]` for `ExpandedPolicies` and `ExpandedRoles`, whereas Consul returns
/// `null`.
#[tokio::test(flavor = "multi_thread")]
async fn expanded_token_has_empty_policy_and_role_lists() {
    let cluster = Cluster::with_token("dc1", "root").await;
    let token = put_json(&cluster, "/v1/acl/token?token=root", &json!({})).await;
    let id = token["AccessorID"].as_str().unwrap();
    let expanded = cluster.get(&format!("/v1/acl/token/{id}?expanded=true&token=root")).await;
    assert_at(&expanded.json(), &["/ExpandedPolicies", "/ExpandedRoles"], &json!([]));
    cluster.agent.shutdown().await;
}

/// Proconsul returns `null` for empty tags in these responses, whereas Consul returns `[]`. The
/// catalog stores both absent and empty tags as `[]`, so it cannot tell them apart.
#[tokio::test(flavor = "multi_thread")]
async fn empty_tags_are_null_in_txn_checks_and_ui_nodes() {
    let cluster = Cluster::with_config("").await;
    let mut body = registration_body(&Value::Null);
    body["Service"]["Tags"] = json!([]);
    put(&cluster, "/v1/catalog/register", &body).await;
    let get = json!([{"Check": {"Verb": "get", "Check": {"Node": "n", "CheckID": "c"}}}]);
    let read = put_json(&cluster, "/v1/txn", &get).await;
    assert_at(&read, &["/Results/0/Check/ServiceTags"], &Value::Null);
    let node = cluster.get("/v1/internal/ui/node/n").await.json();
    assert_at(&node, &["/Services/0/Tags", "/Checks/0/ServiceTags"], &Value::Null);
    cluster.agent.shutdown().await;
}
