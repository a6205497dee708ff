//! Tests sessions, locks and transactions.

use serde_json::{Value, json};

use crate::cluster::{Cluster, TestResponse};

async fn start_cluster() -> Cluster {
    Cluster::with_config("node_name = \"here\"").await
}

async fn create_session(cluster: &Cluster, body: &str) -> String {
    let response = cluster.put("/v1/session/create", body).await;
    response.json()["ID"].as_str().unwrap_or_else(|| panic!("{response:?}")).to_owned()
}

async fn send_txn(cluster: &Cluster, operations: &Value) -> TestResponse {
    cluster.put("/v1/txn", &operations.to_string()).await
}

#[tokio::test]
async fn session_create_read_renew_and_destroy() {
    let cluster = start_cluster().await;
    let id = create_session(&cluster, "").await;
    let info = cluster.get(&format!("/v1/session/info/{id}")).await;
    let expected = json!([{
        "ID": id, "Name": "", "Node": "here", "LockDelay": 15_000_000_000_u64,
        "Behavior": "release", "TTL": "", "NodeChecks": ["serfHealth"], "ServiceChecks": null,
        "CreateIndex": info.index(), "ModifyIndex": info.index(),
    }]);
    assert_eq!(info.json(), expected);
    for path in ["/v1/session/list", "/v1/session/node/here"] {
        assert_eq!(cluster.get(path).await.json(), expected, "{path}");
    }
    let filtered = cluster.get("/v1/session/list?filter=Name==other").await;
    assert_eq!(filtered.json(), json!([]));
    assert_eq!(cluster.put(&format!("/v1/session/renew/{id}"), "").await.json(), expected);
    let ended = cluster.put(&format!("/v1/session/destroy/{id}"), "").await;
    assert_eq!((ended.status, ended.body.as_str()), (200, "true"));
    let gone = cluster.put(&format!("/v1/session/renew/{id}"), "").await;
    assert_eq!(gone.status_and_body(), (404, &*format!("Session id '{id}' not found")));
    assert_eq!(cluster.get(&format!("/v1/session/info/{id}")).await.json(), json!([]));
}

#[tokio::test]
async fn rejects_invalid_sessions() {
    let cluster = start_cluster().await;
    for (body, status, text) in [
        (r#"{"Node": "there"}"#, 500, "Missing node registration"),
        (r#"{"NodeChecks": ["no"]}"#, 500, "Missing check 'no' registration"),
        (r#"{"Behavior": "keep"}"#, 500, "Invalid Behavior setting 'keep'"),
        (
            r#"{"TTL": "1s"}"#,
            500,
            "Invalid Session TTL '1000000000', must be between [10s=24h0m0s]",
        ),
    ] {
        assert_eq!(cluster.put("/v1/session/create", body).await.status_and_body(), (status, text));
    }
    assert_eq!(
        cluster.put("/v1/session/destroy/", "").await.status_and_body(),
        (400, "Missing session")
    );
}

#[tokio::test]
async fn lock_release_wakes_waiter_and_allows_acquire() {
    let cluster = start_cluster().await;
    let [first_session, second_session] =
        [create_session(&cluster, "").await, create_session(&cluster, "").await];
    let lock = |verb: &str, id: &str| format!("/v1/kv/leader?{verb}={id}&flags=7");
    assert_eq!(cluster.put(&lock("acquire", &first_session), "one").await.body, "true");
    assert_eq!(cluster.put(&lock("acquire", &second_session), "two").await.body, "false");
    let held = cluster.get("/v1/kv/leader").await;
    assert_eq!(held.json()[0]["Session"], json!(first_session));
    let path = format!("/v1/kv/leader?index={}&wait=60s", held.index());
    let waiting = cluster.get(&path);
    let release = async {
        tokio::task::yield_now().await;
        cluster.put(&lock("release", &first_session), "").await
    };
    let (free, released) = tokio::join!(waiting, release);
    assert_eq!(released.body, "true");
    assert_eq!((free.json()[0].get("Session"), &free.json()[0]["LockIndex"]), (None, &json!(1)));
    assert_eq!(cluster.put(&lock("acquire", &second_session), "two").await.body, "true");
    let unknown = cluster.put(&lock("acquire", "nobody"), "").await;
    assert_eq!(unknown.status_and_body(), (500, "invalid session \"nobody\""));
}

#[tokio::test]
async fn txn_returns_results_or_errors() {
    let cluster = start_cluster().await;
    let set = json!([
        {"KV": {"Verb": "set", "Key": "a", "Value": "aGk=", "Flags": 7}},
        {"Node": {"Verb": "set", "Node": {"Node": "n", "Address": "10.0.0.1"}}},
        {"Service": {"Verb": "set", "Node": "n", "Service": {"Service": "web", "Weights": {}}}},
        {"Check": {"Verb": "set", "Check": {"Node": "n", "CheckID": "up", "Status": "passing"}}},
    ]);
    let response = send_txn(&cluster, &set).await;
    let (status, body) = (response.status, response.json());
    assert_eq!((status, &body["Errors"]), (200, &Value::Null));
    assert_eq!(body["Results"][0]["KV"]["Value"], Value::Null);
    assert_eq!(body["Results"][1]["Node"]["Datacenter"], json!("dc1"));
    assert_eq!(body["Results"][2]["Service"]["ID"], json!("web"));
    assert_eq!(body["Results"][3]["Check"]["CheckID"], json!("up"));
    let get = json!([{"KV": {"Verb": "get", "Key": "a"}}]);
    assert_eq!(send_txn(&cluster, &get).await.json()["Results"][0]["KV"]["Value"], json!("aGk="));
    let failing = json!([
        {"KV": {"Verb": "set", "Key": "b", "Value": "aGk="}},
        {"KV": {"Verb": "get", "Key": "nothing"}},
    ]);
    let response = send_txn(&cluster, &failing).await;
    let errors = json!([{"OpIndex": 1, "What": "key \"nothing\" doesn't exist"}]);
    assert_eq!(
        (response.status, response.json()),
        (409, json!({"Results": null, "Errors": errors}))
    );
    assert_eq!(cluster.get("/v1/kv/b").await.status, 404, "the transaction was rolled back");
}

#[tokio::test]
async fn txn_enforces_limits() {
    let cluster =
        Cluster::with_config("limits { kv_max_value_size = 100 txn_max_req_len = 9000 }").await;
    let operation = json!({"KV": {"Verb": "get", "Key": "a"}});
    let many = send_txn(&cluster, &vec![operation; 129].into()).await;
    let text = "Transaction contains too many operations (129 > 128)";
    assert_eq!(many.status_and_body(), (413, text));
    let value = "A".repeat(200);
    let long = json!([{"KV": {"Verb": "set", "Key": "a", "Value": value}}]);
    let text = "Value for key \"a\" is too large (150 > 100 bytes)";
    assert_eq!(send_txn(&cluster, &long).await.status_and_body(), (413, text));
    let body = format!("[{}]", " ".repeat(9000));
    let response = cluster.put("/v1/txn", &body).await;
    assert!(response.status == 413 && response.body.contains("#txn_max_req_len"), "{response:?}");
    for (operation, message) in [
        (json!({"KV": {"Verb": "fold", "Key": "a"}}), "unknown KV operation: fold"),
        (json!({"KV": {"Verb": "set"}}), "Must provide key"),
        (json!({}), "unknown operation type"),
    ] {
        let response = send_txn(&cluster, &json!([operation])).await;
        assert_eq!(
            (response.status, &response.json()["Errors"][0]["What"]),
            (409, &json!(message))
        );
    }
    let typo = send_txn(&cluster, &json!([{"KV": {"Verb": "set", "Kee": "a"}}])).await;
    assert!(typo.status == 400 && typo.body.contains("unknown field \"Kee\""), "{typo:?}");
}
