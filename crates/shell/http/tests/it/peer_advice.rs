//! Tests that peering error messages state the cause and the fix.

use crate::cluster::Cluster;

#[tokio::test(flavor = "multi_thread")]
async fn rejects_intention_with_peer_destination() {
    let cluster = Cluster::with_config("").await;
    for (method, endpoint) in [("GET", "check"), ("PUT", "exact"), ("DELETE", "exact")] {
        let path =
            format!("/v1/connect/intentions/{endpoint}?source=web&destination=peer:east/api");
        let rejected = cluster.call(method, &path, "").await;
        assert_eq!(rejected.status, 400, "{rejected:?}");
        assert!(
            rejected.body.contains("manage and check its intentions in that cluster"),
            "{rejected:?}"
        );
    }
    let matched = cluster.get("/v1/connect/intentions/match?by=source&name=peer:east/web").await;
    assert!(matched.status == 400 && matched.body.contains("SourcePeer"), "{matched:?}");
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn exact_intention_lookup_is_case_insensitive() {
    let cluster = Cluster::with_config("").await;
    let exact =
        |name| format!("/v1/connect/intentions/exact?source=peer:east/web&destination={name}");
    cluster.put(&exact("db"), r#"{"Action": "deny"}"#).await;
    assert_eq!(cluster.get(&exact("DB")).await.json()["Action"], "deny");
    cluster.agent.shutdown().await;
}
