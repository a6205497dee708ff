//! Tests that empty and absent values are serialized as in Consul 1.22.

use serde_json::{Value, json};

use crate::cluster::Cluster;

async fn read_and_explain_service(cluster: &Cluster, query: &Value, name: &str) -> (Value, Value) {
    let id = cluster.call("POST", "/v1/query", &query.to_string()).await.json()["ID"].clone();
    let read = cluster.get(&format!("/v1/query/{}", id.as_str().unwrap())).await.json();
    let explained = cluster.get(&format!("/v1/query/{name}/explain")).await.json();
    (read[0]["Service"].clone(), explained["Query"]["Service"].clone())
}

#[tokio::test(flavor = "multi_thread")]
async fn prepared_query_distinguishes_empty_from_absent() {
    let cluster = Cluster::with_config("").await;
    let service = json!({
        "Service": "web", "SamenessGroup": "",
        "Failover": {"NearestN": 0, "Datacenters": [], "Targets": null},
        "OnlyPassing": false, "IgnoreCheckIDs": null, "Near": "", "Tags": [],
        "NodeMeta": {}, "ServiceMeta": null, "Connect": false, "Peer": "",
    });
    let query = json!({"Name": "q", "Service": service});
    assert_eq!(read_and_explain_service(&cluster, &query, "q").await, (service.clone(), service));
    let template = json!({
        "Name": "t", "Template": {"Type": "name_prefix_match", "RemoveEmptyTags": true},
        "Service": {"Service": "web", "Tags": ["${name.suffix}"]},
    });
    assert_eq!(read_and_explain_service(&cluster, &template, "t").await.1["Tags"], json!([]));
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn legacy_intention_hash_tracks_content() {
    let cluster = Cluster::with_config("").await;
    let mut body = json!({"SourceName": "web", "DestinationName": "db", "Action": "allow"});
    let created = cluster.call("POST", "/v1/connect/intentions", &body.to_string()).await.json();
    let path = format!("/v1/connect/intentions/{}", created["ID"].as_str().unwrap());
    let before = cluster.get(&path).await.json()["Hash"].clone();
    assert_eq!(before.as_str().map(str::len), Some(44));
    cluster.put(&path, &body.to_string()).await;
    assert_eq!(cluster.get(&path).await.json()["Hash"], before);
    body["Action"] = json!("deny");
    cluster.put(&path, &body.to_string()).await;
    assert_ne!(cluster.get(&path).await.json()["Hash"], before);
    cluster.agent.shutdown().await;
}
