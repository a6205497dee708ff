//! Errors about peers name the cause and the remedy.

use crate::cluster::Cluster;

#[tokio::test(flavor = "multi_thread")]
async fn a_destination_in_a_peer_is_decided_by_that_cluster() {
    let cluster = Cluster::with("").await;
    for (method, endpoint) in [("GET", "check"), ("PUT", "exact"), ("DELETE", "exact")] {
        let path =
            format!("/v1/connect/intentions/{endpoint}?source=web&destination=peer:east/api");
        let refused = cluster.call(method, &path, "").await;
        assert_eq!(refused.status, 400, "{refused:?}");
        assert!(refused.body.contains("that cluster decides"), "{refused:?}");
    }
    let matched = cluster.get("/v1/connect/intentions/match?by=source&name=peer:east/web").await;
    assert!(matched.status == 400 && matched.body.contains("SourcePeer"), "{matched:?}");
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_intention_is_found_by_every_spelling_that_would_replace_it() {
    let cluster = Cluster::with("").await;
    let exact =
        |name| format!("/v1/connect/intentions/exact?source=peer:east/web&destination={name}");
    cluster.put(&exact("db"), r#"{"Action": "deny"}"#).await;
    assert_eq!(cluster.get(&exact("DB")).await.json()["Action"], "deny");
    cluster.agent.shutdown().await;
}
