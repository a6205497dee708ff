//! Tests for `consul connect`.

use serde_json::{Value, json};

use crate::run::{CliRunner, failure, success};
use crate::server::{MockResponse, MockServer};

/// HCL block lists must be converted, because Consul servers accept only objects.
#[test]
fn ca_set_config_accepts_hcl_and_json() {
    let dir = tempfile::tempdir().unwrap();
    let hcl = "provider = \"consul\"\nconfig { leaf_cert_ttl = \"5h\" }";
    std::fs::write(dir.path().join("ca.hcl"), hcl).unwrap();
    let json = json!({ "Provider": "consul", "Config": { "LeafCertTTL": "5h" }, "State": null });
    std::fs::write(dir.path().join("ca.json"), json.to_string()).unwrap();
    let server =
        MockServer::start(vec![MockResponse::put("/v1/connect/ca/configuration", json!(null))]);
    let run = CliRunner::against(&server).directory(dir.path().to_owned());
    let set_config = ["connect", "ca", "set-config", "-config-file"];
    let updated = success("Configuration updated!\n");
    assert_eq!(
        run.consul(&[&set_config[..], &["ca.hcl", "-force-without-cross-signing"]].concat()),
        updated
    );
    let body = json!({
        "provider": "consul", "config": { "leaf_cert_ttl": "5h" }, "ForceWithoutCrossSigning": true,
    });
    let sent = || -> Vec<_> {
        let bodies = server.requests().into_iter().filter(|request| !request.body.is_empty());
        bodies.map(|request| request.json()).collect()
    };
    assert_eq!(sent(), [body]);
    assert_eq!(run.consul(&[&set_config[..], &["ca.json"]].concat()), updated);
    assert_eq!(sent()[1], json);

    let text = "The -config-file flag is required\n";
    assert_eq!(run.consul(&set_config[..3]), failure(1, text));
    let text = "Error reading config file: open none: no such file or directory\n";
    assert_eq!(run.consul(&[&set_config[..], &["none"]].concat()), failure(1, text));
}

#[test]
fn named_ports_and_the_caller_header_change_nothing_at_an_older_agent() {
    for flags in ["-port=http=1", "-upstream=db:1:admin", "-caller-header"] {
        for command in ["run", "install"] {
            let version = MockResponse::get("/v1/agent/version", json!({"HumanVersion": "1.22.0"}));
            let server = MockServer::start(vec![version]);
            let outcome = CliRunner::against(&server).consul(&["connect", command, "api", flags]);
            assert_eq!(outcome.exit, 1);
            assert!(outcome.stderr.contains("needs an agent of Proconsul 0.7"), "{outcome:?}");
            assert_eq!(server.request_lines().len(), 1, "{command} {flags}");
        }
    }
}

fn ca_config_response(config: &Value) -> MockResponse {
    let response =
        json!({ "Provider": "consul", "Config": config, "State": null, "ModifyIndex": 9 });
    MockResponse::get("/v1/connect/ca/configuration", response)
}

fn ca_roots_response(id: &str) -> MockResponse {
    let root = json!({
        "ID": id, "Name": "", "SerialNumber": 1, "SigningKeyID": "", "ExternalTrustDomain": "",
        "NotBefore": "2026-01-01T00:00:00Z", "NotAfter": "2036-01-01T00:00:00Z", "RootCert": "",
        "IntermediateCerts": null, "Active": true, "PrivateKeyType": "ec", "PrivateKeyBits": 256,
    });
    let response = json!({ "ActiveRootID": id, "TrustDomain": "x.consul", "Roots": [root] });
    MockResponse::get("/v1/connect/ca/roots", response)
}

#[test]
fn ca_get_config_includes_defaults() {
    let server = MockServer::start(vec![
        ca_config_response(&json!({ "LeafCertTTL": "5h" })),
        ca_roots_response("a"),
    ]);
    let output = CliRunner::against(&server).consul(&["connect", "ca", "get-config"]);
    let output: Value = serde_json::from_str(&output.stdout).unwrap();
    let config = json!({
        "IntermediateCertTTL": "8760h0m0s", "LeafCertTTL": "5h", "PrivateKeyBits": 256,
        "PrivateKeyType": "ec", "RootCertTTL": "87600h0m0s",
    });
    assert_eq!((&output["Config"], &output["ModifyIndex"]), (&config, &json!(9)));
}

#[test]
fn ca_set_config_reports_what_changed() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("ca.json"), r#"{"Provider": "consul"}"#).unwrap();
    let set_config = |before: &str, after: &str| {
        let server = MockServer::start(vec![
            MockResponse::put("/v1/connect/ca/configuration", json!(null)),
            ca_config_response(&json!({ "LeafCertTTL": "5h" })),
            ca_roots_response(before),
            ca_roots_response(after),
        ]);
        let run = CliRunner::against(&server).directory(dir.path().to_owned());
        run.consul(&["connect", "ca", "set-config", "-config-file=ca.json"])
    };
    let same = set_config("a", "a");
    assert_eq!(same, success("Nothing changed: this configuration is already in effect.\n"));
    let changed = set_config("a", "b");
    assert_eq!(changed.stdout, "Configuration updated!\n");
    assert!(changed.stderr.starts_with("New root b; the old one is trusted for another 10 h"));
}
