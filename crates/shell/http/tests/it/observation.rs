//! Tests the metrics, log monitor, CA configuration and usage endpoints.

use std::time::SystemTime;

use agent::LogFeed;
use http::Request;
use http_body_util::{BodyExt, Full};
use log_lines::Line;
use model::connect::CaSettings;
use serde_json::{Value, json};
use tracing::Level;

use crate::{cluster::Cluster, peers::start_peered_clusters};

/// Returns the entries of `metrics[list]` with the given metric name.
fn metrics_named(metrics: &Value, list: &str, name: &str) -> Vec<Value> {
    let rows = metrics[list].as_array().unwrap().iter();
    rows.filter(|row| row["Name"] == name).cloned().collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn metrics_count_requests_commands_and_rows() {
    let settings = "telemetry { prometheus_retention_time = \"60s\" disable_hostname = true }";
    let cluster = Cluster::with_config(settings).await;
    cluster.put("/v1/kv/a", "1").await;
    let is_put = |row: &Value| row["Labels"] == json!({"method": "PUT", "path": "v1_kv_"});
    // Samples are reported until the next 10-second interval ends.
    let path = "/v1/agent/metrics";
    let metrics = cluster.poll_until(path, |response| {
        metrics_named(&response.json(), "Samples", "consul.api.http").iter().any(is_put)
    });
    let metrics = metrics.await.json();
    for (list, name) in [
        ("Counters", "consul.raft.apply"),
        ("Counters", "consul.rpc.query"),
        ("Samples", "consul.raft.commitTime"),
        ("Samples", "consul.kvs.apply"),
    ] {
        assert!(
            metrics_named(&metrics, list, name)[0]["Count"].as_u64() > Some(0),
            "{name}: {metrics}"
        );
    }
    let gauge = |name: &str| metrics_named(&metrics, "Gauges", name)[0].clone();
    let keys = gauge("consul.state.kv_entries");
    assert_eq!((&keys["Value"], &keys["Labels"]["datacenter"]), (&1.into(), &"dc1".into()));
    assert_eq!(gauge("consul.autopilot.healthy")["Value"], 1);
    assert!(gauge("consul.runtime.num_goroutines")["Value"].as_u64() > Some(0));
    assert!(gauge("consul.mesh.active-root-ca.expiry")["Value"].as_u64() > Some(86_400));
    let text = cluster.get("/v1/agent/metrics?format=prometheus").await;
    assert!(text.body.contains("\nconsul_kvs_apply_count 1\n"), "{text:?}");
    cluster.agent.shutdown().await;

    let cluster = Cluster::with_config("telemetry { prefix_filter = [\"-consul.api\"] }").await;
    let response = cluster.get("/v1/agent/metrics?format=prometheus").await;
    assert_eq!((response.status, &*response.body), (200, ""));
    let reason = &response.headers["x-consul-reason"];
    assert!(reason.starts_with("Prometheus is not enabled since its retention time"), "{reason}");
    let metrics = cluster.get(path).await;
    assert!(!metrics.body.contains("consul.api.http"), "{metrics:?}");
    // Gauge names include the host name.
    assert!(metrics.body.contains(".runtime.alloc_bytes"), "{metrics:?}");
    assert!(!metrics.body.contains("\"consul.runtime.alloc_bytes"), "{metrics:?}");
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn metrics_report_unhealthy_peering() {
    let (alpha, beta) = start_peered_clusters().await;
    let gauge = |metrics: &Value, name: &str| {
        let all = metrics["Gauges"].as_array().unwrap().iter();
        let suffix = format!(".peering.{name}");
        let mut found = all.filter(|gauge| gauge["Name"].as_str().unwrap().ends_with(&suffix));
        let gauge = found.next().cloned().unwrap_or_default();
        assert_eq!(found.next(), None);
        gauge
    };
    let path = "/v1/agent/metrics";
    let is_healthy = |metrics: &Value| gauge(metrics, "healthy")["Value"] == 1;
    let metrics = beta.poll_until(path, |response| is_healthy(&response.json())).await.json();
    let labels = &gauge(&metrics, "healthy")["Labels"];
    assert_eq!(labels["peer_name"], "east");
    assert!(labels["peer_id"].as_str().is_some_and(|id| id.len() == 36), "{labels}");
    assert_eq!(gauge(&metrics, "imported_services")["Value"], 1);
    assert_eq!(gauge(&metrics, "exported_services")["Value"], 0);
    alpha.agent.shutdown().await;
    beta.poll_until(path, |response| gauge(&response.json(), "healthy")["Value"] == 0).await;
    beta.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn monitor_streams_log_until_shutdown() {
    let cluster = Cluster::with_config("").await;
    let feed = LogFeed::default();
    cluster.agent.set_log_feed(feed.clone());
    assert_eq!(
        cluster.get("/v1/agent/monitor?loglevel=loud").await.status_and_body(),
        (400, "Unknown log level: loud")
    );
    let request = Request::get("/v1/agent/monitor?loglevel=warn");
    let mut response = cluster.api.respond(request.body(Full::default()).unwrap()).await;
    for (level, message) in [(Level::INFO, "detail"), (Level::WARN, "trouble")] {
        let (timestamp, module, message) =
            (SystemTime::now(), "a.b".to_owned(), message.to_owned());
        feed.publish(Line { timestamp, level, module, message, fields: Vec::new() });
    }
    let frame = response.body_mut().frame().await.unwrap().unwrap().into_data().unwrap();
    let line = String::from_utf8(frame.to_vec()).unwrap();
    assert!(line.ends_with(" [WARN]  a.b: trouble\n"), "{line}");
    cluster.agent.shutdown().await;
    assert!(response.body_mut().frame().await.is_none(), "the stream ends with the agent");
}

/// Builds a CA configuration with an operator-supplied root.
fn custom_root_config(without_cross_signing: Option<bool>) -> String {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap().as_secs();
    let custom = pki::new_root("elsewhere", &CaSettings::default(), now).unwrap();
    json!({
        "Provider": "consul", "ForceWithoutCrossSigning": without_cross_signing,
        "Config": {"PrivateKey": custom.private_key.expose(), "RootCert": custom.root.root_cert},
    })
    .to_string()
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_and_updates_ca_configuration() {
    let cluster = Cluster::with_config("").await;
    let response = cluster.get("/v1/connect/ca/configuration").await;
    assert!(!response.headers.contains_key("x-consul-index"), "{response:?}");
    let json = response.json();
    assert_eq!((&json["Provider"], &json["State"]), (&"consul".into(), &Value::Null));
    assert!(json["CreateIndex"].as_u64().unwrap() > 0, "{json}");
    let roots = async || cluster.get("/v1/connect/ca/roots").await.json();
    let first = roots().await;

    let set = async |body: &str| cluster.put("/v1/connect/ca/configuration", body).await;
    let read = response.json()["ModifyIndex"].as_u64().unwrap();
    // The configuration round-trips. Only a change of key settings rotates the root.
    assert_eq!(set(&response.body).await.status, 200);
    assert_eq!(cluster.get("/v1/connect/ca/configuration").await.body, response.body);
    // Fields that change nothing read back too. The repetition has an outdated index.
    let mut named = response.json();
    named["Config"]["PrivateKeyBits"] = 256.into();
    named["Config"]["SkipValidate"] = false.into();
    for _ in 0..2 {
        assert_eq!(set(&named.to_string()).await.status, 200);
    }
    assert_eq!(cluster.get("/v1/connect/ca/configuration").await.json()["Config"], named["Config"]);
    let custom = r#"{"Provider": "consul", "Config": {"test_state": {"a": "b"}}}"#;
    assert_eq!(set(custom).await.status, 200);
    let state = cluster.get("/v1/connect/ca/configuration").await.json()["State"].clone();
    assert_eq!(state, json!({"a": "b"}));
    let leaf = r#"{"Provider": "consul", "Config": {"LeafCertTTL": "2h"}}"#;
    assert_eq!((set(leaf).await.status, roots().await), (200, first.clone()));
    let other_key = r#"{"provider": "consul", "config": {"private_key_bits": 384}, "State": {}}"#;
    assert_eq!(set(other_key).await.status, 200);
    let second = roots().await;
    assert_ne!(second["ActiveRootID"], first["ActiveRootID"]);
    assert_eq!(second["Roots"][0]["ID"], first["ActiveRootID"]);
    assert_eq!(second["Roots"][1]["IntermediateCerts"].as_array().map(Vec::len), Some(1));
    let configuration = cluster.get("/v1/connect/ca/configuration").await.json();
    assert_eq!(configuration["Config"], json!({"PrivateKeyBits": 384}));
    assert_eq!(configuration["CreateIndex"], json["CreateIndex"]);

    let nothing_to_keep = r#"{"Provider": "consul", "Config": {"PrivateKey": "(kept)"}}"#;
    assert!(
        set(nothing_to_keep).await.body.ends_with("but the CA has no user-provided key to keep")
    );
    let custom = set(&custom_root_config(None)).await;
    assert_eq!(custom.status, 200, "{custom:?}");
    let third = roots().await;
    assert_eq!(third["Roots"].as_array().map(Vec::len), Some(3));
    // The second root cross-signed the third, and the first cross-signed the second.
    assert_eq!(third["Roots"][2]["IntermediateCerts"].as_array().map(Vec::len), Some(2));
    let redacted = cluster.get("/v1/connect/ca/configuration").await;
    assert!(
        redacted.body.contains("(kept)") && !redacted.body.contains("PRIVATE KEY"),
        "{redacted:?}"
    );
    assert_eq!((set(&redacted.body).await.status, roots().await), (200, third.clone()));
    let repeated = redacted.body.replace("\"ModifyIndex\": ", "\"ModifyIndex\": 9");
    assert_eq!(set(&repeated).await.status, 200, "a no-op update succeeds despite a stale index");
    assert_eq!(set(&custom_root_config(Some(true))).await.status, 200);
    let second = roots().await;
    assert_eq!(second["Roots"][3]["IntermediateCerts"], Value::Null);

    let stale = json!({"Provider": "consul", "ModifyIndex": read}).to_string();
    for (body, status, expected) in [
        (stale.as_str(), 500, "ModifyIndex did not match existing"),
        ("{}", 500, "could not initialize provider: unknown CA provider \"\"; "),
        (
            r#"{"Provider": "consul", "Bogus": 1}"#,
            400,
            "Request decode failed: json: unknown field \"Bogus\"",
        ),
        (r#"{"Provider": "consul", "State": {"a": "b"}}"#, 400, "Provider State is read-only. "),
        (
            r#"{"Provider": "consul", "Config": {"LeafCertTTL": "1m"}}"#,
            500,
            "error configuring provider: LeafCertTTL is 1m0s",
        ),
        (
            r#"{"Provider": "consul", "Config": {"PrivateKey": "x"}}"#,
            500,
            "failed to parse the CA private key",
        ),
    ] {
        let rejected = set(body).await;
        assert!(rejected.status == status && rejected.body.starts_with(expected), "{rejected:?}");
    }
    assert_eq!(roots().await, second);
    let register = r#"{"Node": "n", "Address": "10.0.0.1", "ID": "no-uuid"}"#;
    let rejected = cluster.put("/v1/catalog/register", register).await;
    assert_eq!(rejected.status_and_body(), (500, "Bad node ID: uuid string is wrong length"));
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn usage_counts_instances_by_mesh_kind() {
    let cluster = Cluster::with_config("").await;
    for (id, service, extra_fields) in [
        ("redis1", "redis", "{}"),
        ("redis2", "redis", "{}"),
        (
            "proxy1",
            "proxy",
            r#"{"Kind": "connect-proxy", "Port": 1, "Proxy": {"DestinationServiceName": "x"}}"#,
        ),
        ("web1", "web", r#"{"Port": 1, "Connect": {"Native": true}}"#),
    ] {
        let mut row: Value = serde_json::from_str(extra_fields).unwrap();
        (row["ID"], row["Service"]) = (id.into(), service.into());
        let body = serde_json::json!({"Node": "n", "Address": "10.0.0.1", "Service": row});
        let written = cluster.put("/v1/catalog/register", &body.to_string()).await;
        assert_eq!(written.status, 200, "{written:?}");
    }
    let response = cluster.get("/v1/operator/usage").await;
    let usage = &response.json()["Usage"]["dc1"];
    // The server's own `consul` service is counted, but is not billable.
    assert_eq!((&usage["Services"], &usage["ServiceInstances"]), (&4.into(), &5.into()));
    assert_eq!((&usage["BillableServiceInstances"], &usage["Nodes"]), (&3.into(), &2.into()));
    let mesh_counts = &usage["ConnectServiceInstances"];
    assert_eq!(
        (&mesh_counts["connect-proxy"], &mesh_counts["connect-native"]),
        (&1.into(), &1.into())
    );
    assert_eq!(mesh_counts["mesh-gateway"], 0);
    assert_eq!(response.json()["Index"], response.index());
    cluster.agent.shutdown().await;
}
