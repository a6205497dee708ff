//! Tests user events.

use serde_json::{Value, json};
use tokio::time::{Duration, timeout};

use crate::cluster::Cluster;

#[tokio::test(flavor = "multi_thread")]
async fn event_is_delivered_only_if_filters_match() {
    let cluster = Cluster::with_config("node_name = \"here\"").await;
    assert_eq!(cluster.get("/v1/event/list").await.json(), json!([]));
    let fired = cluster.put("/v1/event/fire/deploy?node=^h", "7").await.json();
    let id = fired["ID"].as_str().unwrap();
    let expected = json!({
        "ID": id, "Name": "deploy", "Payload": "Nw==", "NodeFilter": "^h", "ServiceFilter": "",
        "TagFilter": "", "Version": 1, "LTime": 0,
    });
    assert_eq!(fired, expected);
    for filter in ["node=^x", "service=web", "service=.*&tag=v9"] {
        let path = format!("/v1/event/fire/restart?{filter}");
        let response = cluster.put(&path, "").await.json();
        assert_eq!(response["Payload"], Value::Null);
    }
    let web = r#"{"Name": "web", "Tags": ["v1"]}"#;
    cluster.put("/v1/agent/service/register", web).await;
    cluster.put("/v1/event/fire/restart?service=^web$&tag=v1", "").await;
    let listed = cluster.get("/v1/event/list").await;
    let names: Vec<Value> =
        listed.json().as_array().unwrap().iter().map(|event| event["Name"].clone()).collect();
    assert_eq!(names, ["deploy", "restart"]);
    let by_name = cluster.get("/v1/event/list?name=deploy").await;
    // The new leader's own event may take the first Lamport time.
    assert!(matches!(by_name.json()[0]["LTime"].as_u64(), Some(1 | 2)));
    let folded = u128::from_str_radix(&id.replace('-', ""), 16).unwrap();
    assert_eq!(by_name.index(), (folded >> 64) as u64 ^ folded as u64);
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn blocking_list_wakes_on_next_event_with_name() {
    let cluster = Cluster::with_config("").await;
    cluster.put("/v1/event/fire/deploy", "1").await;
    let first = cluster.get("/v1/event/list?name=deploy").await;
    let path = format!("/v1/event/list?name=deploy&index={}", first.index());
    let change = async {
        cluster.put("/v1/event/fire/other", "").await;
        cluster.put("/v1/event/fire/deploy", "2").await;
    };
    let (listed, ()) = tokio::join!(cluster.get(&path), change);
    assert_eq!(listed.json().as_array().map(Vec::len), Some(2));
    let same = cluster.get(&format!("{path}&wait=1ms")).await;
    assert_ne!(same.index(), first.index());
    let last = format!("/v1/event/list?index={}&wait=1ms", same.index());
    assert_eq!(cluster.get(&last).await.index(), same.index(), "the wait times out");
    let path = format!("/v1/event/list?index={}", same.index());
    let blocking = cluster.get(&path);
    let shutdown = async {
        tokio::task::yield_now().await;
        cluster.agent.shutdown().await;
    };
    let (response, ()) =
        timeout(Duration::from_secs(60), async { tokio::join!(blocking, shutdown) })
            .await
            .expect("shutdown must not wait for a blocking query");
    assert_eq!(response.status, 503);
}

#[tokio::test(flavor = "multi_thread")]
async fn rejects_invalid_events_with_consul_messages() {
    let cluster = Cluster::with_config("").await;
    let large = "x".repeat(500);
    for (path, body, status, text) in [
        ("", "", 400, "Missing name"),
        ("a?tag=x", "", 500, "Cannot provide tag filter without service filter"),
        ("a?node=(", "", 500, "Invalid node filter: error parsing regexp: unclosed group"),
        (
            "a",
            &large,
            500,
            "error broadcasting event: user event exceeds configured limit of 512 bytes before encoding",
        ),
    ] {
        let rejected = cluster.put(&format!("/v1/event/fire/{path}"), body).await;
        assert_eq!(rejected.status_and_body(), (status, text));
    }
    assert_eq!(cluster.get("/v1/event/list").await.json(), json!([]));
    cluster.agent.shutdown().await;
}
