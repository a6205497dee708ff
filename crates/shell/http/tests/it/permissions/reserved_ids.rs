//! Tests that a service token cannot register IDs reserved for the agent and the server.

use serde_json::json;

use super::cluster::{DefaultDenyCluster, MANAGEMENT_TOKEN};

#[tokio::test(flavor = "multi_thread")]
async fn service_token_cannot_register_reserved_id() {
    let fixture = DefaultDenyCluster::start().await;
    let web = fixture.create_token("web", r#"service "web" { policy = "write" }"#, json!({})).await;
    let (service, check) = ("/v1/agent/service/register", "/v1/agent/check/register");
    let registered = fixture.call("PUT", service, r#"{"Name":"web"}"#.into(), Some(&web)).await;
    assert_eq!(registered.status, 200);
    let mut requests = vec![(service, json!({"Name": "web", "ID": "Consul"}))];
    for id in ["serfHealth", "SerfHealth", "_node_maintenance", "_service_maintenance:db"] {
        requests.push((service, json!({"Name": "web", "Check": {"CheckID": id, "TTL": "1h"}})));
        requests.push((check, json!({"Name": id, "ServiceID": "web", "TTL": "1h"})));
    }
    for (path, body) in requests {
        let denied = fixture.call("PUT", path, body.to_string(), Some(&web)).await;
        assert_eq!(denied.status, 403, "{body}: {denied:?}");
        let invalid = fixture.call("PUT", path, body.to_string(), Some(MANAGEMENT_TOKEN)).await;
        assert!(invalid.status == 400 && invalid.body.contains("is reserved"), "{invalid:?}");
    }
    fixture.put("/v1/session/create", json!({}), MANAGEMENT_TOKEN).await;
    fixture.agent.shutdown().await;
}
