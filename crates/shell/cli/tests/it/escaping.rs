//! Tests that names and check output are escaped for the terminal, and that KV data is printed
//! unmodified.

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::{Value, json};

use crate::run::{CliRunner, success};
use crate::server::{MockResponse, MockServer};

const HOSTILE_NAME: &str = "x\x1b[2J\x07\u{9b}\nforged";
const ESCAPED_NAME: &str = r"x\u001b[2J\u0007\u009b\nforged";

#[test]
fn escapes_control_characters_in_tables_and_messages() {
    let diagnosis = json!([{
        "Name": "east", "Verdict": "IMPAIRED", "Summary": HOSTILE_NAME, "Details": [HOSTILE_NAME],
        "Steps": [{"Purpose": HOSTILE_NAME, "Place": "", "Command": "c", "Remark": HOSTILE_NAME}],
        "Findings": [], "Addresses": [], "Imported": [], "Exported": [],
    }]);
    let peering = json!({"ID": "1", "Name": "east", "State": "ACTIVE", "Meta": {"k": HOSTILE_NAME},
        "StreamStatus": {"ExportedServices": [HOSTILE_NAME]}});
    let named = json!([{"ID": "1", "Name": HOSTILE_NAME, "Description": HOSTILE_NAME}]);
    let cases: [(&str, &str, Value); 13] = [
        ("peering doctor", "/v1/peering/doctor/", diagnosis),
        ("peering list", "/v1/peerings", json!([peering])),
        ("peering read -name east", "/v1/peering/east", peering.clone()),
        ("peering exported-services -name east", "/v1/peering/east", peering),
        ("services imported-services", "/v1/imported-services", json!([{"Service": HOSTILE_NAME}])),
        ("catalog services", "/v1/catalog/services", json!({HOSTILE_NAME: []})),
        ("catalog services -tags", "/v1/catalog/services", json!({"web": [HOSTILE_NAME]})),
        ("catalog nodes", "/v1/catalog/nodes", json!([{"Node": HOSTILE_NAME}])),
        ("intention list", "/v1/connect/intentions", json!([{"SourceName": HOSTILE_NAME}])),
        ("config list -kind service-defaults", "/v1/config/service-defaults", named.clone()),
        ("acl policy list", "/v1/acl/policies", named.clone()),
        ("acl token list", "/v1/acl/tokens", named.clone()),
        ("namespace list", "/v1/namespaces", named),
    ];
    for (command, path, body) in cases {
        let server = MockServer::start(vec![MockResponse::get(path, body)]);
        let outcome = CliRunner::against(&server).consul(&command.split(' ').collect::<Vec<_>>());
        assert!(outcome.stdout.contains(ESCAPED_NAME), "{command}: {outcome:?}");
        let is_raw = outcome.stdout.contains(['\x1b', '\x07', '\u{9b}']);
        assert!(!is_raw && !outcome.stdout.contains("\nforged"), "{command}: {outcome:?}");
    }
}

#[test]
fn escapes_agent_error_messages() {
    let server =
        MockServer::start(vec![MockResponse::new("GET", "/v1/catalog/services", 500, "a\x1b[2J")]);
    let outcome = CliRunner::against(&server).consul(&["catalog", "services"]);
    assert!(outcome.stderr.contains(r"(a\u001b[2J)"), "{outcome:?}");
}

#[test]
fn kv_keys_and_values_stay_raw() {
    let server = MockServer::start(vec![
        MockResponse::get(
            "/v1/kv/k",
            json!([{"Key": "k", "Value": STANDARD.encode(HOSTILE_NAME)}]),
        ),
        MockResponse::get("/v1/kv/dir", json!([HOSTILE_NAME])),
    ]);
    let (run, raw) = (CliRunner::against(&server), success(&format!("{HOSTILE_NAME}\n")));
    assert_eq!(run.consul(&["kv", "get", "k"]), raw);
    assert_eq!(run.consul(&["kv", "get", "-keys", "dir"]), raw);
}
