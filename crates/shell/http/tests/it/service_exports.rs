//! Tests exported services in the v2 resource API.

use serde_json::json;

use crate::cluster::Cluster;

const PATH: &str = "/api/multicluster/v2/exportedservices/e1";

#[tokio::test]
async fn exported_services_resource_crud() {
    let cluster = Cluster::with_config("").await;
    let data = json!({"services": ["s1"], "consumers": [{"peer": "p1"}]});
    let written = cluster.put(PATH, &json!({"data": data}).to_string()).await;
    assert_eq!((written.status, &written.json()["id"]["name"]), (200, &json!("e1")));
    let read = cluster.get(PATH).await.json();
    assert_eq!((&read["data"], &read), (&data, &written.json()));
    let entry = cluster.get("/v1/config/exported-services/default").await.json();
    assert_eq!(entry["Services"], json!([{"Name": "s1", "Consumers": [{"Peer": "p1"}]}]));
    let all = cluster.get("/api/multicluster/v2/exportedservices?name_prefix=e").await.json();
    assert_eq!(all["resources"], json!([read]));
    // A GET response can be written back unchanged, unless its version is stale.
    assert_eq!(cluster.put(PATH, &read.to_string()).await.status, 200);
    let stale = format!("{PATH}?version={}", read["version"].as_str().unwrap());
    assert_eq!(cluster.put(&stale, &read.to_string()).await.status, 409);
    assert_eq!(cluster.call("DELETE", PATH, "").await.status_and_body(), (204, ""));
    assert_eq!(cluster.get(PATH).await.status, 404);
    assert_eq!(cluster.get("/v1/config/exported-services/default").await.status, 404);
    for (path, body) in
        [(PATH, r#"{"data": {"nosuch": 1}}"#), ("/api/multicluster/v2/exportedservices/E1", "{}")]
    {
        let rejected = cluster.put(path, body).await;
        assert_eq!(rejected.status, 400, "{rejected:?}");
    }
}

#[tokio::test]
async fn write_without_effect_fails_or_warns() {
    const ENTRY: &str = "/v1/config/exported-services/default";
    let cluster = Cluster::with_config("").await;
    assert_eq!(cluster.put("/v1/agent/service/register", r#"{"Name": "db"}"#).await.status, 200);
    let token = cluster.call("POST", "/v1/peering/token", r#"{"PeerName": "p1"}"#).await;
    assert_eq!(token.status, 200);
    let resource = json!({"data": {"services": ["db"], "consumers": [{"peer": "p1"}]}}).to_string();
    assert!(!cluster.put(PATH, &resource).await.headers.contains_key("x-consul-warning"));
    let mut entry = cluster.get(ENTRY).await.json();
    entry["Services"][0]["Name"] = json!("api");
    for undone in [
        cluster.put("/v1/config", &entry.to_string()).await,
        cluster.call("DELETE", ENTRY, "").await,
    ] {
        assert!(undone.status >= 400 && undone.body.contains("(default/e1)"), "{undone:?}");
    }
    entry["Meta"] = json!({});
    assert_eq!(cluster.put("/v1/config", &entry.to_string()).await.status, 200);
    assert!(cluster.put(PATH, &resource).await.headers.contains_key("x-consul-warning"));
    assert_eq!(cluster.get(ENTRY).await.json()["Services"][0]["Name"], "api");
}
