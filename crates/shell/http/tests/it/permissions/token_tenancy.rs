//! Tests the limits of the tenancy that a token supplies, and denials outside `default/default`.

use model::acl::DefaultPolicy;
use serde_json::json;

use super::cluster::{DefaultDenyCluster, MANAGEMENT_TOKEN};
use crate::cluster::TestResponse;

pub(super) const TEAM_RULES: &str = r#"
acl = "write"
service_prefix "" { policy = "write" intentions = "write" }
key_prefix "" { policy = "write" }
session_prefix "" { policy = "write" }
node_prefix "" { policy = "read" }
"#;

/// Creates a policy and a token in a tenancy, and returns the token's secret.
pub(super) async fn team_token(
    cluster: &DefaultDenyCluster,
    (partition, namespace): (&str, &str),
    rules: &str,
) -> String {
    let path = |kind: &str| format!("/v1/acl/{kind}?partition={partition}&ns={namespace}");
    cluster.put(&path("policy"), json!({"Name": "team", "Rules": rules}), MANAGEMENT_TOKEN).await;
    let links = json!({"Policies": [{"Name": "team"}]});
    let token = cluster.put(&path("token"), links, MANAGEMENT_TOKEN).await;
    token["SecretID"].as_str().unwrap().to_owned()
}

async fn create_team(cluster: &DefaultDenyCluster, namespace: &str) -> String {
    cluster.put("/v1/namespace", json!({"Name": namespace}), MANAGEMENT_TOKEN).await;
    team_token(cluster, ("default", namespace), TEAM_RULES).await
}

async fn get(cluster: &DefaultDenyCluster, path: &str, token: &str) -> TestResponse {
    cluster.call("GET", path, String::new(), Some(token)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn default_policy_allow_moves_keys_only_with_the_setting() {
    for (infers_tenancy, namespace) in [(false, "default"), (true, "billing")] {
        let cluster = DefaultDenyCluster::with_config(|config| {
            config.acl.default_policy = DefaultPolicy::Allow;
            config.acl.infers_tenancy = infers_tenancy;
        })
        .await;
        let token = create_team(&cluster, "billing").await;
        cluster.put("/v1/kv/key", json!(1), &token).await;
        let stored = get(&cluster, &format!("/v1/kv/key?ns={namespace}"), MANAGEMENT_TOKEN).await;
        assert_eq!(stored.status, 200, "{namespace}");
        cluster.agent.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn source_beside_a_qualified_destination_stays_in_the_default_namespace() {
    let cluster = DefaultDenyCluster::start().await;
    let token = create_team(&cluster, "billing").await;
    let exact = |pair: &str| format!("/v1/connect/intentions/exact?source={pair}");
    for pair in ["web&destination=billing/a", "web&destination=b", "default/web&destination=c"] {
        cluster.put(&exact(pair), json!({"Action": "allow"}), &token).await;
    }
    let body = json!({"SourceName": "web", "DestinationName": "d", "DestinationNS": "billing",
        "Action": "allow"});
    cluster.call("POST", "/v1/connect/intentions", body.to_string(), Some(&token)).await;
    for (source, name) in [("default", "a"), ("billing", "b"), ("default", "c"), ("default", "d")] {
        let path = exact(&format!("{source}/web&destination=billing/{name}"));
        assert_eq!(get(&cluster, &path, MANAGEMENT_TOKEN).await.status, 200, "{path}");
    }
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn denial_names_the_tenancy_and_is_the_same_whether_the_object_exists() {
    let cluster = DefaultDenyCluster::start().await;
    let billing = create_team(&cluster, "billing").await;
    let shop = create_team(&cluster, "shop").await;
    let paths =
        ["kv/web", "agent/service/web", "agent/health/service/id/web", "health/connect/web"]
            .map(|path| format!("/v1/{path}?ns=shop"));
    let mut denials = Vec::new();
    for path in &paths {
        denials.push(get(&cluster, path, &billing).await.body);
    }
    cluster.put("/v1/kv/web", json!(1), &shop).await;
    cluster.put("/v1/agent/service/register", json!({"Name": "web"}), &shop).await;
    for (path, denial) in paths.iter().zip(&denials) {
        assert!(denial.ends_with(r#" in partition "default" in namespace "shop""#), "{denial}");
        assert_eq!(get(&cluster, path, &billing).await.status_and_body(), (403, denial.as_str()));
        assert_eq!(get(&cluster, path, &shop).await.status, 200, "{path}");
    }
    let denial = get(&cluster, "/v1/kv/web?ns=default", &billing).await.body;
    assert!(denial.ends_with(r#"'key:read' on "web""#), "{denial}");
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn denials_do_not_reveal_the_instances_or_intentions_of_another_team() {
    let cluster = DefaultDenyCluster::start().await;
    let billing = create_team(&cluster, "billing").await;
    let shop = create_team(&cluster, "shop").await;
    let register = "/v1/catalog/register?ns=shop";
    let intention = "/v1/connect/intentions/exact?source=shop/web&destination=shop/db";
    cluster.put(register, json!({"Node": "n", "Address": "127.0.0.2"}), MANAGEMENT_TOKEN).await;
    let check = json!({"Node": "n", "CheckID": "up", "Name": "up", "ServiceID": "db"});
    let delete = json!({"Verb": "delete", "Node": "n", "Service": {"ID": "db"}});
    let requests = [
        ("GET", intention, json!(null)),
        ("PUT", register, json!({"Node": "n", "SkipNodeUpdate": true, "Check": check})),
        ("PUT", "/v1/txn?ns=shop", json!([{"Check": {"Verb": "set", "Check": check}}])),
        ("PUT", "/v1/txn?ns=shop", json!([{"Service": delete}])),
    ];
    let mut denials = Vec::new();
    for (method, path, body) in &requests {
        denials.push(cluster.call(method, path, body.to_string(), Some(&billing)).await.body);
    }
    assert_eq!(get(&cluster, intention, &shop).await.status, 404);
    cluster.put(intention, json!({"Action": "allow"}), &shop).await;
    let db = json!({"Node": "n", "SkipNodeUpdate": true, "Service": {"Service": "db"}});
    cluster.put(register, db, &shop).await;
    for ((method, path, body), denial) in requests.iter().zip(denials) {
        assert!(denial.contains("Permission denied") && denial.contains("shop"), "{denial}");
        assert_eq!(cluster.call(method, path, body.to_string(), Some(&billing)).await.body, denial);
        let own = cluster.call(method, path, body.to_string(), Some(&shop)).await;
        assert_eq!(own.status, 200, "{own:?}");
    }
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn list_keeps_the_intentions_that_a_token_reads_by_their_source() {
    let cluster = DefaultDenyCluster::start().await;
    let token = create_team(&cluster, "billing").await;
    for pair in ["billing/web&destination=a", "web&destination=billing/b", "web&destination=c"] {
        let path = format!("/v1/connect/intentions/exact?source={pair}");
        cluster.put(&path, json!({"Action": "allow"}), MANAGEMENT_TOKEN).await;
    }
    let listed = get(&cluster, "/v1/connect/intentions", &token).await.json();
    assert_eq!(listed.as_array().unwrap().len(), 2, "{listed}");
    cluster.agent.shutdown().await;
}
