//! `consul connect`.

use serde_json::{Value, json};

use crate::run::{Run, failure, success};
use crate::server::{Answer, Server};

/// Consul servers require objects where HCL has lists of blocks.
#[test]
fn ca_set_config_accepts_hcl_and_json() {
    let folder = tempfile::tempdir().unwrap();
    let hcl = "provider = \"consul\"\nconfig { leaf_cert_ttl = \"5h\" }";
    std::fs::write(folder.path().join("ca.hcl"), hcl).unwrap();
    let json = json!({ "Provider": "consul", "Config": { "LeafCertTTL": "5h" }, "State": null });
    std::fs::write(folder.path().join("ca.json"), json.to_string()).unwrap();
    let server = Server::start(vec![Answer::put("/v1/connect/ca/configuration", json!(null))]);
    let run = Run::against(&server).directory(folder.path().to_owned());
    let set = ["connect", "ca", "set-config", "-config-file"];
    let done = success("Configuration updated!\n");
    assert_eq!(run.consul(&[&set[..], &["ca.hcl", "-force-without-cross-signing"]].concat()), done);
    let body = json!({
        "provider": "consul", "config": { "leaf_cert_ttl": "5h" }, "ForceWithoutCrossSigning": true,
    });
    let sent = || -> Vec<_> {
        let bodies = server.asked().into_iter().filter(|asked| !asked.body.is_empty());
        bodies.map(|asked| asked.json()).collect()
    };
    assert_eq!(sent(), [body]);
    assert_eq!(run.consul(&[&set[..], &["ca.json"]].concat()), done);
    assert_eq!(sent()[1], json);

    let text = "The -config-file flag is required\n";
    assert_eq!(run.consul(&set[..3]), failure(1, text));
    let text = "Error reading config file: open none: no such file or directory\n";
    assert_eq!(run.consul(&[&set[..], &["none"]].concat()), failure(1, text));
}

fn configuration(config: &Value) -> Answer {
    let answer = json!({ "Provider": "consul", "Config": config, "State": null, "ModifyIndex": 9 });
    Answer::get("/v1/connect/ca/configuration", answer)
}

fn roots(id: &str) -> Answer {
    let root = json!({
        "ID": id, "Name": "", "SerialNumber": 1, "SigningKeyID": "", "ExternalTrustDomain": "",
        "NotBefore": "2026-01-01T00:00:00Z", "NotAfter": "2036-01-01T00:00:00Z", "RootCert": "",
        "IntermediateCerts": null, "Active": true, "PrivateKeyType": "ec", "PrivateKeyBits": 256,
    });
    let answer = json!({ "ActiveRootID": id, "TrustDomain": "x.consul", "Roots": [root] });
    Answer::get("/v1/connect/ca/roots", answer)
}

#[test]
fn ca_get_config_includes_defaults() {
    let server = Server::start(vec![configuration(&json!({ "LeafCertTTL": "5h" })), roots("a")]);
    let shown = Run::against(&server).consul(&["connect", "ca", "get-config"]);
    let shown: Value = serde_json::from_str(&shown.stdout).unwrap();
    let config = json!({
        "IntermediateCertTTL": "8760h0m0s", "LeafCertTTL": "5h", "PrivateKeyBits": 256,
        "PrivateKeyType": "ec", "RootCertTTL": "87600h0m0s",
    });
    assert_eq!((&shown["Config"], &shown["ModifyIndex"]), (&config, &json!(9)));
}

#[test]
fn ca_set_config_reports_what_changed() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("ca.json"), r#"{"Provider": "consul"}"#).unwrap();
    let set = |before: &str, after: &str| {
        let server = Server::start(vec![
            Answer::put("/v1/connect/ca/configuration", json!(null)),
            configuration(&json!({ "LeafCertTTL": "5h" })),
            roots(before),
            roots(after),
        ]);
        let run = Run::against(&server).directory(folder.path().to_owned());
        run.consul(&["connect", "ca", "set-config", "-config-file=ca.json"])
    };
    let same = set("a", "a");
    assert_eq!(same, success("Nothing changed: this configuration is already in effect.\n"));
    let changed = set("a", "b");
    assert_eq!(changed.stdout, "Configuration updated!\n");
    assert!(changed.stderr.starts_with("New root b; the old one is trusted for another 10 h"));
}
