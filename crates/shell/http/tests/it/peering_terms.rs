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

#[tokio::test(flavor = "multi_thread")]
async fn a_member_has_the_intentions_of_its_group_whatever_happens_to_its_terms() {
    let cluster = Cluster::with_config("").await;
    let membership = "/v1/operator/peering-group/west";
    let denial = r#"{"Kind": "service-intentions", "Name": "db",
        "Sources": [{"Name": "web", "Peer": "group:shops", "Action": "deny"}]}"#;
    let written = cluster.put("/v1/config", denial).await;
    assert!(written.headers["x-consul-warning"].contains("has no members"));
    let conflict = r#"{"PeerName": "west", "Group": "shops", "Export": ["db"], "Allow": ["web"]}"#;
    let rejected = cluster.call("POST", "/v1/peering/token", conflict).await;
    assert!(rejected.body.contains("would override the denial"), "{}", rejected.body);
    assert_eq!(cluster.put(membership, r#"{"Group": "shops"}"#).await.status, 400);

    let request = r#"{"PeerName": "west", "Group": "shops"}"#;
    assert_eq!(cluster.call("POST", "/v1/peering/token", request).await.status, 200);
    for method in ["PUT", "DELETE"] {
        assert_eq!(cluster.call(method, PATH, "{}").await.status, 200);
    }
    assert_eq!(cluster.put(membership, "{}").await.status, 400);
    let matching = "/v1/connect/intentions/match?by=destination&name=db";
    assert_eq!(cluster.get(matching).await.json()["db"][0]["SourcePeer"], "west");

    let moved = cluster.put(membership, r#"{"Group": "shosp"}"#).await;
    assert!(moved.headers["x-consul-warning"].contains("check its spelling"));
    assert!(cluster.get(matching).await.json()["db"][0].is_null());
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_meta_of_a_request_sets_the_group() {
    let cluster = Cluster::with_config("").await;
    let generate = async |fields: &str| {
        cluster
            .call("POST", "/v1/peering/token", &format!(r#"{{"PeerName": "west"{fields}}}"#))
            .await
    };
    let read = async || cluster.get("/v1/peering/west?details").await.json();
    for path in ["/v1/peering/token", "/v1/peering/establish"] {
        let body = r#"{"PeerName": "west", "Group": "banks", "Meta": {"proconsul-group": "shops"}"#;
        let token = if path.ends_with("token") { "" } else { r#", "PeeringToken": "x""# };
        let conflict = cluster.call("POST", path, &format!("{body}{token}}}")).await;
        assert!(
            conflict.status == 400 && conflict.body.contains("omit either"),
            "{}",
            conflict.body
        );
    }
    let shops = r#", "Meta": {"proconsul-group": "shops"}"#;
    assert_eq!(generate(shops).await.status, 200);
    let stored = read().await;
    assert_eq!(stored["Group"], "shops");
    assert_eq!(stored["Meta"], serde_json::json!({"proconsul-group": "shops"}));
    assert!(!generate(shops).await.headers["x-consul-warning"].contains("Meta"));

    assert_eq!(cluster.call("DELETE", "/v1/operator/peering-group/west", "").await.status, 200);
    assert_eq!(generate("").await.status, 200);
    assert!(read().await["Group"].is_null());

    let ignored = generate(r#", "Meta": {"tier": "gold"}"#).await;
    assert!(ignored.headers["x-consul-warning"].contains("Meta (-meta) is not stored"));
    assert_eq!(read().await["Meta"], stored["Meta"]);
}
