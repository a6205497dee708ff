//! Tests the selection of the ACL token used to execute a prepared query.

use serde_json::json;

use super::cluster::{DefaultDenyCluster, MANAGEMENT_TOKEN};

#[tokio::test(flavor = "multi_thread")]
async fn query_with_stored_token_serves_any_caller() {
    let fixture = DefaultDenyCluster::start().await;
    let all = Some(MANAGEMENT_TOKEN);
    let service = json!({"Name": "web", "Port": 80}).to_string();
    assert_eq!(fixture.call("PUT", "/v1/agent/service/register", service, all).await.status, 200);
    for (name, token) in [("open", MANAGEMENT_TOKEN), ("closed", "")] {
        let query =
            json!({"Name": name, "Token": token, "Service": {"Service": "web"}}).to_string();
        assert_eq!(fixture.call("POST", "/v1/query", query, all).await.status, 200);
    }
    let execute = async |name: &str, token: Option<&str>| {
        let path = format!("/v1/query/{name}/execute");
        let response = fixture.call("GET", &path, String::new(), token).await;
        let found = || response.json()["Nodes"].as_array().unwrap().len();
        (response.status, if response.status == 200 { found() } else { 0 })
    };
    let unknown = Some("5e11f00d-0000-4000-8000-000000000bad");
    assert_eq!((execute("open", None).await, execute("open", unknown).await), ((200, 1), (200, 1)));
    assert_eq!((execute("closed", None).await, execute("closed", all).await), ((200, 0), (200, 1)));
    assert_eq!(execute("closed", unknown).await, (403, 0));
    fixture.agent.shutdown().await;
}
