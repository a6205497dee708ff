//! Tests of the writes to `/v1/operator/peering-terms`, and of their warnings.

use crate::cluster::Cluster;

const PATH: &str = "/v1/operator/peering-terms/west";

/// Writes terms, and returns the last warning. The first is that there is no such peering.
async fn write(cluster: &Cluster, method: &str, body: &str) -> String {
    let response = cluster.call(method, PATH, body).await;
    assert_eq!(response.json(), true);
    response.headers["x-consul-warning"].clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn patch_keeps_a_suspension_and_put_reports_lifting_it() {
    let cluster = Cluster::with_config("").await;
    write(&cluster, "PATCH", r#"{"Suspended": true}"#).await;
    write(&cluster, "PATCH", r#"{"Imports": ["api"]}"#).await;
    let outdated = cluster.call("PATCH", &format!("{PATH}?cas=0"), r#"{"Imports": []}"#).await;
    assert_eq!(outdated.json(), false);
    for body in ["null", r#"{"Suspend": false}"#, r#"{"MaxRate": 0}"#] {
        assert_eq!(cluster.call("PATCH", PATH, body).await.status, 400, "{body}");
    }
    let stored = cluster.get(PATH).await.json();
    assert_eq!(stored["Suspended"], true);
    assert_eq!(stored["Imports"][0], "api");

    let warning = write(&cluster, "PUT", r#"{"Imports": ["db"]}"#).await;
    assert!(warning.contains("(Suspended), and lifted the suspension"), "{warning}");
    assert_eq!(cluster.get(PATH).await.json()["Suspended"], false);
    let warning = write(&cluster, "PUT", r#"{"Imports": null, "Suspended": true}"#).await;
    assert!(!warning.contains("PATCH"), "{warning}");
}

#[tokio::test(flavor = "multi_thread")]
async fn hiding_instances_warns_until_there_is_a_gateway() {
    let cluster = Cluster::with_config("").await;
    let hide = r#"{"HideInstances": true}"#;
    assert!(write(&cluster, "PUT", hide).await.contains("no mesh gateway"));
    let gateway = r#"{"Node": "edge", "Address": "127.0.0.1",
        "Service": {"Kind": "mesh-gateway", "Service": "gateway", "Port": 8443}}"#;
    assert_eq!(cluster.put("/v1/catalog/register", gateway).await.status, 200);
    assert!(!write(&cluster, "PUT", hide).await.contains("gateway"));
}
