//! Tests that every route which writes a reference warns if it leads nowhere, and that the deletion
//! of a peering names only what refers to that peer.

use serde_json::json;

use crate::cluster::Cluster;

#[tokio::test(flavor = "multi_thread")]
async fn every_write_of_a_misspelled_peer_warns() {
    let cluster = Cluster::with_config("").await;
    assert_eq!(
        cluster.call("POST", "/v1/peering/token", r#"{"PeerName": "acme"}"#).await.status,
        200
    );
    let api = r#"{"Node": "n", "Address": "127.0.0.1", "Service": {"Service": "api"}}"#;
    assert_eq!(cluster.put("/v1/catalog/register", api).await.status, 200);
    for peer in ["acem", "acme"] {
        let intention = json!({
            "SourcePeer": peer, "SourceName": "web", "DestinationName": "db", "Action": "deny",
        });
        let exact = format!("/v1/connect/intentions/exact?source=peer:{peer}/web&destination=api");
        let export = json!({"data": {"services": ["api"], "consumers": [{"peer": peer}]}});
        let upstream =
            json!({"DestinationName": "db", "DestinationPeer": peer, "LocalBindPort": 1});
        let sidecar = json!({
            "Kind": "connect-proxy", "ID": "proxy", "Service": "proxy", "Port": 2,
            "Proxy": {"DestinationServiceName": "api", "Upstreams": [upstream]},
        });
        let instance = json!({"Node": "n", "Address": "127.0.0.1", "Service": sidecar});
        let transaction = json!([{"Service": {"Verb": "set", "Node": "n", "Service": sidecar}}]);
        for (method, path, body) in [
            ("POST", "/v1/connect/intentions", intention),
            ("PUT", &*exact, json!({"Action": "deny"})),
            ("PUT", "/api/multicluster/v2/exportedservices/all", export),
            ("PUT", "/v1/catalog/register", instance),
            ("PUT", "/v1/txn", transaction),
        ] {
            let response = cluster.call(method, path, &body.to_string()).await;
            assert_eq!(response.status, 200, "{path}: {}", response.body);
            let warning = response.headers.get("x-consul-warning").map(String::as_str);
            let expected = "there is no peering \"acem\"; did you mean acme?";
            assert_eq!(warning, (peer == "acem").then_some(expected), "{path}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn deleting_a_member_does_not_list_the_grants_of_its_group() {
    let cluster = Cluster::with_config("").await;
    let member = r#"{"PeerName": "acme", "Group": "shops"}"#;
    assert_eq!(cluster.call("POST", "/v1/peering/token", member).await.status, 200);
    for entry in [
        json!({"Kind": "sameness-group", "Name": "near", "Members": [{"Peer": "acme"}]}),
        json!({"Kind": "exported-services", "Name": "default", "Services": [
            {"Name": "both", "Consumers": [{"Peer": "group:shops"}, {"Peer": "acme"}]},
            {"Name": "same", "Consumers": [{"SamenessGroup": "near"}]},
            {"Name": "shared", "Consumers": [{"Peer": "group:shops"}]},
        ]}),
        json!({"Kind": "service-intentions", "Name": "both", "Sources": [
            {"Name": "own", "Peer": "acme", "Action": "allow"},
            {"Name": "same", "SamenessGroup": "near", "Action": "allow"},
            {"Name": "shared", "Peer": "group:shops", "Action": "allow"},
        ]}),
    ] {
        assert_eq!(cluster.put("/v1/config", &entry.to_string()).await.status, 200);
    }
    let deleted = cluster.call("DELETE", "/v1/peering/acme", "").await;
    let warning = &deleted.headers["x-consul-warning"];
    for listed in ["exports both, same;", "own => both", "same => both"] {
        assert!(warning.contains(listed), "{warning}");
    }
    assert!(!warning.contains("shared"), "{warning}");
}
