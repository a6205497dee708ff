//! The facts about its own agent that the trace of a call reveals.

use serde_json::json;

use super::cluster::{DefaultDenyCluster, MANAGEMENT_TOKEN};

#[tokio::test(flavor = "multi_thread")]
async fn trace_names_the_agents_node_only_with_node_read() {
    let fixture = DefaultDenyCluster::start().await;
    let node = json!({"Node": "n2", "Address": "127.0.0.2", "Service": {"Service": "traced"}});
    let path = "/v1/catalog/register";
    let put = fixture.call("PUT", path, node.to_string(), Some(MANAGEMENT_TOKEN)).await;
    assert_eq!(put.status, 200, "{put:?}");
    let rules = r#"service "traced" { policy = "read" } node "n2" { policy = "read" }"#;
    let narrow = fixture.create_token("narrow", rules, json!({})).await;
    let path = "/v1/agent/troubleshoot/call?source=web&destination=traced&dns";
    for (token, name) in [(MANAGEMENT_TOKEN, "alpha-node"), (&narrow, "(hidden by ACLs)")] {
        let report = fixture.call("GET", path, String::new(), Some(token)).await.json().to_string();
        assert!(report.contains(&format!("the DNS token of node {name}")), "{report}");
        assert_eq!(report.contains("alpha-node"), token == MANAGEMENT_TOKEN, "{report}");
    }
    fixture.agent.shutdown().await;
}
