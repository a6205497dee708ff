//! Tests `/v1/operator/doctor` and the gauges that mirror it.

use serde_json::{Value, json};

use crate::cluster::Cluster;

const PATH: &str = "/v1/operator/doctor";
const TOKEN: &str = "3b0c7f0e-51a4-4d0b-9f5e-2c6d8a1e7b42";

/// The finding that depends on the machine that runs the tests.
const HOST_DISK: &str = "disk.low";

fn codes(report: &Value) -> Vec<&str> {
    let findings = report["Findings"].as_array().unwrap();
    let codes = findings.iter().map(|finding| finding["Code"].as_str().unwrap());
    codes.filter(|code| *code != HOST_DISK).collect()
}

/// Returns the codes whose gauge is above zero.
async fn raised_gauges(cluster: &Cluster) -> Vec<String> {
    let gauges = cluster.agent.gauges().await.into_iter();
    let raised = gauges.filter(|gauge| gauge.name.ends_with(".doctor.findings") && gauge.value > 0);
    raised
        .flat_map(|gauge| gauge.labels)
        .map(|(_, code)| code)
        .filter(|code| code != HOST_DISK)
        .collect()
}

async fn create(cluster: &Cluster, kind: &str, body: Value) -> Value {
    let response = cluster.put(&format!("/v1/acl/{kind}?token={TOKEN}"), &body.to_string()).await;
    assert_eq!(response.status, 200, "{}", response.body);
    response.json()
}

#[tokio::test(flavor = "multi_thread")]
async fn single_loopback_server_has_no_finding() {
    let cluster = Cluster::with_config("node_name = \"only\"").await;
    let report = cluster.get(PATH).await.json();
    assert!(codes(&report).is_empty(), "{report}");
    assert_eq!(report["Leader"], "only");
    assert_eq!(report["Servers"][0]["Role"], "leader");
    assert!(raised_gauges(&cluster).await.is_empty());
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unsafe_setting_is_a_finding_and_a_gauge() {
    let cluster = Cluster::with_config("enable_script_checks = true").await;
    assert_eq!(codes(&cluster.get(PATH).await.json()), ["settings.remote-scripts"]);
    assert_eq!(raised_gauges(&cluster).await, ["settings.remote-scripts"]);
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn token_problems_are_shown_only_to_callers_that_may_read_them() {
    let cluster = Cluster::with_token("dc1", TOKEN).await;
    let diagnose = async |secret: &str| cluster.get(&format!("{PATH}?token={secret}")).await;
    assert!(codes(&diagnose(TOKEN).await.json()).is_empty());
    assert_eq!(diagnose("3b0c7f0e-0000-4000-8000-000000000000").await.status, 403);

    let expiring = create(&cluster, "token", json!({"ExpirationTTL": "1h"})).await;
    let accessor = expiring["AccessorID"].as_str().unwrap();
    let set_token = format!("/v1/agent/token/agent?token={TOKEN}");
    assert_eq!(cluster.put(&set_token, r#"{"Token": "deleted"}"#).await.status, 200);
    let full = diagnose(TOKEN).await;
    assert_eq!(codes(&full.json()), ["agent-token.rejected", "token.expiring"]);
    assert!(full.body.contains(accessor));
    assert!(!full.body.contains(expiring["SecretID"].as_str().unwrap()));
    assert_eq!(raised_gauges(&cluster).await, ["token.expiring", "agent-token.rejected"]);

    create(&cluster, "policy", json!({"Name": "operator", "Rules": "operator = \"read\""})).await;
    let operator = create(&cluster, "token", json!({"Policies": [{"Name": "operator"}]})).await;
    let limited = diagnose(operator["SecretID"].as_str().unwrap()).await;
    let expected = ["settings.not-checked", "token.not-checked", "member.not-checked"];
    assert_eq!(codes(&limited.json()), expected);
    assert_eq!(limited.json()["Status"], "unknown");
    assert!(!limited.body.contains(accessor));

    let namespace = format!("/v1/namespace?token={TOKEN}");
    assert_eq!(cluster.put(&namespace, r#"{"Name": "team"}"#).await.status, 200);
    let own = create(&cluster, "token", json!({"ExpirationTTL": "1h", "Namespace": "team"})).await;
    let rules = r#"operator = "read"  namespace "team" { acl = "read" }"#;
    create(&cluster, "policy", json!({"Name": "team", "Rules": rules})).await;
    let team = create(&cluster, "token", json!({"Policies": [{"Name": "team"}]})).await;
    let limited = diagnose(team["SecretID"].as_str().unwrap()).await;
    assert!(codes(&limited.json()).contains(&"token.not-checked"), "{}", limited.body);
    assert!(limited.body.contains(own["AccessorID"].as_str().unwrap()), "{}", limited.body);
    assert!(!limited.body.contains(accessor), "{}", limited.body);
    cluster.agent.shutdown().await;
}
