//! Tests the audit log.

use std::path::Path;

use product_tests::scratch::Scratch;
use serde_json::Value;

use super::cluster::{DefaultDenyCluster, MANAGEMENT_TOKEN};
use crate::cluster::Cluster;

fn read_audit_log(path: &Path) -> Vec<Value> {
    let text = std::fs::read_to_string(path).unwrap();
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn audit_sink(path: &Path) -> config::AuditSink {
    let hcl = format!("audit {{ enabled = true sink \"s\" {{ path = \"{}\" }} }}", path.display());
    let args = config::parse_args(&["-dev", "-node", "n", "-hcl", &hcl]).unwrap();
    agent::load(&args).unwrap().0.audit.remove(0)
}

#[tokio::test(flavor = "multi_thread")]
async fn logs_request_and_outcome_without_secrets() {
    let scratch = Scratch::new("audit").unwrap();
    let path = scratch.path("audit.json");
    let fixture =
        DefaultDenyCluster::with_config(|config| config.audit = vec![audit_sink(&path)]).await;
    let reader =
        fixture.create_token("reader", "key_prefix \"\" { policy = \"read\" }", Value::Null);
    let reader = reader.await;
    fixture.call("PUT", "/v1/kv/a", "hunter2".into(), Some(MANAGEMENT_TOKEN)).await;
    fixture.call("PUT", &format!("/v1/kv/b?token={reader}"), "x".into(), None).await;
    fixture.call("GET", "/v1/kv/a", String::new(), Some("nobody-knows")).await;
    fixture.agent.shutdown().await;

    let text = std::fs::read_to_string(&path).unwrap();
    for secret in ["hunter2", &reader, "nobody-knows", &format!("\"{MANAGEMENT_TOKEN}\"")] {
        assert!(!text.contains(secret), "{secret} is in\n{text}");
    }
    let lines = read_audit_log(&path);
    let entries_for = |operation: &str, endpoint: &str| {
        let is_match = |line: &&Value| {
            let request = &line["payload"]["request"];
            request["operation"] == operation && request["endpoint"] == endpoint
        };
        lines.iter().filter(is_match).map(|line| line["payload"].clone()).collect::<Vec<Value>>()
    };
    let [start, end] = &entries_for("PUT", "/v1/kv/a")[..] else { panic!("{text}") };
    assert_eq!(
        (&start["stage"], &end["stage"]),
        (&"OperationStart".into(), &"OperationComplete".into())
    );
    assert_eq!((&start["response"], &end["response"]["status"]), (&Value::Null, &"200".into()));
    assert_eq!(start["request"]["request_id"], end["request"]["request_id"]);
    assert_eq!(start["auth"]["accessor_id"].as_str().map(str::len), Some(36));
    let rejected = &entries_for("PUT", "/v1/kv/b")[1];
    assert_eq!(rejected["response"]["status"], "403");
    assert_ne!(rejected["auth"]["accessor_id"], start["auth"]["accessor_id"]);
    let unknown = &entries_for("GET", "/v1/kv/a")[1];
    assert_eq!(
        (&unknown["auth"]["accessor_id"], &unknown["response"]["status"]),
        (&"".into(), &"403".into())
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn logs_api_and_ui_requests_with_their_endpoint() {
    let scratch = Scratch::new("audited").unwrap();
    let path = scratch.path("audit.json");
    let fixture =
        DefaultDenyCluster::with_config(|config| config.audit = vec![audit_sink(&path)]).await;
    let secret = fixture.create_token("gone", "", Value::Null).await;
    let token_path = fixture.token_path(&secret).await;
    let export = r#"{"data": {"services": ["web"]}}"#;
    for (method, path, body) in [
        ("PUT", "/api/multicluster/v2/exportedservices/web", export),
        ("GET", "/ui/dc1/kv/a/edit", ""),
        ("GET", "/ui/assets/live.js", ""),
        // The path has redundant slashes and a secret in place of the accessor ID.
        ("DELETE", &format!("//v1/acl//token/{secret}"), ""),
        ("DELETE", &token_path, ""),
    ] {
        fixture.call(method, path, body.into(), Some(MANAGEMENT_TOKEN)).await;
    }
    // Simulate a client that disconnects before the response is sent.
    let blocking =
        fixture.call("GET", "/v1/event/list?index=1", String::new(), Some(MANAGEMENT_TOKEN));
    assert!(futures_util::future::FutureExt::now_or_never(blocking).is_none());
    fixture.agent.shutdown().await;

    let lines = read_audit_log(&path);
    let completed = lines.iter().filter(|line| line["payload"]["stage"] == "OperationComplete");
    let completed: Vec<&Value> = completed.map(|line| &line["payload"]).collect();
    let last = &completed[completed.len() - 5..];
    let endpoints =
        [0, 1, 2, 3, 4].map(|index| last[index]["request"]["endpoint"].as_str().unwrap());
    let page = "/ui/dc1/kv/a/edit";
    let export = "/api/multicluster/v2/exportedservices/web";
    assert_eq!(endpoints, [export, page, "/v1/acl/token/…", &token_path, "/v1/event/list"]);
    assert_eq!(last[4]["response"], Value::Null);
}

#[tokio::test(flavor = "multi_thread")]
async fn full_disk_does_not_block_requests() {
    let audit = "audit { enabled = true sink \"s\" { path = \"/dev/full\" } }";
    let cluster = Cluster::with_config(audit).await;
    assert_eq!(cluster.put("/v1/kv/a", "1").await.status, 200);
    assert_eq!(cluster.get("/v1/kv/a?raw").await.body, "1");
    cluster.agent.shutdown().await;
}
