//! Tests the ACL differences from Consul listed in docs/reference/differences.md.

use serde_json::json;

use super::cluster::{DefaultDenyCluster, MANAGEMENT_TOKEN};

#[tokio::test(flavor = "multi_thread")]
async fn anonymous_noop_registration_leaves_node_unchanged() {
    let fixture = DefaultDenyCluster::start().await;
    let mut node = json!({"Node": "n2", "Address": "127.0.0.2"});
    fixture.put("/v1/catalog/register", node.clone(), MANAGEMENT_TOKEN).await;
    let read = || fixture.call("GET", "/v1/catalog/node/n2", String::new(), Some(MANAGEMENT_TOKEN));
    let before = read().await.body;
    node["NodeMeta"] = json!({});
    fixture.put("/v1/catalog/register", node.clone(), "anonymous").await;
    assert_eq!(read().await.body, before, "indexes must be unchanged too");

    let empty = node.to_string();
    node["NodeMeta"] = json!({"rack": "7"});
    fixture.put("/v1/catalog/register", node, MANAGEMENT_TOKEN).await;
    assert_eq!(fixture.call("PUT", "/v1/catalog/register", empty, None).await.status, 403);
    fixture.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn node_services_are_filtered_by_name_not_id() {
    let fixture = DefaultDenyCluster::start().await;
    let node =
        json!({"Node": "n2", "Address": "127.0.0.2", "Service": {"Service": "api", "ID": "api-1"}});
    fixture.put("/v1/catalog/register", node, MANAGEMENT_TOKEN).await;
    for (label, is_visible) in [("api", true), ("api-1", false)] {
        let rules =
            format!(r#"node "n2" {{ policy = "read" }} service "{label}" {{ policy = "read" }}"#);
        let token = fixture.create_token(label, &rules, json!({})).await;
        let node = fixture.call("GET", "/v1/catalog/node/n2", String::new(), Some(&token)).await;
        assert_eq!(node.body.contains("api-1"), is_visible, "{label}: {node:?}");
    }
    fixture.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn some_error_messages_differ_from_consul() {
    let fixture = DefaultDenyCluster::start().await;
    let method = r#"{"Name": "x", "Type": "jwt", "Config": {"Nope": 1}}"#;
    for (verb, path, body, status, text) in [
        ("GET", "acl/token/nope", "", 403, "token does not exist"),
        ("DELETE", "acl/token/nope", "", 404, "Cannot find token to delete"),
        ("PUT", "acl/token", r#"{"Rules": "x"}"#, 400, "did you mean Roles?"),
        ("PUT", "acl/policy", r#"{"Name": "x", "Rules": "nonsense"}"#, 500, "At 1:9: "),
        ("PUT", "acl/auth-method", method, 500, "invalid config key \"Nope\""),
        ("POST", "operator/raft/transfer-leader", "", 500, "this is the only server"),
        ("PUT", "txn", r#"[{"KV": {"Verb": "check-not-exists", "Key": "a"}}]"#, 409, "lacks"),
    ] {
        let token = (path != "txn").then_some(MANAGEMENT_TOKEN);
        let response = fixture.call(verb, &format!("/v1/{path}"), body.to_owned(), token).await;
        assert!(response.status == status && response.body.contains(text), "{path}: {response:?}");
        assert!(status != 409 || response.json()["KnownLeader"] == true, "{response:?}");
    }
    fixture.agent.shutdown().await;
}
